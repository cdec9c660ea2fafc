package integration

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/testutil"
	"go.etcd.io/etcd/client/pkg/v3/types"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The tests that call these functions are in left_out.toml. They only have to compile.

const DefaultTokenJWT = ""

const leftOut = "this needs a server within the test"

func (*Cluster) AddAndLaunchLearnerMember(testutil.TB)    { panic(leftOut) }
func (*Cluster) GetLearnerMembers() ([]*pb.Member, error) { panic(leftOut) }
func (*Cluster) MustNewMember(testutil.TB) *Member        { panic(leftOut) }
func (*Cluster) InitializeMemberWithResponse(testutil.TB, *Member, *clientv3.MemberAddResponse) {
	panic(leftOut)
}
func (*Member) ID() types.ID                             { panic(leftOut) }
func (*Member) InjectPartition(testutil.TB, ...*Member)  { panic(leftOut) }
func (*Member) RecoverPartition(testutil.TB, ...*Member) { panic(leftOut) }
func (*Member) Pause()                                   { panic(leftOut) }
func (*Member) Resume()                                  { panic(leftOut) }
func (*Member) Launch() error                            { panic(leftOut) }
