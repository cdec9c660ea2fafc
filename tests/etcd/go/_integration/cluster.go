// These files take the place of cluster.go and integration.go in go.etcd.io/etcd/tests/v3/framework/integration. Their
// members are processes instead of servers within the test. They compile only together with the rest of that package.

package integration

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/testutil"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.etcd.io/etcd/tests/v3/framework/testutils"
)

const (
	RequestWaitTimeout = 5 * time.Second
	RequestTimeout     = 20 * time.Second
)

// ElectionTicks is etcd's election timeout in heartbeats.
var ElectionTicks = 10

var (
	TestTLSInfo          = tlsInfo("fixtures", "server")
	TestTLSInfoIP        = tlsInfo("fixtures", "server-ip")
	TestTLSInfoExpired   = tlsInfo("integration/fixtures-expired", "server")
	TestTLSInfoExpiredIP = tlsInfo("integration/fixtures-expired", "server-ip")
)

func tlsInfo(folder, name string) transport.TLSInfo {
	path := testutils.MustAbsPath("../"+folder) + "/"
	return transport.TLSInfo{
		KeyFile: path + name + ".key.insecure", CertFile: path + name + ".crt", TrustedCAFile: path + "ca.crt", ClientCertAuth: true,
	}
}

// ClusterConfig has the settings of a cluster.
type ClusterConfig struct {
	Size                        int
	ClientTLS                   *transport.TLSInfo
	QuotaBackendBytes           int64
	MaxTxnOps                   uint
	MaxRequestBytes             uint
	GRPCKeepAliveMinTime        time.Duration
	WatchProgressNotifyInterval time.Duration
	ClientMaxCallSendMsgSize    int
	ClientMaxCallRecvMsgSize    int
	UseBridge                   bool

	// These have no effect.
	GRPCAdditionalServerOptions               []grpc.ServerOption
	PeerTLS                                   *transport.TLSInfo
	AuthToken                                 string
	SnapshotCount, SnapshotCatchUpEntries     uint64
	MaxLearners                               int
	DisableStrictReconfigCheck, UseIP, UseTCP bool
	EnableLeaseCheckpoint                     bool
	LeaseCheckpointPersist                    bool
	LeaseCheckpointInterval                   time.Duration
}

// Cluster is a group of running members.
type Cluster struct {
	Cfg     *ClusterConfig
	Members []*Member

	folder    string
	mutex     sync.Mutex
	lockedLog *os.File
}

// NewCluster starts a cluster, and waits until all members are ready.
func NewCluster(t testutil.TB, cfg *ClusterConfig) *Cluster {
	folder, err := os.MkdirTemp("", "cluster")
	require.NoError(t, err)
	c := &Cluster{Cfg: cfg, folder: folder}
	var peers []string
	for i := range cfg.Size {
		m := newMember(c, fmt.Sprintf("m%d", i))
		c.Members = append(c.Members, m)
		peers = append(peers, m.Name+"="+m.peerURL)
	}
	for _, m := range c.Members {
		m.flags = append(m.flags, "--initial-cluster="+strings.Join(peers, ","))
		require.NoError(t, m.start())
	}
	for _, m := range c.Members {
		m.WaitOK(t)
		m.Client, err = NewClientV3(m)
		require.NoError(t, err)
	}
	return c
}

// Terminate closes the clients, and ends all members.
func (c *Cluster) Terminate(t testutil.TB) {
	for _, m := range c.Members {
		if m.Client != nil {
			m.Client.Close()
		}
	}
	for _, m := range c.Members {
		m.end(t, m.process.Kill)
	}
	c.lockedLog.Close()
	os.RemoveAll(c.folder)
}

// WaitLeader returns the index of the member that leads.
func (c *Cluster) WaitLeader(t testutil.TB) int {
	return c.WaitMembersForLeader(t, c.Members)
}

// WaitMembersForLeader returns the index in `members` of the member that leads.
func (c *Cluster) WaitMembersForLeader(t testutil.TB, members []*Member) int {
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		for i, m := range members {
			if m.isRunning() && m.leads() {
				return i
			}
		}
	}
	t.Fatal("no member leads")
	return -1
}

func (c *Cluster) Client(i int) *clientv3.Client { return c.Members[i].Client }
func (c *Cluster) RandClient() *clientv3.Client  { return c.Client(rand.Intn(len(c.Members))) }

// TakeClient leaves it to the test to close a member's client.
func (c *Cluster) TakeClient(i int) { c.Members[i].Client = nil }

func (c *Cluster) NewClientV3(i int) (*clientv3.Client, error) { return NewClientV3(c.Members[i]) }

func (c *Cluster) Endpoints() (urls []string) {
	for _, m := range c.Members {
		urls = append(urls, m.GRPCURL)
	}
	return urls
}

// ClusterClient returns a client of all members.
func (c *Cluster) ClusterClient(t testutil.TB) (*clientv3.Client, error) {
	client, err := c.Members[0].connect(c.Endpoints()...)
	if err == nil {
		t.Cleanup(func() { client.Close() })
	}
	return client, err
}

// MakeSingleNodeClients returns a function that connects to the first member, and appends the client to `clients`.
func MakeSingleNodeClients(t testutil.TB, c *Cluster, clients *[]*clientv3.Client) func() *clientv3.Client {
	return clientsOf(t, c.Members[:1], clients)
}

// MakeMultiNodeClients is like MakeSingleNodeClients, with a random member for each client.
func MakeMultiNodeClients(t testutil.TB, c *Cluster, clients *[]*clientv3.Client) func() *clientv3.Client {
	return clientsOf(t, c.Members, clients)
}

func clientsOf(t testutil.TB, members []*Member, clients *[]*clientv3.Client) func() *clientv3.Client {
	var mutex sync.Mutex
	return func() *clientv3.Client {
		client, err := NewClientV3(members[rand.Intn(len(members))])
		require.NoError(t, err)
		mutex.Lock()
		defer mutex.Unlock()
		*clients = append(*clients, client)
		return client
	}
}

func CloseClients(t testutil.TB, clients []*clientv3.Client) {
	for _, client := range clients {
		require.NoError(t, client.Close())
	}
}

// WaitClientV3 waits until a read succeeds.
func WaitClientV3(t testutil.TB, kv clientv3.KV) {
	require.Eventually(t, func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, err := kv.Get(ctx, "/")
		return err == nil
	}, time.Minute, 20*time.Millisecond)
}

// GRPCAPI has the generated clients of one connection. The order of the fields is that of ToGRPC.
type GRPCAPI struct {
	Cluster     pb.ClusterClient
	KV          pb.KVClient
	Lease       pb.LeaseClient
	Watch       pb.WatchClient
	Maintenance pb.MaintenanceClient
	Auth        pb.AuthClient
	Lock        v3lockpb.LockClient
	Election    v3electionpb.ElectionClient
}
