package main

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const fillOperations = 100  // in one transaction; etcd takes 128
const fillBytes = 1_000_000 // of the values in one transaction, which must fit into one batch of Kafka
const fillWriters = 4
const expiringPrefix = "expiring-"

// fill writes all keys in ascending order, and begins again until it has made s.writes writes. It uses transactions,
// which are the fastest way for one client.
func fill(s settings) error {
	etcd, err := dialEtcd(strings.TrimPrefix(s.target, "etcd://"))
	if err != nil {
		return err
	}
	defer func() { _ = etcd.Close() }()
	return shareWrites(s, func(first, end int) error { return putAll(etcd, s, keyPrefix, first, end) })
}

// fillExpiring writes keys that expire after s.ttl seconds. At a replica's HTTP API, each key gets a lease of its own.
// Over etcd's API, the keys of a transaction share a lease, because etcd ends only 1,000 leases a second.
func fillExpiring(s settings) error {
	if address, isHTTP := strings.CutPrefix(s.target, "http://"); isHTTP {
		return shareWrites(s, func(first, end int) error { return putAllWithTTL(address, s, first, end) })
	}
	etcd, err := dialEtcd(strings.TrimPrefix(s.target, "etcd://"))
	if err != nil {
		return err
	}
	defer func() { _ = etcd.Close() }()
	return shareWrites(s, func(first, end int) error {
		lease, err := etcd.Grant(context.Background(), int64(s.ttl))
		if err != nil {
			return err
		}
		return putAll(etcd, s, expiringPrefix, first, end, clientv3.WithLease(lease.ID))
	})
}

// shareWrites calls write with the numbers of each transaction's writes, from several goroutines.
func shareWrites(s settings, write func(first, end int) error) error {
	writes, step := max(s.writes, s.keys), transactionSize(s)
	var taken atomic.Int64
	var writers sync.WaitGroup
	failures := make([]error, fillWriters)
	for i := range failures {
		writers.Go(func() {
			for failures[i] == nil {
				first := int(taken.Add(int64(step))) - step
				if first >= writes {
					return
				}
				failures[i] = write(first, min(first+step, writes))
			}
		})
	}
	writers.Wait()
	return errors.Join(failures...)
}

func transactionSize(s settings) int { return min(fillOperations, fillBytes/s.valueBytes, s.keys) }

func putAll(etcd *clientv3.Client, s settings, prefix string, first, end int, options ...clientv3.OpOption) error {
	var puts []clientv3.Op
	for number := first; number < end; number++ {
		puts = append(puts, clientv3.OpPut(prefixedKeyName(prefix, number%s.keys), randomValue(s), options...))
	}
	_, err := etcd.Txn(context.Background()).Then(puts...).Commit()
	return err
}

func putAllWithTTL(address string, s settings, first, end int) error {
	var puts []map[string]any
	for number := first; number < end; number++ {
		key := prefixedKeyName(expiringPrefix, number)
		puts = append(puts, map[string]any{"put": key, "value": randomValue(s), "ttl": s.ttl})
	}
	body, err := json.Marshal(map[string]any{"then": puts})
	if err != nil {
		return err
	}
	c := newHTTPClient(address)
	defer c.close()
	return c.send(http.MethodPost, "/v1/txn", body)
}

func prefixedKeyName(prefix string, number int) string { return fmt.Sprintf("%s%016d", prefix, number) }

// randomValue returns random hexadecimal digits, so a backup compresses them only to half their size. With s.binary,
// each digit has its highest bit set, so the value is no text.
func randomValue(s settings) string {
	random := make([]byte, s.valueBytes/2)
	_, _ = rand.Read(random) // it never fails
	value := hex.AppendEncode(nil, random)
	if s.binary {
		for i := range value {
			value[i] |= 0x80
		}
	}
	return string(value)
}
