// Cilium's cluster mesh sets up its users on an empty etcd, and enables authentication. This test runs that code, and
// then logs in as each user. It compiles only with cilium.mod.
package clustermesh

import (
	"log/slog"
	"testing"

	etcdinit "github.com/cilium/cilium/pkg/kvstore/etcdinit"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	. "sharedlog.dev/etcd-judges/login"
)

func TestEachUserHasItsRights(t *testing.T) {
	ctx, denied := t.Context(), rpctypes.ErrPermissionDenied
	stranger := As(t, "stranger")
	require.NoError(t, etcdinit.ClusterMeshEtcdInit(ctx, slog.Default(), stranger, "east"))

	admin, local, remote := As(t, "admin-east"), As(t, "local-east"), As(t, "remote")
	readers := map[string]map[*clientv3.Client]bool{
		"cilium/.heartbeat":           {local: true, remote: true},
		"cilium/cache/nodes/v1/west":  {local: true},
		"cilium/state/nodes/v1/east":  {remote: true},
		"cilium/cluster-config/east":  {local: true, remote: true},
		"cilium/cluster-config/east2": {local: true},
		"cilium/synced/east/nodes":    {local: true, remote: true},
		"cilium/synced/west/nodes":    {local: true},
		"other":                       {},
	}
	for key, mayRead := range readers {
		require.NoError(t, ErrorOf(admin.Put(ctx, key, "value")), key)
		for _, client := range []*clientv3.Client{local, remote, stranger} {
			require.ErrorIs(t, ErrorOf(client.Put(ctx, key, "other")), denied, key)
			if found, err := client.Get(ctx, key); mayRead[client] {
				require.NoError(t, err, key)
				require.Equal(t, "value", string(found.Kvs[0].Value))
			} else {
				require.ErrorIs(t, err, denied, key)
			}
		}
	}

	response := <-remote.Watch(ctx, "cilium/state/", clientv3.WithPrefix(), clientv3.WithRev(1))
	require.NoError(t, response.Err())
	require.Equal(t, "cilium/state/nodes/v1/east", string(response.Events[0].Kv.Key))

	// The mesh's own server adds a user for each remote cluster, and takes its role away again.
	require.NoError(t, ErrorOf(admin.UserAddWithOptions(ctx, "stranger", "", &clientv3.UserAddOptions{NoPassword: true})))
	require.NoError(t, ErrorOf(admin.UserGrantRole(ctx, "stranger", "remote")))
	require.NoError(t, ErrorOf(stranger.Get(ctx, "cilium/.heartbeat")))
	require.NoError(t, ErrorOf(admin.UserRevokeRole(ctx, "stranger", "remote")))
	require.ErrorIs(t, ErrorOf(stranger.Get(ctx, "cilium/.heartbeat")), denied)
	require.ErrorIs(t, ErrorOf(remote.UserList(ctx)), denied)
}
