package integration

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/testutil"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Tests stop the majority of the members to see a cluster without a leader. Replicas need no majority, but they need
// their log. So the cluster holds the lock of the log file while the majority is stopped, which blocks all appends.

func init() {
	// The tests expect etcd with a short election timeout.
	os.Setenv("SLKV_REPLICA_LEASE_SECONDS", "1")
}

// followQuorum locks or unlocks the log. It returns the members that have just lost their quorum.
func (c *Cluster) followQuorum(t testutil.TB) (running []*Member) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for _, m := range c.Members {
		if m.isRunning() {
			running = append(running, m)
		}
	}
	if 2*len(running) > len(c.Members) {
		c.lockedLog.Close()
		c.lockedLog = nil
		return nil
	}
	logs, _ := filepath.Glob(filepath.Join(c.folder, "*.log")) // etcd has none
	if len(logs) == 0 || c.lockedLog != nil {
		return nil
	}
	var err error
	c.lockedLog, err = os.Open(logs[0])
	require.NoError(t, err)
	require.NoError(t, syscall.Flock(int(c.lockedLog.Fd()), syscall.LOCK_EX))
	return running
}

// waitNoLeader waits until the member refuses calls that require a leader. Tests allow only etcd's time for that.
func (m *Member) waitNoLeader(t testutil.TB) {
	client, err := NewClientV3(m)
	require.NoError(t, err)
	defer client.Close()
	require.Eventually(t, func() bool {
		ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(context.Background()), time.Second)
		defer cancel()
		_, err := client.Put(ctx, "", "") // invalid, so it never changes the store
		return errors.Is(err, rpctypes.ErrNoLeader)
	}, time.Minute, 50*time.Millisecond)
}
