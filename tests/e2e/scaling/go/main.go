// Command etcd-reader sends serializable ranges of one key with etcd's client.
// ../load.py describes the settings, the pace and the output.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

const (
	tick    = 100 * time.Millisecond
	overdue = 200 * time.Millisecond
	refresh = 200 * time.Millisecond
	timeout = 15 * time.Second
)

// load has the schedule and the outcomes of all connections.
type load struct {
	sync.Mutex
	due, refreshedAt time.Time
	rate             float64
	outcomes         map[string]int
}

func (l *load) nextDelay() time.Duration {
	l.Lock()
	defer l.Unlock()
	now := time.Now()
	if now.Sub(l.refreshedAt) > refresh {
		text := must(os.ReadFile(os.Getenv("LOAD_RATE_FILE")))
		l.rate, l.refreshedAt = must(strconv.ParseFloat(string(text), 64)), now
	}
	l.due = l.due.Add(time.Duration(float64(time.Second) / l.rate))
	if now.Sub(l.due) > overdue {
		l.due = now.Add(-overdue)
	}
	return l.due.Truncate(tick).Sub(now)
}

func (l *load) count(outcome string) {
	l.Lock()
	defer l.Unlock()
	l.outcomes[outcome]++
}

// countFailure runs inside the client's own interceptor, so it also sees the attempts that the client retries.
func (l *load) countFailure(
	ctx context.Context, method string, request, reply any,
	connection *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	err := invoke(ctx, method, request, reply, connection, options...)
	if errors.Is(rpctypes.Error(err), rpctypes.ErrTooManyRequests) {
		l.count("overloaded")
	} else if err != nil {
		l.count(err.Error())
	}
	return err
}

func (l *load) connect() *clientv3.Client {
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM([]byte(os.Getenv("SLKV_CA")))
	return must(clientv3.New(clientv3.Config{
		Endpoints:   []string{os.Getenv("ETCDCTL_ENDPOINTS")},
		Username:    os.Getenv("ETCDCTL_USER"),
		Password:    os.Getenv("ETCDCTL_PASSWORD"),
		TLS:         &tls.Config{RootCAs: authorities},
		DialTimeout: timeout,
		DialOptions: []grpc.DialOption{
			grpc.WithAuthority(os.Getenv("LOAD_SERVER_NAME")),
			grpc.WithChainUnaryInterceptor(l.countFailure),
		},
		Logger: zap.NewNop(),
	}))
}

func (l *load) read(running context.Context) {
	client, key := l.connect(), os.Getenv("LOAD_KEY")
	defer func() { _ = client.Close() }()
	for running.Err() == nil {
		time.Sleep(l.nextDelay())
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		got, err := client.Get(ctx, key, clientv3.WithSerializable())
		cancel()
		if err == nil && len(got.Kvs) == 1 {
			l.count("answered")
		} else if err == nil {
			l.count("the key is missing")
		}
	}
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
	l := &load{outcomes: map[string]int{}}
	var readers sync.WaitGroup
	for range must(strconv.Atoi(os.Getenv("LOAD_CONNECTIONS"))) {
		readers.Go(func() { l.read(running) })
	}
	readers.Wait()
	fmt.Println(string(must(json.Marshal(l.outcomes))))
}
