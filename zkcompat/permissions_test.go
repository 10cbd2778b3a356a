package zkcompat_test

import (
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

var secured = nodeOptions{server: withAuthorizer}

// claimant returns an anonymous client that is authorized to create ownerPath.
func (n *virtualNode) claimant() *rawClient {
	n.put("/consumers/g/owners/t", "")
	n.allow(group(acl.Read))
	n.allow(topic(acl.Read))
	return n.session()
}

func TestResumedSessionHasTheHandshakeTimeoutToAuthenticate(t *testing.T) {
	for name, authenticates := range map[string]bool{"authenticates": true, "stays silent": false} {
		inVirtualTime(t, name, secured, func(t *testing.T, n *virtualNode) {
			n.put("/consumers/g/owners/t", "")
			first := n.session()
			first.authenticate("root", "r")
			first.create(ownerPath, "m-0", jute.FlagEphemeral)
			second := n.connect(first.resumption())
			second.addDigest("any:name") // it is no request yet
			second.wantSilence(9 * time.Second)
			if authenticates {
				second.authenticate("root", "r")
			}
			time.Sleep(3 * time.Second)
			n.wantZnode(ownerPath, authenticates)
		})
	}
}

func TestRevocationIsRetriedUntilTheSessionIsClosed(t *testing.T) {
	onVirtualNode(t, secured, func(t *testing.T, n *virtualNode) {
		n.claimant().create(ownerPath, "m-0", jute.FlagEphemeral)
		n.interceptProposals(always(nil, errUnknown))
		n.allow(topic(acl.Describe))
		time.Sleep(3 * time.Second)
		n.wantLog("failed to close the session", true)
		n.interceptProposals(nil)
		time.Sleep(time.Second)
		settle()
		n.wantZnode(ownerPath, false)
	})
}

func TestRevocationIsLogged(t *testing.T) {
	onVirtualNode(t, secured, func(_ *testing.T, n *virtualNode) {
		n.claimant().create(ownerPath, "m-0", jute.FlagEphemeral)
		n.allow(topic(acl.Describe))
		time.Sleep(time.Second)
		n.wantLog("closed the session of a client that is no longer authorized", true)
	})
}

func TestDeniedExistsSetsNoWatch(t *testing.T) {
	onVirtualNode(t, secured, func(_ *testing.T, n *virtualNode) {
		n.session().want(jute.NoAuth, jute.OpExists, watch("/consumers/g"))
		n.wantWord("mntr", "zk_watch_count\t0\n")
	})
}

func TestRevocationLeavesAMovedSessionToItsNewConnection(t *testing.T) {
	onVirtualNode(t, secured, func(t *testing.T, n *virtualNode) {
		n.claimant().create(ownerPath, "m-0", jute.FlagEphemeral)
		var attempts atomic.Int32
		n.interceptProposals(failingAt(1, &attempts, withCode(statepb.Code_SESSION_MOVED)))
		n.allow(topic(acl.Describe))
		time.Sleep(5 * time.Second)
		n.wantLog("the session of a client", false)
		if attempts.Load() != 1 {
			t.Errorf("%d attempts to close the session", attempts.Load())
		}
	})
}

func TestAuthorizedClaimMayWaitIndefinitely(t *testing.T) {
	onVirtualNode(t, secured, func(t *testing.T, n *virtualNode) {
		c := n.claimant()
		release := make(chan struct{})
		n.interceptCoordinator(until(release))
		c.send(jute.OpCreate, createReq(ownerPath, nil, jute.FlagEphemeral))
		c.wantSilence(5 * time.Second)
		close(release)
		if m := c.next(); m.Err != jute.OK {
			t.Error(m)
		}
	})
}

// In ZooKeeper, a change of a parent's ACL ends no session.
func TestZnodeACLsRevokeNoSession(t *testing.T) {
	onVirtualNode(t, secured, func(t *testing.T, n *virtualNode) {
		c := n.session()
		c.create("/locks", "", 0)
		c.create("/locks/held", "", jute.FlagEphemeral)
		release := make(chan struct{})
		n.interceptProposals(until(release))
		c.send(jute.OpCreate, createReq("/locks/wanted", nil, jute.FlagEphemeral))
		settle()
		n.interceptProposals(nil)
		restriction := &statepb.SetAcl{Path: "/locks", Version: -1, Acl: []*statepb.Acl{{Perms: jute.PermAll, Scheme: "sasl", Id: "ann"}}}
		n.apply(&statepb.Command{Body: &statepb.Command_SetAcl{SetAcl: restriction}})
		c.wantSilence(3 * time.Second)
		close(release)
		if m := c.next(); m.Err != jute.NoAuth {
			t.Error(m)
		}
		n.wantZnode("/locks/held", true)
	})
}

func TestPipelinedWriteObeysTheKafkaACLChangeBeforeIt(t *testing.T) {
	onVirtualNode(t, secured, func(t *testing.T, n *virtualNode) {
		n.allow(onCluster(acl.Alter))
		n.allow(group(acl.Read))
		c := n.session()
		revocation := setRequest(acl.Pattern{Type: acl.Group, Name: "g"}.Path(), string(acl.Encode(nil)), -1)
		n.sendTogether(c, nil, revocation, createRequest("/consumers/g", "", 0))
		c.wantCodes(jute.OK, jute.NoAuth)
	})
}

func TestPipelinedClaimGoesThroughTheCoordinator(t *testing.T) {
	for name, request := range map[string]rawRequest{
		"claim":        createRequest(ownerPath, "m-0", jute.FlagEphemeral),
		"registration": createRequest(memberList+"/m", string(jvmRegistration("t")), jute.FlagEphemeral),
	} {
		inVirtualTime(t, name, nodeOptions{}, func(t *testing.T, n *virtualNode) {
			c := n.session()
			n.f.group(t, c)
			n.interceptCoordinator(withCode(statepb.Code_NODE_EXISTS))
			n.sendTogether(c, nil, createRequest("/a", "", 0), request)
			c.wantCodes(jute.OK, jute.NodeExists)
		})
	}
}

// The code for an invalid name depends on whether the parent exists.
func TestInvalidNameRevealsNoHiddenParent(t *testing.T) {
	onVirtualNode(t, secured, func(t *testing.T, n *virtualNode) {
		n.put("/consumers/g", "")
		c := n.session()
		for _, path := range []string{"/consumers/g/.", "/consumers/none/."} {
			c.want(jute.NoAuth, jute.OpCreate, createReq(path, nil, 0))
		}
	})
}

func TestSnapshotFiresNoWatchOnAZnodeThatHasBecomeUnreadable(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.session()
		for _, path := range []string{"/open", "/restricted"} {
			c.create(path, "", 0)
			c.must(jute.OpGetData, &jute.PathWatch{Path: path, Watch: true})
		}
		restriction := &statepb.SetAcl{Path: "/restricted", Version: -1, Acl: []*statepb.Acl{{Perms: jute.PermAll, Scheme: "sasl", Id: "ann"}}}
		n.bySnapshot(func() {
			n.apply(&statepb.Command{Body: &statepb.Command_SetAcl{SetAcl: restriction}})
			n.put("/open", "new")
			n.put("/restricted", "new")
		})
		c.wantEvents(jute.Event{Type: jute.NodeDataChanged, Path: "/open"})
	})
}

