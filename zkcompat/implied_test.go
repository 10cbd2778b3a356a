package zkcompat_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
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

func (c *rawClient) wantImplied(want bool, group string) {
	c.t.Helper()
	c.must(jute.OpSync, &jute.Path{Path: group})
	for _, dir := range []string{group + "/ids", group + "/owners"} {
		if want {
			c.wantChildrenOf(dir)
		} else {
			c.want(jute.NoNode, jute.OpGetChildren, &jute.PathWatch{Path: dir})
		}
	}
}

func TestKafkaGroupHasEmptyIDsAndOwners(t *testing.T) {
	f, c := newKafkaGroup(t)
	c.wantImplied(true, "/consumers/g")
	f.apply(&pb.Command{Body: &pb.Command_DeleteOffsets{DeleteOffsets: &pb.DeleteOffsets{Group: "g"}}})
	c.wantChildrenOf("/consumers/g/offsets")
	c.wantImplied(true, "/consumers/g")
}

func TestImpliedDirectoriesAreAbsentExceptForListings(t *testing.T) {
	_, c := newKafkaGroup(t)
	for _, dir := range []string{"/consumers/g/ids", "/consumers/g/owners"} {
		c.want(jute.NoNode, jute.OpCreate, createReq(dir+"/a", nil, 0))
		c.want(jute.NoNode, jute.OpSetData, &jute.SetDataRequest{Path: dir, Version: -1})
		c.want(jute.NoNode, jute.OpSetACL, &jute.SetACLRequest{Path: dir, ACL: jute.OpenACL, Version: -1})
		c.wantMulti([]jute.Code{jute.NoNode}, creates(dir+"/a", "", 0))

		c.wantChildrenOf(dir)
		c.want(jute.NoNode, jute.OpExists, &jute.PathWatch{Path: dir})
		c.want(jute.NoNode, jute.OpGetData, &jute.PathWatch{Path: dir})
		c.want(jute.NoNode, jute.OpGetACL, &jute.Path{Path: dir})
		c.want(jute.NoNode, jute.OpDelete, &jute.PathVersion{Path: dir, Version: -1})
		c.wantMulti([]jute.Code{jute.NoNode}, checks(dir, -1))
	}
	c.wantChildrenOf("/consumers/g", "offsets")
}

func createWith(path string, acl []jute.ACL) *jute.CreateRequest {
	req := createReq(path, nil, 0)
	req.ACL = acl
	return req
}

// ensurePath creates the znodes that exists does not find, as kazoo and Curator do.
func (c *rawClient) ensurePath(path string, acl []jute.ACL) {
	if !c.exists(path) {
		c.ensurePath(ztree.Parent(path), acl)
		c.must(jute.OpCreate, createWith(path, acl))
	}
}

// createWithParents gives missing parents the znode's own ACL, as ZkClient does.
func (c *rawClient) createWithParents(path string, acl []jute.ACL) {
	if m, _ := c.call(jute.OpCreate, createWith(path, acl)); m.Err != jute.OK {
		c.createWithParents(ztree.Parent(path), acl)
		c.must(jute.OpCreate, createWith(path, acl))
	}
}

// The expected codes are those of ZooKeeper, in which the directories are absent.
func TestImpliedDirectoryGetsTheACLThatItsCreatorChooses(t *testing.T) {
	private := []jute.ACL{{Perms: jute.PermAll, Scheme: "auth"}}
	creators := map[string]struct {
		create func(c *rawClient, dir string)
		others jute.Code
	}{
		"open with a private child": {func(c *rawClient, dir string) {
			c.ensurePath(dir, jute.OpenACL)
			c.must(jute.OpCreate, createWith(dir+"/a", private))
		}, jute.OK},
		"private with an open child": {func(c *rawClient, dir string) {
			c.ensurePath(dir, private)
			c.must(jute.OpCreate, createWith(dir+"/a", jute.OpenACL))
		}, jute.NoAuth},
		"as the parent of a private child": {func(c *rawClient, dir string) { c.createWithParents(dir+"/a", private) }, jute.NoAuth},
		"as the parent of an open child":   {func(c *rawClient, dir string) { c.createWithParents(dir+"/a", jute.OpenACL) }, jute.OK},
		"by setACL": {func(c *rawClient, dir string) {
			c.ensurePath(dir, jute.OpenACL)
			c.must(jute.OpSetACL, &jute.SetACLRequest{Path: dir, ACL: private})
		}, jute.NoAuth},
		"in a multi": {func(c *rawClient, dir string) {
			c.wantMulti(nil, jute.Part{Op: jute.OpCreate, Record: createWith(dir, private)}, creates(dir+"/a", "", 0))
		}, jute.NoAuth},
	}
	for name, creator := range creators {
		for _, listsFirst := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, lists first: %t", name, listsFirst), func(t *testing.T) {
				f, c := newKafkaGroup(t)
				c.addDigest("app:secret")
				if listsFirst {
					c.wantImplied(true, "/consumers/g")
				}
				dirs := []string{"/consumers/g/ids", "/consumers/g/owners", "/consumers/g/owners/t"}
				for _, dir := range dirs {
					creator.create(c, dir)
				}
				_, addr := serve(t, f.backend(t), nil)
				other := session(t, addr)
				for _, dir := range dirs {
					other.want(creator.others, jute.OpCreate, createReq(dir+"/b", nil, 0))
				}
			})
		}
	}
}

