// Package embed takes the place of go.etcd.io/etcd/server/v3/embed in Kubernetes' storage tests. It starts a process
// instead of a server within the test, and has only the names that these tests use.
package embed

import (
	"fmt"
	"net/url"
	"os"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"

	"sharedlog.dev/etcd-judges/process"
)

// Config has the settings of a server. Only Name, Dir and WatchProgressNotifyInterval have an effect.
type Config struct {
	Name, Dir, InitialCluster                                                string
	QuotaBackendBytes                                                        int64
	UnsafeNoFsync                                                            bool
	ListenPeerUrls, AdvertisePeerUrls, ListenClientUrls, AdvertiseClientUrls []url.URL
	ZapLoggerBuilder                                                         func(*Config) error
	ClientTLSInfo                                                            transport.TLSInfo
	WatchProgressNotifyInterval                                              time.Duration
}

func NewConfig() *Config                                  { return &Config{Name: "default"} }
func (*Config) InitialClusterFromName(string) string      { return "" }
func NewZapLoggerBuilder(*zap.Logger) func(*Config) error { return nil }

// Etcd is a running server. It also plays the parts of etcd's Server and Cluster.
type Etcd struct {
	Server  *Etcd
	url     string
	process *process.Process
	errors  chan error
}

// StartEtcd starts a server, and waits until it is ready.
func StartEtcd(config *Config) (*Etcd, error) {
	client, peer := "http://"+process.NewAddress(), "http://"+process.NewAddress()
	started, err := process.Start(append(
		process.Addresses(config.Name, client, peer),
		"--advertise-client-urls="+client,
		"--initial-cluster="+config.Name+"="+peer,
		"--data-dir="+config.Dir,
		"--watch-progress-notify-interval="+config.WatchProgressNotifyInterval.String(),
	)...)
	if err != nil {
		return nil, err
	}
	e := &Etcd{url: client, process: started, errors: make(chan error)}
	e.Server = e
	return e, started.WaitReady()
}

// Close ends the server, and prints its output.
func (e *Etcd) Close() {
	e.Stop()
	fmt.Fprint(os.Stderr, e.process.Output())
	close(e.errors)
}

func (e *Etcd) Stop()                        { e.process.Kill() }
func (e *Etcd) Err() <-chan error            { return e.errors }
func (e *Etcd) ReadyNotify() <-chan struct{} { return e.process.Ready() }
func (e *Etcd) Cluster() *Etcd               { return e }
func (e *Etcd) ClientURLs() []string         { return []string{e.url} }
