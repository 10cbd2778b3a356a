package zkcompat_test

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func commitFrom(origin pb.OffsetOrigin) *pb.Command {
	return &pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g", Generation: -1, From: origin,
		Items: []*pb.OffsetItem{{Topic: "t", Offset: 42, LeaderEpoch: -1, RetentionMs: -1}}}}}
}

// newKafkaGroup returns a client of a cluster in which group g has committed to Kafka.
func newKafkaGroup(t *testing.T) (*fakeLog, *rawClient) {
	f := newFakeLog(t, 1).raise(t, state.MaxLevel)
	f.apply(commitFrom(pb.OffsetOrigin_ORIGIN_KAFKA))
	_, addr := serve(t, f.backend(t), nil)
	return f, session(t, addr)
}

func (c *rawClient) childrenOf(path string) []string {
	c.t.Helper()
	c.must(jute.OpSync, &jute.Path{Path: path})
	d := jute.NewDecoder(c.must(jute.OpGetChildren, &jute.PathWatch{Path: path}).body)
	return slices.Sorted(slices.Values(d.Strings()))
}

func (c *rawClient) wantChildrenOf(path string, want ...string) {
	c.t.Helper()
	if got := c.childrenOf(path); !slices.Equal(got, want) {
		c.t.Errorf("%s has the children %v, want %v", path, got, want)
	}
}

// deleteTree lists the whole tree first, and stops at any error, as ZooKeeper's deleteall does.
func (c *rawClient) deleteTree(root string) jute.Code {
	paths := []string{root}
	for i := 0; i < len(paths); i++ {
		for _, name := range c.childrenOf(paths[i]) {
			paths = append(paths, paths[i]+"/"+name)
		}
	}
	for _, path := range slices.Backward(paths) {
		if m, _ := c.call(jute.OpDelete, &jute.PathVersion{Path: path, Version: -1}); m.Err != jute.OK {
			return m.Err
		}
	}
	return jute.OK
}

func TestKafkaGroupHasEmptyIDsAndOwners(t *testing.T) {
	f, c := newKafkaGroup(t)
	c.wantChildrenOf("/consumers/g", "ids", "offsets", "owners")
	c.wantChildrenOf("/consumers/g/ids")
	c.wantChildrenOf("/consumers/g/owners")
	c.wantMulti(nil, checks("/consumers/g/ids", 0))
	c.wantMulti([]jute.Code{jute.BadVersion}, checks("/consumers/g/ids", 1))

	f.apply(&pb.Command{Body: &pb.Command_DeleteOffsets{DeleteOffsets: &pb.DeleteOffsets{Group: "g"}}})
	c.wantChildrenOf("/consumers/g/offsets")
	c.wantChildrenOf("/consumers/g", "ids", "offsets", "owners")
}

// With ZooKeeper, the client would have created the directory with the same ACL.
func TestImpliedDirectoryGetsTheACLOfItsFirstChild(t *testing.T) {
	for perms, want := range map[int32]jute.Code{jute.PermAll: jute.NoAuth, 1: jute.OK} { // the latter would lock its creator out
		f, owner := newKafkaGroup(t)
		owner.addDigest("app:secret")
		first := createReq("/consumers/g/ids/a", nil, 0)
		first.ACL = []jute.ACL{{Perms: perms, Scheme: "auth"}}
		owner.must(jute.OpCreate, first)
		_, addr := serve(t, f.backend(t), nil)
		session(t, addr).want(want, jute.OpCreate, createReq("/consumers/g/ids/b", nil, 0))
	}
}

func TestGroupsThatZooKeeperWouldHaveGetNoExtraZnodes(t *testing.T) {
	f := newFakeLog(t, 1).raise(t, state.MaxLevel)
	_, addr := serve(t, f.backend(t), nil)
	c := session(t, addr)
	c.create("/consumers/job", "", 0)
	c.wantChildrenOf("/consumers/job")
	c.create("/consumers/job/offsets", "", 0)
	c.wantChildrenOf("/consumers/job", "offsets")

	f.apply(commitFrom(pb.OffsetOrigin_ORIGIN_ZNODE))
	c.wantChildrenOf("/consumers/g", "offsets")
	f.apply(commitFrom(pb.OffsetOrigin_ORIGIN_KAFKA))
	c.wantChildrenOf("/consumers/g", "ids", "offsets", "owners")
	f.apply(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: state.GroupConfigs, Name: "g", ZnodeVersion: -1,
		Entries: []*pb.ConfigEntry{{Name: "legacy.sides", Value: "separate"}}}}})
	c.wantChildrenOf("/consumers/g", "offsets")
}

