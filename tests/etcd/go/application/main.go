// Command application watches, holds a lease and writes. ../../clients/applications.py describes it.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx, key := context.Background(), os.Getenv("KEY")
	client := must(clientv3.New(clientv3.Config{
		Endpoints: []string{os.Getenv("ETCDCTL_ENDPOINTS")},
		Username:  os.Getenv("ETCDCTL_USER"),
		Password:  os.Getenv("ETCDCTL_PASSWORD"),
		TLS:       must(transport.TLSInfo{TrustedCAFile: os.Getenv("ETCDCTL_CACERT")}.ClientConfig()),
	}))
	lease := must(client.Grant(ctx, must(strconv.ParseInt(os.Getenv("TTL"), 10, 64)))).ID
	renewals, events := must(client.KeepAlive(ctx, lease)), client.Watch(ctx, key, clientv3.WithCreatedNotify())
	<-events
	go func() {
		for range renewals {
		}
		log.Fatal("the lease has ended")
	}()
	go func() {
		for response := range events {
			for _, event := range response.Events {
				fmt.Printf("event %s\n", event.Kv.Value)
			}
		}
		log.Fatal("the watch has ended")
	}()
	for number := 0; ; number++ {
		must(client.Put(ctx, key, strconv.Itoa(number), clientv3.WithLease(lease)))
		fmt.Printf("put %d\n", number)
		time.Sleep(200 * time.Millisecond)
	}
}
