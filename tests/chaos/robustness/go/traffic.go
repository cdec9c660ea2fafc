package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"
)

const (
	// roundDuration bounds the cost of a validation, which grows with the square of a history's length.
	roundDuration = 10 * time.Second
	shortestRound = 2 * time.Second
	// stopTimeout is the time for the open requests at the end of a round. Some of etcd's requests have no timeout.
	stopTimeout     = time.Second
	readTimeout     = time.Second
	recoveryTimeout = 3 * time.Minute
)

// profile is one of etcd's kinds of traffic, with the prefix of its keys.
type profile struct {
	name    string
	traffic traffic.Traffic
	prefix  string
}

var (
	profiles = []profile{
		{"etcd", traffic.EtcdPutDeleteLease, "key"},
		{"kubernetes", traffic.Kubernetes, "/registry/pods/"},
		{"etcd", traffic.EtcdPutDeleteLease, "key"},
		{"kubernetes", traffic.KubernetesCreateDelete, "/registry/pods/"},
	}
	// The other clients of a run need most of the two processors that CI has.
	load = traffic.KeyValueVeryLow
)

// round is the content of a round's file. All keys and revisions in its reports are those of the view.
type round struct {
	Profile              string
	Prefix               string
	Base                 int64
	ExpectUniqueRevision bool
	Reports              []report.ClientReport
}

// sendTraffic runs one round after the other, and writes a file for each. It runs at least one round of each kind.
func sendTraffic(folder string, endpoints []string) error {
	input, endInput := context.WithCancel(context.Background())
	go func() {
		io.Copy(io.Discard, os.Stdin)
		endInput()
	}()
	for number := 0; input.Err() == nil || number < 2; number++ {
		recorded, err := runRound(input, fmt.Sprintf("etcd%d.", number), profiles[number%len(profiles)], endpoints)
		if err != nil {
			return fmt.Errorf("round %d: %w", number, err)
		}
		data, err := json.Marshal(recorded)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(folder, fmt.Sprintf("%04d.json", number)), data, 0o644); err != nil {
			return err
		}
	}
	return nil
}

func runRound(input context.Context, prefix string, kind profile, endpoints []string) (round, error) {
	store, set := &view{prefix: prefix}, client.NewSet(identity.NewIDProvider(), time.Now())
	defer set.Close()
	reader, err := store.newClient(set, endpoints)
	if err != nil {
		return round{}, err
	}
	// The first list sets the base, and shows the validator an empty store.
	if err := list(reader, kind); err != nil {
		return round{}, err
	}
	if err := runClients(input, store, set, kind, endpoints); err != nil {
		return round{}, err
	}
	// The validator checks the effect of a write only through later reads.
	if err := list(reader, kind); err != nil {
		return round{}, err
	}
	return round{kind.name, prefix, store.base, kind.traffic.ExpectUniqueRevision(), set.Reports()}, nil
}

// list reads all keys of the traffic. It waits until the store answers.
func list(reader *client.RecordingClient, kind profile) (err error) {
	for deadline := time.Now().Add(recoveryTimeout); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
		_, err = reader.Get(ctx, kind.prefix, clientv3.WithPrefix())
		cancel()
		if err == nil {
			break
		}
	}
	return err
}

// runClients runs the clients of etcd's `SimulateTraffic`, and a watch at each endpoint, until the round ends.
func runClients(input context.Context, store *view, set *client.ClientSet, kind profile, endpoints []string) error {
	running, stop := context.WithCancel(context.Background())
	finish := running.Done()
	limiter := rate.NewLimiter(rate.Limit(load.MaximalQPS), load.BurstableQPS)
	keys, storage := traffic.NewKeyStore(10, kind.prefix), traffic.NewKubernetesStorage()
	requests := traffic.RunTrafficLoopParam{
		QPSLimiter:                         limiter,
		IDs:                                set.IdentityProvider(),
		LeaseIDStorage:                     identity.NewLeaseIDStorage(),
		NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(load.MaxNonUniqueRequestConcurrency),
		KeyStore:                           keys,
		Storage:                            storage,
		Finish:                             finish,
	}
	watches := traffic.RunWatchLoopParam{
		Config: traffic.WatchDefault, QPSLimiter: limiter, KeyStore: keys, Storage: storage, Finish: finish,
		Logger: zap.NewNop(),
	}
	compactions := traffic.RunCompactLoopParam{Period: traffic.CompactionDefault.Period, Finish: finish}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var clients errgroup.Group
	// start runs `members` clients that stay with one endpoint each, and `roaming` clients that use all endpoints.
	start := func(members, roaming int, loop func(*client.RecordingClient)) {
		for number := range members + roaming {
			own := endpoints
			if number < members {
				own = []string{endpoints[number%len(endpoints)]}
			}
			clients.Go(func() error {
				recorder, err := store.newClient(set, own)
				if err == nil {
					loop(recorder)
				}
				return err
			})
		}
	}
	start(load.MemberClientCount, load.ClusterClientCount, func(c *client.RecordingClient) {
		kind.traffic.RunKeyValueLoop(ctx, c, requests)
	})
	start(watches.Config.MemberClientCount, watches.Config.ClusterClientCount, func(c *client.RecordingClient) {
		kind.traffic.RunWatchLoop(ctx, c, watches)
	})
	start(0, 1, func(c *client.RecordingClient) { kind.traffic.RunCompactLoop(ctx, c, compactions) })
	start(len(endpoints), 1, func(c *client.RecordingClient) { watchThroughFaults(running, c, kind.prefix) })

	time.Sleep(shortestRound)
	select {
	case <-input.Done():
	case <-time.After(roundDuration - shortestRound):
	}
	stop()
	time.AfterFunc(stopTimeout, cancel)
	return clients.Wait()
}

// watchThroughFaults watches for the whole round, so that the client resumes the watch after each fault. The watches of
// etcd's traffic last only half a second.
func watchThroughFaults(ctx context.Context, c *client.RecordingClient, prefix string) {
	for start := int64(2); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		for response := range c.Watch(ctx, prefix, start, true, true, true) {
			start = max(start, response.CompactRevision)
		}
	}
}
