// The benchmarks' load generator: it speaks etcd's API through etcd's own client, or a replica's HTTP API, and prints
// one JSON object. The two clients differ in cost, so compare only runs with the same protocol and the same connections.
//
//	load -target etcd://127.0.0.1:2379 -operation put -connections 64 -seconds 8
//	load -target http://127.0.0.1:8080 -operation get -connections 64 -seconds 8
//	load -target http://127.0.0.1:8080,http://127.0.0.1:8081 -operation put -connections 64 -seconds 8
//	load -target http://127.0.0.1:8080 -operation put -connections 100 -depth 10 -seconds 8
//	load -target http://127.0.0.1:8080 -other http://127.0.0.1:8081 -operation watch -connections 1000 -rate 50
//	load -target http://127.0.0.1:8080,http://127.0.0.1:8081 -operation observe -connections 16 -keys-prefix run-
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

type settings struct {
	target      string
	other       string
	operation   string
	connections int
	depth       int
	rate        int
	randomRate  int
	seconds     float64
	warmUp      float64
	keys        int
	writes      int
	valueBytes  int
	binary      bool
	ttl         int
	prefix      string
	token       string
	pause       time.Duration
}

// A client has its own connection. One goroutine uses it for each request in flight.
type client interface {
	// do carries out one operation on the key with that number, and returns when it is answered.
	do(key int) error
	close()
}

// report is the program's output. Latencies are in milliseconds.
type report struct {
	Requests   int     `json:"requests"`
	Errors     int     `json:"errors"`
	FirstError string  `json:"firstError,omitempty"`
	Seconds    float64 `json:"seconds"`
	PerSecond  float64 `json:"perSecond"`
	P50        float64 `json:"p50Milliseconds"`
	P99        float64 `json:"p99Milliseconds"`
	CPUSeconds float64 `json:"clientCpuSeconds"`
}

func main() {
	log.SetFlags(0)
	var s settings
	flag.StringVar(&s.target, "target", "", "etcd://host:port or http://host:port; several, with commas between, share the connections")
	flag.StringVar(&s.other, "other", "", "watch: the server that is watched")
	flag.StringVar(&s.operation, "operation", "put", "put, get, get-linearizable, transaction, fill, fill-expiring, steady, watch or observe")
	flag.IntVar(&s.connections, "connections", 1, "connections; watch: watchers")
	flag.IntVar(&s.rate, "rate", 50, "watch: writes a second; steady: overwritten keys a second")
	flag.IntVar(&s.randomRate, "random-rate", 0, "requests a second at random times, over etcd's API; 0: each follows an answer")
	flag.IntVar(&s.depth, "depth", 1, "requests under way on each connection; over HTTP, more than one are pipelined")
	flag.Float64Var(&s.seconds, "seconds", 5, "how long is measured")
	flag.Float64Var(&s.warmUp, "warm-up", 1, "seconds before that, not counted")
	flag.IntVar(&s.keys, "keys", 1_000_000, "keys, of 20 bytes, from which each request takes one at random")
	flag.IntVar(&s.valueBytes, "value-bytes", 100, "size of a value")
	flag.IntVar(&s.writes, "writes", 0, "fill: writes in all, if they are more than the keys")
	flag.BoolVar(&s.binary, "binary", false, "fill: the values are no text")
	flag.IntVar(&s.ttl, "ttl", 5, "fill-expiring: seconds until a key expires")
	flag.StringVar(&s.prefix, "keys-prefix", "", "observe: prefix of the written keys")
	flag.StringVar(&s.token, "token", "", "put, get: the bearer token of a test user, over HTTP without pipelining")
	flag.DurationVar(&s.pause, "pause", 10*time.Millisecond, "observe: from an answer to the next request")
	flag.Parse()

	var result any
	var err error
	switch s.operation {
	case "fill":
		err = fill(s)
	case "fill-expiring":
		err = fillExpiring(s)
	case "steady":
		result, err = writeSteadily(s, os.Stdin, os.Stdout)
	case "watch":
		result, err = measureDelivery(s, os.Stdout)
	case "observe":
		result, err = observe(s, os.Stdin, os.Stdout)
	default:
		result, err = measure(s)
	}
	if err != nil {
		log.Fatal(err)
	}
	if err := json.NewEncoder(os.Stdout).Encode(result); err != nil {
		log.Fatal(err)
	}
}