// Some libraries create only the parents that exists does not find, and others create all.
func TestWritesTreatImpliedDirectoriesAsExisting(t *testing.T) {
	const ids, owners = "/consumers/g/ids", "/consumers/g/owners"
	for name, join := range map[string]func(*rawClient){
		"without the parent": func(c *rawClient) { c.create(ids+"/a", "", jute.FlagEphemeral) },
		"with the parent": func(c *rawClient) {
			c.create(ids, "", 0)
			c.create(ids+"/a", "", jute.FlagEphemeral)
		},
		"after a setData": func(c *rawClient) {
			c.must(jute.OpSetData, &jute.SetDataRequest{Path: ids, Data: []byte("x")})
			c.create(ids+"/a", "", jute.FlagEphemeral)
		},
		"in a multi": func(c *rawClient) {
			c.wantMulti(nil, creates(owners+"/t", "", 0), creates(ids+"/a", "", jute.FlagEphemeral))
		},
		"in a multi with the parent": func(c *rawClient) {
			c.wantMulti(nil, creates(ids, "", 0), creates(ids+"/a", "", jute.FlagEphemeral))
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, c := newKafkaGroup(t)
			join(c)
			c.wantChildrenOf(ids, "a")
			c.wantChildrenOf("/consumers/g", "ids", "offsets", "owners")
		})
	}
}

func TestPipelinedWritesStoreImpliedDirectories(t *testing.T) {
	s := newBurstServer(t, state.MaxLevel, nil)
	if _, err := s.Propose(t.Context(), commitFrom(pb.OffsetOrigin_ORIGIN_KAFKA)); err != nil {
		t.Fatal(err)
	}
	create := func(path string) rawRequest { return rawRequest{jute.OpCreate, createReq(path, nil, 0)} }
	for _, m := range s.burst(t, create("/consumers/g/owners/t"), create("/consumers/g/owners/u")) {
		if m.Err != jute.OK {
			t.Error(m)
		}
	}
}

// Old tools take an empty ids for a stopped group, and delete its tree.
func TestRecursiveDeleteOfAKafkaGroupKeepsItsOffsets(t *testing.T) {
	for running, want := range map[bool]jute.Code{true: jute.NotEmpty, false: jute.OK} {
		f, c := newKafkaGroup(t)
		if running {
			head, _ := f.view().Group("g")
			f.apply(&pb.Command{Body: &pb.Command_PutGroup{PutGroup: &pb.PutGroup{
				Group: "g", GroupVersion: head.Version, ProtocolType: "consumer", Generation: 1, State: pb.GroupState_GROUP_STABLE,
				Members: []*pb.GroupMember{{Id: "m", Protocols: []*pb.GroupProtocol{{Name: "range"}}}}}}})
		}
		code := c.deleteTree("/consumers/g")
		isListed := len(c.childrenOf("/consumers")) > 0
		_, hasOffset := f.view().Offset("g", "t", 0)
		if code != want || isListed != running || !hasOffset {
			t.Errorf("running %t: %v, listed %t, has its offset %t", running, code, isListed, hasOffset)
		}
	}
}

func TestWatchesOnImpliedDirectoriesFire(t *testing.T) {
	const ids = "/consumers/g/ids"
	f := newFakeLog(t, 1).raise(t, state.MaxLevel)
	_, addr := serve(t, f.backend(t), nil)
	c := session(t, addr)
	wantEvent := func(want jute.EventType) {
		t.Helper()
		_, events := c.call(jute.OpSync, &jute.Path{Path: "/"})
		if !slices.Equal(events, []jute.Event{{Type: want, Path: ids}}) {
			t.Errorf("got the events %v, want %v", events, want)
		}
	}
	c.call(jute.OpExists, &jute.PathWatch{Path: ids, Watch: true})
	f.apply(commitFrom(pb.OffsetOrigin_ORIGIN_KAFKA))
	wantEvent(jute.NodeCreated)

	c.must(jute.OpGetChildren, &jute.PathWatch{Path: ids, Watch: true})
	f.apply(&pb.Command{Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: "g"}}})
	wantEvent(jute.NodeDeleted)

	f.apply(commitFrom(pb.OffsetOrigin_ORIGIN_KAFKA))
	c.wantChildrenOf(ids)
	c.must(jute.OpGetChildren, &jute.PathWatch{Path: ids, Watch: true})
	session(t, addr).create(ids+"/a", "", jute.FlagEphemeral)
	wantEvent(jute.NodeChildrenChanged)
}