// In ZooKeeper the listing fails, and the member then creates an open directory.
func TestPrivateMemberThatListedFirstLocksNobodyOut(t *testing.T) {
	f, c := newKafkaGroup(t)
	c.addDigest("app:secret")
	c.wantImplied(true, "/consumers/g")
	register := createWith("/consumers/g/ids/a", []jute.ACL{{Perms: jute.PermAll, Scheme: "auth"}})
	c.want(jute.NoNode, jute.OpCreate, register) // a library may now create a private parent
	c.must(jute.OpCreate, register)
	_, addr := serve(t, f.backend(t), nil)
	session(t, addr).must(jute.OpCreate, createReq("/consumers/g/ids/b", nil, 0))
}

func TestGroupsThatZooKeeperWouldHaveGetNoExtraZnodes(t *testing.T) {
	f := newFakeLog(t, 1).raise(t, state.MaxLevel)
	_, addr := serve(t, f.backend(t), nil)
	c := session(t, addr)
	c.create("/consumers/job", "", 0)
	c.wantImplied(false, "/consumers/job")
	c.create("/consumers/job/offsets", "", 0)
	c.wantImplied(false, "/consumers/job")

	f.apply(commitFrom(pb.OffsetOrigin_ORIGIN_ZNODE))
	c.wantImplied(false, "/consumers/g")
	f.apply(commitFrom(pb.OffsetOrigin_ORIGIN_KAFKA))
	c.wantImplied(true, "/consumers/g")
	f.apply(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: state.GroupConfigs, Name: "g", ZnodeVersion: -1,
		Entries: []*pb.ConfigEntry{{Name: "legacy.sides", Value: "separate"}}}}})
	c.wantImplied(false, "/consumers/g")
}

// Such a client would have created the directory if the listing had failed.
func TestClientThatListedAnImpliedDirectoryCanUseIt(t *testing.T) {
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
		"after a setACL": func(c *rawClient) {
			c.must(jute.OpSetACL, &jute.SetACLRequest{Path: ids, ACL: jute.OpenACL})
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
			c.wantImplied(true, "/consumers/g")
			join(c)
			c.wantChildrenOf(ids, "a")
		})
	}
}

func TestPipelinedWritesStoreImpliedDirectories(t *testing.T) {
	s := newBurstServer(t, state.MaxLevel, nil)
	if _, err := s.Propose(t.Context(), commitFrom(pb.OffsetOrigin_ORIGIN_KAFKA)); err != nil {
		t.Fatal(err)
	}
	create := func(path string) rawRequest { return rawRequest{jute.OpCreate, createReq(path, nil, 0)} }
	list := rawRequest{jute.OpGetChildren, &jute.PathWatch{Path: "/consumers/g/owners"}}
	for _, m := range s.burst(t, list, create("/consumers/g/owners/t"), create("/consumers/g/owners/u")) {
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
	wantEvents := func(types ...jute.EventType) {
		t.Helper()
		var want []jute.Event
		for _, typ := range types {
			want = append(want, jute.Event{Type: typ, Path: ids})
		}
		if _, events := c.call(jute.OpSync, &jute.Path{Path: "/"}); !slices.Equal(events, want) {
			t.Errorf("got the events %v, want %v", events, want)
		}
	}
	c.call(jute.OpExists, &jute.PathWatch{Path: ids, Watch: true})
	f.apply(commitFrom(pb.OffsetOrigin_ORIGIN_KAFKA))
	wantEvents()

	c.must(jute.OpGetChildren, &jute.PathWatch{Path: ids, Watch: true})
	f.apply(&pb.Command{Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: "g"}}})
	wantEvents(jute.NodeDeleted)

	f.apply(commitFrom(pb.OffsetOrigin_ORIGIN_KAFKA))
	c.wantChildrenOf(ids)
	c.must(jute.OpGetChildren, &jute.PathWatch{Path: ids, Watch: true})
	session(t, addr).createWithParents(ids+"/a", jute.OpenACL)
	wantEvents(jute.NodeCreated, jute.NodeChildrenChanged)
}

func TestRestoredWatchOnAnImpliedDirectoryFiresOnlyAfterAChange(t *testing.T) {
	const ids = "/consumers/g/ids"
	_, c := newKafkaGroup(t)
	c.createWithParents(ids+"/a", jute.OpenACL)
	withMember := c.must(jute.OpExists, &jute.PathWatch{Path: ids}).Zxid
	c.deleteTree(ids)
	implied := c.must(jute.OpGetChildren, &jute.PathWatch{Path: ids}).Zxid
	for zxid, want := range map[int64][]jute.Event{withMember: {{Type: jute.NodeChildrenChanged, Path: ids}}, implied: nil} {
		_, events := c.call(jute.OpSetWatches, &jute.SetWatches{RelativeZxid: zxid, Child: []string{ids}})
		if !slices.Equal(events, want) {
			t.Errorf("from zxid %d: got the events %v, want %v", zxid, events, want)
		}
	}
}
