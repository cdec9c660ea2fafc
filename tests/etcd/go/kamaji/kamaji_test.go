// Kamaji gives each hosted control plane a user, a role and a prefix on a shared etcd. This test sends the same calls in
// the same order. It needs certificates for root, which must be an admin, and for the users blue and green.
package kamaji

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	. "sharedlog.dev/etcd-judges/login"
)

// A tenant has a user, a role and a prefix with its name.
type tenant struct {
	name, prefix string
	admin, own   *clientv3.Client
}

func newTenant(t *testing.T, admin *clientv3.Client, name string) tenant {
	return tenant{name, "/" + name + "/", admin, As(t, name)}
}

func (n tenant) create(t *testing.T) {
	ctx, admin := t.Context(), n.admin
	require.ErrorIs(t, ErrorOf(admin.UserGet(ctx, n.name)), rpctypes.ErrUserNotFound)
	// Kamaji sends a password although the user is to have none.
	require.NoError(t, ErrorOf(admin.UserAddWithOptions(ctx, n.name, "unused", &clientv3.UserAddOptions{NoPassword: true})))
	require.ErrorIs(t, ErrorOf(admin.RoleGet(ctx, n.name)), rpctypes.ErrRoleNotFound)
	require.NoError(t, ErrorOf(admin.RoleAdd(ctx, n.name)))
	end, both := clientv3.GetPrefixRangeEnd(n.prefix), clientv3.PermissionType(clientv3.PermReadWrite)
	require.NoError(t, ErrorOf(admin.RoleGrantPermission(ctx, n.name, n.prefix, end, both)))
	require.NoError(t, ErrorOf(admin.UserGrantRole(ctx, n.name, n.name)))
	n.requireGranted(t)
}

// requireGranted sends the calls with which each later reconciliation begins.
func (n tenant) requireGranted(t *testing.T) {
	require.NoError(t, ErrorOf(n.admin.RoleGet(t.Context(), n.name)))
	user, err := n.admin.UserGet(t.Context(), n.name)
	require.NoError(t, err)
	require.Equal(t, []string{n.name}, user.Roles)
}

func (n tenant) remove(t *testing.T) {
	ctx, admin := t.Context(), n.admin
	n.requireGranted(t)
	require.NoError(t, ErrorOf(admin.RoleDelete(ctx, n.name)))
	require.NoError(t, ErrorOf(admin.Delete(ctx, n.prefix, clientv3.WithPrefix())))
	require.NoError(t, ErrorOf(admin.UserGet(ctx, n.name)))
	require.NoError(t, ErrorOf(admin.UserDelete(ctx, n.name)))
}

// use works on an empty prefix as an API server does, and leaves one key there.
func (n tenant) use(t *testing.T) {
	ctx, key := t.Context(), n.prefix+"events/one"
	listed, err := n.own.Get(ctx, n.prefix, clientv3.WithPrefix())
	require.NoError(t, err)
	require.Empty(t, listed.Kvs)
	events := n.own.Watch(ctx, n.prefix, clientv3.WithPrefix(), clientv3.WithRev(listed.Header.Revision+1))
	lease, err := n.own.Grant(ctx, 3600)
	require.NoError(t, err)
	isNew := clientv3.Compare(clientv3.ModRevision(key), "=", 0)
	created, err := n.own.Txn(ctx).If(isNew).Then(clientv3.OpPut(key, n.name, clientv3.WithLease(lease.ID))).Commit()
	require.NoError(t, err)
	require.True(t, created.Succeeded)
	response := <-events
	require.NoError(t, response.Err())
	require.Len(t, response.Events, 1)
	require.Equal(t, key, string(response.Events[0].Kv.Key))
}

func (n tenant) requireRefused(t *testing.T, prefix string) {
	ctx, denied := t.Context(), rpctypes.ErrPermissionDenied
	require.ErrorIs(t, ErrorOf(n.own.Get(ctx, prefix, clientv3.WithPrefix())), denied)
	require.ErrorIs(t, ErrorOf(n.own.Put(ctx, prefix+"key", "value")), denied)
	require.ErrorIs(t, ErrorOf(n.own.Delete(ctx, prefix, clientv3.WithPrefix())), denied)
	response := <-n.own.Watch(ctx, prefix, clientv3.WithPrefix())
	require.ErrorContains(t, response.Err(), denied.Error())
}

func TestTenantsAreCreatedSeparatedDeletedAndCreatedAgain(t *testing.T) {
	ctx, admin := t.Context(), As(t, "root")
	status, err := admin.AuthStatus(ctx)
	require.NoError(t, err)
	require.True(t, status.Enabled)
	blue, green := newTenant(t, admin, "blue"), newTenant(t, admin, "green")
	blue.requireRefused(t, blue.prefix)

	for _, each := range []tenant{blue, green} {
		each.create(t)
		each.use(t)
	}
	for _, prefix := range []string{green.prefix, "/blue", "/"} {
		blue.requireRefused(t, prefix)
	}
	require.ErrorIs(t, ErrorOf(blue.own.UserGrantRole(ctx, blue.name, green.name)), rpctypes.ErrPermissionDenied)
	require.Error(t, ErrorOf(admin.Authenticate(ctx, blue.name, "unused")))

	blue.remove(t)
	blue.requireRefused(t, blue.prefix)
	kept, err := green.own.Get(ctx, green.prefix, clientv3.WithPrefix())
	require.NoError(t, err)
	require.Len(t, kept.Kvs, 1)

	blue.create(t)
	blue.use(t)
}
