// Command etcd-client reads and writes registers with etcd's client until SIGINT, and prints its history.
// ../clients.py describes the arguments and the output.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/signal"
	"strconv"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

const (
	rest    = 20 * time.Millisecond
	timeout = 20 * time.Second
)

// event is a line of the history; tests/chaos/history.py explains the fields.
type event map[string]any

func record(operation int, fields event) {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		log.Fatal(err)
	}
	fields["operation"], fields["at"] = operation, now.Nano()
	fmt.Println(string(must(json.Marshal(fields))))
}

func describe(found []*mvccpb.KeyValue) event {
	if len(found) == 0 {
		return event{}
	}
	return event{"version": found[0].ModRevision, "value": string(found[0].Value)}
}

// send sends the request of an invocation, and returns the fields of its outcome.
func send(client *clientv3.Client, invocation event) (event, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	key := invocation["key"].(string)
	if invocation["kind"] == "get" {
		got, err := client.Get(ctx, key)
		if err != nil {
			return nil, err
		}
		return describe(got.Kvs), nil
	}
	var conditions []clientv3.Cmp
	if expected, isConditional := invocation["expected"]; isConditional {
		conditions = append(conditions, clientv3.Compare(clientv3.ModRevision(key), "=", expected))
	}
	put := clientv3.OpPut(key, invocation["value"].(string))
	done, err := client.Txn(ctx).If(conditions...).Then(put).Else(clientv3.OpGet(key)).Commit()
	if err != nil {
		return nil, err
	}
	if done.Succeeded {
		return event{"version": done.Header.Revision}, nil
	}
	outcome := describe(done.Responses[0].GetResponseRange().Kvs)
	outcome["held"] = false
	return outcome, nil
}

func connect() *clientv3.Client {
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM([]byte(os.Getenv("SLKV_CA")))
	return must(clientv3.New(clientv3.Config{
		Endpoints: []string{os.Getenv("ETCDCTL_ENDPOINTS")},
		Username:  os.Getenv("ETCDCTL_USER"),
		Password:  os.Getenv("ETCDCTL_PASSWORD"),
		TLS:       &tls.Config{RootCAs: authorities},
		Logger:    zap.NewNop(),
	}))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	running, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	process, first, keys := must(strconv.Atoi(os.Args[1])), must(strconv.Atoi(os.Args[2])), os.Args[3:]
	client, versions := connect(), map[string]any{}
	for operation := first; running.Err() == nil; operation++ {
		key := keys[rand.IntN(len(keys))]
		invocation := event{"event": "invoke", "process": process, "key": key}
		if rand.IntN(2) == 0 {
			invocation["kind"], invocation["level"] = "get", "linearizable"
		} else {
			invocation["kind"], invocation["value"] = "put", strconv.Itoa(operation)
			if versions[key] != nil && rand.IntN(2) == 0 {
				invocation["condition"], invocation["expected"] = "version", versions[key]
			}
		}
		record(operation, invocation)
		if outcome, err := send(client, invocation); err != nil {
			record(operation, event{"event": "info", "why": err.Error()})
		} else {
			outcome["event"], versions[key] = "ok", outcome["version"]
			record(operation, outcome)
		}
		time.Sleep(rest)
	}
}