// bySnapshot lets the node learn of the changes that f makes only from a snapshot.
func (n *virtualNode) bySnapshot(f func()) {
	n.f.mu.Lock()
	nodes := n.f.nodes
	n.f.nodes = nil
	n.f.mu.Unlock()
	f()
	n.f.mu.Lock()
	defer n.f.mu.Unlock()
	n.f.nodes = nodes
	n.b.Reset(n.f.s.View())
}

// addressedListener gives all clients the same remote address.
type addressedListener struct {
	net.Listener
	remote net.Addr
}

type addressedConn struct {
	net.Conn
	remote net.Addr
}

func (l addressedListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return addressedConn{nc, l.remote}, nil
}

func (c addressedConn) RemoteAddr() net.Addr { return c.remote }

func TestIPSchemeWithUnusualClientAddresses(t *testing.T) {
	for remote, want := range map[string]jute.Code{"[::ffff:192.0.2.1]:1": jute.OK, "socket": jute.NoAuth} {
		from := func(l net.Listener) net.Listener { return addressedListener{l, &net.UnixAddr{Name: remote}} }
		inVirtualTime(t, remote, nodeOptions{listener: from}, func(t *testing.T, n *virtualNode) {
			c := n.session()
			for path, entry := range map[string]string{"/address": "192.0.2.1", "/block": "192.0.2.0/24"} {
				c.must(jute.OpCreate, createFor(path, "ip", entry))
				c.want(want, jute.OpGetData, pathWatch(path))
			}
		})
	}
}

func TestWhoAmIOmitsPasswordDigests(t *testing.T) {
	onVirtualNode(t, nodeOptions{server: withUsers}, func(t *testing.T, n *virtualNode) {
		c := n.session()
		c.addDigest("ann:password")
		c.authenticate("alice", "a")
		d := jute.NewDecoder(c.must(jute.OpWhoAmI, nil).body)
		var got []string
		for range 2 * d.Int() {
			got = append(got, d.String())
		}
		if strings.Join(got, " ") != "ip 127.0.0.1 digest ann sasl alice" {
			t.Error(got)
		}
	})
}

func TestOnlyTheDigestSchemeMakesASuperUser(t *testing.T) {
	sameName := func(c *zkcompat.Config) {
		withUsers(c)
		c.SuperDigest = "alice"
	}
	onVirtualNode(t, nodeOptions{server: sameName}, func(_ *testing.T, n *virtualNode) {
		c := n.session()
		c.must(jute.OpCreate, createFor("/n", "sasl", "bob"))
		c.authenticate("alice", "a")
		c.want(jute.NoAuth, jute.OpGetData, pathWatch("/n"))
	})
}

