package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	core "k8s.io/client-go/kubernetes/typed/core/v1"
)

const (
	largeValueBytes = 512 << 10
	fillValueBytes  = 16 << 10
	floodWatches    = 200
	eventsPerWatch  = 10
	floodTimeout    = 30 * time.Second
)

var (
	etcdServers = flag.String("etcd-servers", "", "flood: the URLs of the store")
	etcdFolder  = flag.String("etcd-credentials", "", "flood: a folder with ca.crt, tls.crt and tls.key")
	etcdPrefix  = flag.String("etcd-prefix", "", "flood: the prefix of the API server")
)

// flooder counts the calls of each kind by their outcome: "ok", "full", or "failed".
type flooder struct {
	mutex  sync.Mutex
	counts map[string]int
}

// flood fills the tenant's quota, and prints "full". Then it sends requests without a pause, through the API server
// and with the API server's credentials. The store takes the rewrites, because they add no bytes. For each line of
// input, it prints the counts so far.
func flood(client core.CoreV1Interface) any {
	files := transport.TLSInfo{
		TrustedCAFile: *etcdFolder + "/ca.crt", CertFile: *etcdFolder + "/tls.crt", KeyFile: *etcdFolder + "/tls.key",
	}
	credentials := must(files.ClientConfig())
	store, configMaps := connectStore(credentials), client.ConfigMaps(*namespace)
	prefix, large, small := *etcdPrefix+"/flood/", strings.Repeat("v", largeValueBytes), strings.Repeat("v", 100)
	create := func(ctx context.Context) error {
		object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{GenerateName: "new-"}, BinaryData: newPayload()}
		return errorOf(configMaps.Create(ctx, object, metav1.CreateOptions{}))
	}
	must(configMaps.Create(ctx, steadyObject(0), metav1.CreateOptions{}))
	must(store.Put(ctx, prefix+"large", large))
	must(store.Put(ctx, prefix+"small", small))
	fill(func(number int) error {
		return errorOf(store.Put(ctx, fmt.Sprint(prefix, number, "/value"), large[:fillValueBytes]))
	})
	fill(func(int) error { return create(ctx) })
	fmt.Println("full")

	f := &flooder{counts: map[string]int{}}
	f.repeat("create", 4, create)
	f.repeat("update", 4, func(ctx context.Context) error {
		return errorOf(configMaps.Update(ctx, steadyObject(0), metav1.UpdateOptions{}))
	})
	f.repeat("put", 8, func(ctx context.Context) error { return errorOf(store.Put(ctx, prefix+"new", large[:fillValueBytes])) })
	f.repeat("small rewrite", 32, func(ctx context.Context) error { return errorOf(store.Put(ctx, prefix+"small", small)) })
	f.repeat("large rewrite", 4, func(ctx context.Context) error { return errorOf(store.Put(ctx, prefix+"large", large)) })
	f.repeat("lease", 2, func(ctx context.Context) error { return errorOf(store.Grant(ctx, 3600)) })
	f.repeat("list", 4, func(ctx context.Context) error { return errorOf(store.Get(ctx, prefix, etcd.WithPrefix())) })
	watcher := connectStore(credentials)
	f.repeat("watch", floodWatches, func(ctx context.Context) error {
		events := watcher.Watch(ctx, prefix, etcd.WithPrefix())
		for range eventsPerWatch {
			if response := <-events; response.Err() != nil {
				return response.Err()
			} else if len(response.Events) > 0 {
				f.count("watch response")
			}
		}
		return ctx.Err()
	})
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		f.mutex.Lock()
		fmt.Println(string(must(json.Marshal(f.counts))))
		f.mutex.Unlock()
	}
	f.mutex.Lock() // it stays locked, so that the counts no longer change
	return f.counts
}

func connectStore(credentials *tls.Config) *etcd.Client {
	return must(etcd.New(etcd.Config{Endpoints: strings.Split(*etcdServers, ","), TLS: credentials, Logger: zap.NewNop()}))
}

// fill calls write until the quota refuses it.
func fill(write func(number int) error) {
	for number := 0; ; number++ {
		if err := write(number); isFull(err) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
	}
}

// repeat starts goroutines that repeat a call without a pause.
func (f *flooder) repeat(kind string, goroutines int, call func(context.Context) error) {
	for range goroutines {
		go func() {
			for {
				ctx, cancel := context.WithTimeout(ctx, floodTimeout)
				err, outcome := call(ctx), "ok"
				cancel()
				if isFull(err) {
					outcome = "full"
				} else if err != nil {
					outcome = "failed"
				}
				f.count(kind + " " + outcome)
			}
		}()
	}
}

func (f *flooder) count(outcome string) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.counts[outcome]++
}

// isFull looks at the text, because an API server passes on only this.
func isFull(err error) bool {
	return err != nil && strings.Contains(err.Error(), rpctypes.ErrNoSpace.Error())
}

func errorOf[T any](_ T, err error) error {
	return err
}
