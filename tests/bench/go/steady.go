package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"time"
)

// A timedPut has times in nanoseconds since the epoch, by the wall clock.
type timedPut struct {
	Sent     int64 `json:"sent"`
	Answered int64 `json:"answered"`
}

// writeSteadily sends two loads on two connections until its input ends, and waits for no answer. Transactions overwrite
// s.rate keys a second. Single puts come at random times, s.randomRate a second. It returns the times of these puts.
func writeSteadily(s settings, input io.Reader, output io.Writer) ([]timedPut, error) {
	address := strings.TrimPrefix(s.target, "etcd://")
	bulk, err := dialEtcd(address)
	if err != nil {
		return nil, err
	}
	defer func() { _ = bulk.Close() }()
	single, err := dialEtcd(address)
	if err != nil {
		return nil, err
	}
	defer func() { _ = single.Close() }()
	value, size := randomValue(s), transactionSize(s)
	put := func() error {
		_, err := single.Put(context.Background(), keyName(rand.IntN(s.keys)), value)
		return err
	}
	if err := errors.Join(put(), putAll(bulk, s, keyPrefix, 0, size)); err != nil { // they make the connections
		return nil, err
	}

	var mutex sync.Mutex
	var puts []timedPut
	var failure error
	note := func(err error, timed ...timedPut) {
		mutex.Lock()
		defer mutex.Unlock()
		puts = append(puts, timed...)
		if failure == nil {
			failure = err
		}
	}
	ctx, stop := context.WithCancel(context.Background())
	var loads sync.WaitGroup
	loads.Go(func() {
		repeat(ctx, func() float64 { return float64(size) / float64(s.rate) }, func(count int) {
			note(putAll(bulk, s, keyPrefix, count*size, (count+1)*size))
		})
	})
	loads.Go(func() {
		repeat(ctx, func() float64 { return rand.ExpFloat64() / float64(s.randomRate) }, func(int) {
			sent := time.Now().UnixNano()
			err := put()
			note(err, timedPut{sent, time.Now().UnixNano()})
		})
	})
	if _, err = fmt.Fprintln(output, "begun"); err == nil {
		_, err = io.Copy(io.Discard, input)
	}
	stop()
	loads.Wait()
	return puts, errors.Join(err, failure)
}

// repeat starts a request after each pause until the context ends. Then it waits for all requests.
func repeat(ctx context.Context, pauseSeconds func() float64, request func(count int)) {
	var requests sync.WaitGroup
	due := time.Now()
	for count := 0; ctx.Err() == nil; count++ {
		due = due.Add(time.Duration(pauseSeconds() * float64(time.Second)))
		time.Sleep(time.Until(due))
		requests.Go(func() { request(count) })
	}
	requests.Wait()
}