// Old clients create every parent directory, and expect NODEEXISTS.
func TestDeniedCreateRevealsOnlyAZnodeThatTheClientMaySee(t *testing.T) {
	onVirtualNode(t, secured, func(_ *testing.T, n *virtualNode) {
		n.put("/consumers/g", "")
		n.put("/consumers/hidden", "")
		n.allow(group(acl.Describe))
		c := n.session()
		for path, want := range map[string]jute.Code{"/consumers/g": jute.NodeExists, "/consumers/g/ids": jute.NoAuth, "/consumers/hidden": jute.NoAuth} {
			c.want(want, jute.OpCreate, createReq(path, nil, 0))
		}
	})
}

func TestPermissionRevokedDuringAPipelineEndsItsSession(t *testing.T) {
	onVirtualNode(t, secured, func(_ *testing.T, n *virtualNode) {
		c := n.claimant()
		n.put(memberList, "")
		release := make(chan struct{})
		withoutData := rawRequest{jute.OpCreate, createReq(memberList+"/m", nil, jute.FlagEphemeral)} // so it is pipelined
		n.sendTogether(c, until(release), withoutData, createRequest("/a", "", 0))
		settle()
		n.allow(group(acl.Describe))
		time.Sleep(2 * time.Second)
		close(release)
		c.wantCodes(jute.OK, jute.OK)
		time.Sleep(2 * time.Second)
		n.wantZnode(memberList+"/m", false)
	})
}

func TestUnauthorizedClientNeverReachesTheCoordinator(t *testing.T) {
	onVirtualNode(t, secured, func(_ *testing.T, n *virtualNode) {
		n.put("/consumers/g/owners/t", "")
		n.interceptCoordinator(until(nil))
		n.session().wantMulti([]jute.Code{jute.NoAuth}, creates(ownerPath, "m-0", jute.FlagEphemeral))
	})
	onVirtualNode(t, secured, func(_ *testing.T, n *virtualNode) {
		n.allow(group(acl.All))
		n.allow(topic(acl.All))
		c := n.successor()
		n.put(acl.Pattern{Type: acl.Topic, Name: "t"}.Path(), string(acl.Encode(nil)))
		n.interceptCoordinator(until(nil))
		c.want(jute.NoAuth, jute.OpGetData, pathWatch(offsetPath))
	})
}

func TestHiddenTopicIsAbsentOnlyAsAPartitionMap(t *testing.T) {
	const path = "/brokers/topics/t"
	onVirtualNode(t, secured, func(_ *testing.T, n *virtualNode) {
		n.allow(group(acl.Read))
		n.put(memberList, "")
		c := n.session()
		c.create(memberList+"/m", string(jvmRegistration("t")), jute.FlagEphemeral)
		c.want(jute.NoNode, jute.OpGetData, pathWatch("/none"))
		c.want(jute.OK, jute.OpGetData, pathWatch("/controller"))
		listing := multiRead(jute.OpGetChildren, path)
		if got := c.must(listing.op, listing.rec).multiErrors(); !slices.Equal(got, []jute.Code{jute.NoAuth}) {
			n.t.Errorf("its children: %v", got)
		}
		n.wantLog("topic hidden", false)
		c.want(jute.NoNode, jute.OpGetData, pathWatch(path))
		n.wantLog("topic hidden", true)

		// Only an exists watch is restored. It fires when the topic is revealed.
		root := n.session()
		root.authenticate("root", "r")
		root.create(path, oneReplica, 0)
		c.must(jute.OpSetWatches, &jute.SetWatches{Data: []string{path}})
		n.wantWord("mntr", "zk_watch_count\t0\n")
		c.must(jute.OpSetWatches, &jute.SetWatches{Exist: []string{path}})
		n.allow(topic(acl.Describe))
		c.wantSilence(2 * time.Second)
		n.allow(topic(acl.Read))
		time.Sleep(2 * time.Second)
		c.wantEvents(jute.Event{Type: jute.NodeCreated, Path: path})
	})
}

func TestSkipACLDeliversEventsBelowARestrictedZnode(t *testing.T) {
	skipACL := func(c *zkcompat.Config) { c.SkipACL = true }
	onVirtualNode(t, nodeOptions{server: skipACL}, func(_ *testing.T, n *virtualNode) {
		c := n.session()
		c.must(jute.OpCreate, createFor("/private", "sasl", "ann"))
		c.addWatch("/", recursive)
		n.session().wantMulti(nil, creates("/private/a", "", 0), removes("/private/a"))
		c.wantEvents(jute.Event{Type: jute.NodeCreated, Path: "/private/a"}, jute.Event{Type: jute.NodeDeleted, Path: "/private/a"})
	})
}
