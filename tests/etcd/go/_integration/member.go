package integration

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"go.etcd.io/etcd/client/pkg/v3/testutil"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/config"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"

	"sharedlog.dev/etcd-judges/process"
)

// Member is a process of a cluster. It keeps its addresses and its data when it is restarted.
type Member struct {
	config.ServerConfig
	GRPCURL string
	Client  *clientv3.Client
	// The settings of new clients.
	ClientTLSInfo *transport.TLSInfo
	DialOptions   []grpc.DialOption
	// ServerClient is closed when the member ends.
	ServerClient *clientv3.Client

	cluster          *Cluster
	address, peerURL string
	flags            []string
	process          *process.Process
	bridge           *bridge
}

func newMember(c *Cluster, name string) *Member {
	m := &Member{ClientTLSInfo: c.Cfg.ClientTLS, cluster: c, address: process.NewAddress(), peerURL: "http://" + process.NewAddress()}
	m.ServerConfig = config.ServerConfig{Name: name, DataDir: filepath.Join(c.folder, name), TickMs: 10, ElectionTicks: ElectionTicks}
	scheme := "http://"
	if tls := c.Cfg.ClientTLS; tls != nil {
		scheme = "https://"
		m.flags = []string{"--cert-file=" + tls.CertFile, "--key-file=" + tls.KeyFile, "--trusted-ca-file=" + tls.TrustedCAFile}
	}
	m.GRPCURL = scheme + m.address
	m.flags = append(m.flags, process.Addresses(name, m.GRPCURL, m.peerURL)...)
	if c.Cfg.UseBridge {
		m.GRPCURL = scheme + process.NewAddress()
	}
	m.flags = append(m.flags, "--data-dir="+m.DataDir, "--advertise-client-urls="+m.GRPCURL)
	addFlag(m, "quota-backend-bytes", c.Cfg.QuotaBackendBytes)
	addFlag(m, "max-txn-ops", c.Cfg.MaxTxnOps)
	addFlag(m, "max-request-bytes", c.Cfg.MaxRequestBytes)
	addFlag(m, "grpc-keepalive-min-time", c.Cfg.GRPCKeepAliveMinTime)
	// Some tests set the interval in etcd's package, instead of the cluster's settings.
	addFlag(m, "watch-progress-notify-interval", v3rpc.GetProgressReportInterval().Truncate(time.Second))
	addFlag(m, "watch-progress-notify-interval", c.Cfg.WatchProgressNotifyInterval)
	return m
}

func addFlag[T comparable](m *Member, name string, value T) {
	if value != *new(T) {
		m.flags = append(m.flags, fmt.Sprintf("--%s=%v", name, value))
	}
}

func (m *Member) start() (err error) {
	if m.cluster.Cfg.UseBridge {
		_, address, _ := strings.Cut(m.GRPCURL, "://")
		listener, err := net.Listen("tcp", address)
		if err != nil {
			return err
		}
		m.bridge = newBridge(serverDialer{m}, listener)
	}
	m.process, err = process.Start(m.flags...)
	return err
}

// serverDialer connects a bridge to its member. It waits for the port of a member that is still starting.
type serverDialer struct{ member *Member }

func (d serverDialer) Dial() (connection net.Conn, err error) {
	for range 500 {
		if connection, err = net.Dial("tcp", d.member.address); err == nil || !d.member.isRunning() {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	return connection, err
}

func (m *Member) end(t testutil.TB, endProcess func()) {
	if m.bridge != nil {
		m.bridge.Close()
		m.bridge = nil
	}
	if m.ServerClient != nil {
		m.ServerClient.Close()
	}
	if m.isRunning() {
		endProcess()
		if t != nil {
			t.Logf("output of %s:\n%s", m.Name, m.process.Output())
		}
	}
}

func (m *Member) isRunning() bool {
	select {
	case <-m.process.Ended():
		return false
	default:
		return true
	}
}

func (m *Member) leads() bool {
	if m.adminURL() != "" {
		return m.replicaLeads()
	}
	client, err := NewClientV3(m)
	if err != nil {
		return false
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	status, err := client.Status(ctx, m.GRPCURL)
	return err == nil && status.Leader == status.Header.MemberId
}

// Restart starts a stopped member, and waits until it accepts connections.
func (m *Member) Restart(t testutil.TB) error {
	require.NoError(t, m.start())
	m.cluster.followQuorum(t)
	connection, err := serverDialer{m}.Dial()
	if err != nil {
		return err
	}
	return connection.Close()
}

// Stop stops a member gracefully.
func (m *Member) Stop(t testutil.TB) {
	m.end(t, m.process.Stop)
	for _, other := range m.cluster.followQuorum(t) {
		other.waitNoLeader(t)
	}
}

func (m *Member) Terminate(t testutil.TB)      { m.Stop(t) }
func (m *Member) WaitOK(t testutil.TB)         { require.NoError(t, m.process.WaitReady()) }
func (m *Member) WaitStarted(t testutil.TB)    { m.WaitOK(t) }
func (m *Member) ReadyNotify() <-chan struct{} { return m.process.Ready() }

func (m *Member) StopNotify() <-chan struct{} { return m.process.Ended() }
func (m *Member) Bridge() Bridge              { return m.bridge }
func (m *Member) URL() string                 { return m.GRPCURL }

// NewClientV3 returns a new client of a member.
func NewClientV3(m *Member) (*clientv3.Client, error) { return m.connect(m.GRPCURL) }

func (m *Member) connect(urls ...string) (*clientv3.Client, error) {
	settings := clientv3.Config{
		Endpoints:          urls,
		DialTimeout:        RequestWaitTimeout,
		DialOptions:        append([]grpc.DialOption{grpc.WithBlock()}, m.DialOptions...),
		MaxCallSendMsgSize: m.cluster.Cfg.ClientMaxCallSendMsgSize,
		MaxCallRecvMsgSize: m.cluster.Cfg.ClientMaxCallRecvMsgSize,
		Logger:             zap.NewNop(),
	}
	if m.ClientTLSInfo != nil {
		var err error
		if settings.TLS, err = m.ClientTLSInfo.ClientConfig(); err != nil {
			return nil, err
		}
	}
	return newClientV3(settings)
}
