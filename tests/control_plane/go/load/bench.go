package main

import (
	"flag"
	"fmt"
	"io"
	"log"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	core "k8s.io/client-go/kubernetes/typed/core/v1"
)

const (
	writers       = 64
	steadyWatches = 100
	steadyObjects = 200
	listInterval  = 2 * time.Second
)

var (
	count   = flag.Int("count", 10000, "create, steady: number of writes")
	secrets = flag.Bool("secrets", false, "create: Secrets instead of ConfigMaps")
	listed  = flag.String("list-secrets", "", "steady: a namespace whose Secrets are listed meanwhile")
)

type benchResult struct {
	PerSecond float64 `json:"perSecond"`
	P50Ms     float64 `json:"p50Ms"`
	P99Ms     float64 `json:"p99Ms"`
	Lists     int64   `json:"lists"`
}

func create(core.CoreV1Interface) any {
	latencies, begin := make([]time.Duration, *count), time.Now()
	var taken atomic.Int64
	var clients sync.WaitGroup
	for range writers {
		clients.Go(func() {
			client, options := connect(), metav1.CreateOptions{}
			for number := taken.Add(1) - 1; number < int64(*count); number = taken.Add(1) - 1 {
				meta, sent := named(fmt.Sprint("object-", number)), time.Now()
				if *secrets {
					must(client.Secrets(*namespace).Create(ctx, &corev1.Secret{ObjectMeta: meta, Data: newPayload()}, options))
				} else {
					object := &corev1.ConfigMap{ObjectMeta: meta, BinaryData: newPayload()}
					must(client.ConfigMaps(*namespace).Create(ctx, object, options))
				}
				latencies[number] = time.Since(sent)
			}
		})
	}
	clients.Wait()
	return summarize(latencies, begin)
}

// steady writes at the given rate, or slower if all its writers are waiting. One watch gets each write.
func steady(client core.CoreV1Interface) any {
	configMaps, version := client.ConfigMaps(*namespace), ""
	for number := range steadyObjects {
		version = must(configMaps.Create(ctx, steadyObject(number), metav1.CreateOptions{})).ResourceVersion
	}
	var unseenEvents, writes sync.WaitGroup
	unseenEvents.Add(*count)
	for group := range steadyWatches {
		options := metav1.ListOptions{LabelSelector: fmt.Sprint("group=", group), ResourceVersion: version}
		go countEvents(options, &unseenEvents)
	}
	var lists atomic.Int64
	if *listed != "" {
		go listRegularly(&lists)
	}
	latencies, begin := make([]time.Duration, *count), time.Now()
	busyWriters := make(chan struct{}, writers)
	for number := range *count {
		time.Sleep(time.Until(begin.Add(time.Duration(number) * time.Second / time.Duration(*rate))))
		busyWriters <- struct{}{}
		writes.Go(func() {
			sent := time.Now()
			must(configMaps.Update(ctx, steadyObject(number%steadyObjects), metav1.UpdateOptions{}))
			latencies[number] = time.Since(sent)
			<-busyWriters
		})
	}
	writes.Wait()
	unseenEvents.Wait()
	result := summarize(latencies[*warmUp:], begin.Add(time.Duration(*warmUp)*time.Second/time.Duration(*rate)))
	result.Lists = lists.Load()
	return result
}

// countEvents resumes its watch, as an informer does, because the API server ends a watch that is behind.
func countEvents(options metav1.ListOptions, unseen *sync.WaitGroup) {
	configMaps := connect().ConfigMaps(*namespace)
	for {
		for event := range must(configMaps.Watch(ctx, options)).ResultChan() {
			object, isChange := event.Object.(*corev1.ConfigMap)
			if !isChange {
				log.Fatal("a watch has failed: ", event.Object)
			}
			options.ResourceVersion = object.ResourceVersion
			unseen.Done()
		}
	}
}

func steadyObject(number int) *corev1.ConfigMap {
	object := &corev1.ConfigMap{ObjectMeta: named(fmt.Sprint("object-", number)), BinaryData: newPayload()}
	object.Labels = map[string]string{"group": strconv.Itoa(number % steadyWatches)}
	return object
}

// listRegularly does not decode the lists, because that would delay the writes of this process.
func listRegularly(lists *atomic.Int64) {
	client := connect().RESTClient()
	for range time.Tick(listInterval) {
		body := must(client.Get().Namespace(*listed).Resource("secrets").Stream(ctx))
		must(io.Copy(io.Discard, body))
		body.Close()
		lists.Add(1)
	}
}

func summarize(latencies []time.Duration, begin time.Time) benchResult {
	perSecond := float64(len(latencies)) / time.Since(begin).Seconds()
	slices.Sort(latencies)
	percentileMs := func(percent int) float64 { return latencies[len(latencies)*percent/100].Seconds() * 1000 }
	return benchResult{PerSecond: perSecond, P50Ms: percentileMs(50), P99Ms: percentileMs(99)}
}