// connect opens the connection with that number. Connections are assigned to the targets in turn.
func connect(s settings, number int) (client, error) {
	targets := strings.Split(s.target, ",")
	target, err := url.Parse(targets[number%len(targets)])
	if err != nil {
		return nil, err
	}
	if s.operation == "transaction" {
		return connectTransactor(target.Host, s, number)
	}
	if target.Scheme == "etcd" {
		return connectEtcd(target.Host, s)
	}
	if s.depth > 1 {
		return connectPipeline(target.Host, s)
	}
	return connectHTTP(target.Host, s)
}

// measure keeps a fixed number of requests in flight on each connection, during the warm-up and the measurement.
func measure(s settings) (report, error) {
	clients := make([]client, s.connections)
	for i := range clients {
		c, err := connect(s, i)
		if err != nil {
			return report{}, err
		}
		defer c.close()
		clients[i] = c
	}
	if err := open(clients); err != nil {
		return report{}, err
	}
	if s.randomRate > 0 {
		return driveAtRandom(clients, s), nil
	}
	if warmUp := drive(clients, s, s.warmUp); warmUp.Errors > 0 {
		return warmUp, nil
	}
	return drive(clients, s, s.seconds), nil
}

// open sends each client's first request, which makes its connection. One by one, a slow server would take minutes.
func open(clients []client) error {
	const atOnce = 100 // fewer than a listener's backlog
	failures := make([]error, len(clients))
	for first := 0; first < len(clients); first += atOnce {
		var requests sync.WaitGroup
		for i := first; i < min(first+atOnce, len(clients)); i++ {
			requests.Go(func() { failures[i] = clients[i].do(i) })
		}
		requests.Wait()
		for i, err := range failures {
			if err != nil {
				return fmt.Errorf("connection %d: %w", i, err)
			}
		}
	}
	return nil
}

func drive(clients []client, s settings, seconds float64) report {
	var stop atomic.Bool
	var workers sync.WaitGroup
	latencies := make([][]time.Duration, len(clients)*s.depth)
	failures := make([]error, len(latencies))
	cpu, begin := cpuSeconds(), time.Now()
	for i := range latencies {
		c := clients[i%len(clients)]
		workers.Go(func() {
			var seen []time.Duration
			for !stop.Load() {
				sent := time.Now()
				if err := c.do(rand.IntN(s.keys)); err != nil {
					failures[i] = err // this goroutine stops: an error makes the benchmark invalid
					break
				}
				seen = append(seen, time.Since(sent))
			}
			latencies[i] = seen
		})
	}
	time.AfterFunc(time.Duration(seconds*float64(time.Second)), func() { stop.Store(true) })
	workers.Wait()
	return summarize(latencies, failures, begin, cpu)
}

// driveAtRandom sends requests as independent users do (a Poisson process). The times are the same in each run.
func driveAtRandom(clients []client, s settings) report {
	var requests sync.WaitGroup
	latencies := make([]time.Duration, int(s.seconds*float64(s.randomRate)))
	failures := make([]error, len(latencies))
	chance := rand.New(rand.NewPCG(0, 0))
	cpu, begin := cpuSeconds(), time.Now()
	due := begin
	for i := range latencies {
		due = due.Add(time.Duration(chance.ExpFloat64() * float64(time.Second) / float64(s.randomRate)))
		time.Sleep(time.Until(due))
		requests.Go(func() {
			sent := time.Now()
			failures[i] = clients[i%len(clients)].do(rand.IntN(s.keys))
			latencies[i] = time.Since(sent)
		})
	}
	requests.Wait()
	return summarize([][]time.Duration{latencies}, failures, begin, cpu)
}

// summarize returns the report of a run that ends now. cpu is the processor time at its beginning.
func summarize(latencies [][]time.Duration, failures []error, begin time.Time, cpu float64) report {
	elapsed := time.Since(begin).Seconds()
	p50, p99, count := quantiles(latencies...)
	r := report{
		Requests: count, Seconds: elapsed, PerSecond: float64(count) / elapsed,
		P50: p50, P99: p99, CPUSeconds: cpuSeconds() - cpu,
	}
	for _, failure := range failures {
		if failure != nil {
			r.Errors++
			r.FirstError = failure.Error()
		}
	}
	return r
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
}
