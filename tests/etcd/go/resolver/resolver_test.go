// clientv3's resolver for gRPC gives up for ever if its watch is "compacted". This test runs its source of endpoints
// against the server at $ETCD_URL, whose history must be smaller than 2 MB.
package resolver

import (
	"context"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

func connect(t *testing.T, options ...grpc.DialOption) (*clientv3.Client, endpoints.Manager) {
	config := clientv3.Config{Endpoints: []string{os.Getenv("ETCD_URL")}, DialOptions: options, Logger: zap.NewNop()}
	client, err := clientv3.New(config)
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	manager, err := endpoints.NewManager(client, "services")
	require.NoError(t, err)
	return client, manager
}

func TestQuietWatchesResume(t *testing.T) {
	ctx := t.Context()
	connections := make(chan net.Conn, 100)
	client, watched := connect(t, grpc.WithContextDialer(func(_ context.Context, address string) (net.Conn, error) {
		connection, err := net.Dial("tcp", address)
		if err == nil {
			connections <- connection
		}
		return connection, err
	}))
	writer, registry := connect(t)
	require.NoError(t, registry.AddEndpoint(ctx, "services/a", endpoints.Endpoint{Addr: "a"}))
	updates, err := watched.NewWatchChannel(ctx)
	require.NoError(t, err)
	require.Len(t, <-updates, 1)
	// A watch without a revision resumes at its creation, so it gets the put of services/a.
	events := client.Watch(ctx, "services/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	require.True(t, (<-events).Created)

	for range 30 {
		_, err := writer.Put(ctx, "other", strings.Repeat("x", 100_000))
		require.NoError(t, err)
	}
	require.NoError(t, (<-connections).Close())
	require.NoError(t, registry.AddEndpoint(ctx, "services/b", endpoints.Endpoint{Addr: "b"}))

	added := <-updates
	require.Len(t, added, 1)
	require.Equal(t, "services/b", added[0].Key)
	var keys []string
	for len(keys) < 2 {
		response, isOpen := <-events
		require.True(t, isOpen)
		require.NoError(t, response.Err())
		for _, event := range response.Events {
			keys = append(keys, string(event.Kv.Key))
		}
	}
	require.Equal(t, []string{"services/a", "services/b"}, keys)
}
