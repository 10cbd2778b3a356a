package zkcompat_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// The ranges are those of ZooKeeper's PathUtils.validatePath.
func TestForbiddenCharactersInPaths(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(_ *testing.T, n *virtualNode) {
		c := n.session()
		for want, characters := range map[jute.Code]string{
			jute.OK:           " ~\u00a0\ud7ff\uf900\uffef",
			jute.BadArguments: "\x01\x1f\x7f\u009f\ue000\uf8ff\ufff0\uffff\U00010000",
		} {
			for _, r := range characters {
				c.want(want, jute.OpCreate, createReq("/"+string(r), nil, 0))
				c.want(jute.NoNode, jute.OpCreate, createReq("/none/"+string(r), nil, 0)) // the missing parent takes precedence
			}
		}
	})
}

func TestTruncatedRequestsGetMarshallingError(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(_ *testing.T, n *virtualNode) {
		c := n.session()
		for _, op := range []jute.Op{
			jute.OpCreate, jute.OpGetData, jute.OpGetACL, jute.OpSync, jute.OpMulti, jute.OpMultiRead, jute.OpReconfig, jute.OpAuth, jute.OpSASL,
			jute.OpDescendants, jute.OpEphemerals, jute.OpSetWatches, jute.OpSetWatches2, jute.OpAddWatch, jute.OpCheckWatches,
		} {
			c.want(jute.MarshallingError, op, rawBody{0})
		}
	})
}

func TestMalformedRequestInAPipelineFailsAlone(t *testing.T) {
	truncated := func(r rawRequest) rawRequest {
		body := r.rec.Append(nil)
		return rawRequest{r.op, rawBody(body[:len(body)-1])}
	}
	for name, c := range map[string]struct {
		request rawRequest
		want    jute.Code
	}{
		"truncated create": {truncated(createRequest("/bad", "", 0)), jute.MarshallingError},
		"truncated multi":  {truncated(multiRequest(creates("/bad", "", 0))), jute.MarshallingError},
		"multi of reads":   {rawRequest{jute.OpMulti, multiRead(jute.OpGetData, "/").rec}, jute.MarshallingError},
		"unknown flags":    {createRequest("/bad", "", 99), jute.BadArguments},
		"empty multi":      {multiRequest(), jute.OK},
	} {
		inVirtualTime(t, name, nodeOptions{}, func(_ *testing.T, n *virtualNode) {
			client := n.session()
			n.sendTogether(client, nil, createRequest("/a", "", 0), c.request, createRequest("/b", "", 0))
			client.wantCodes(jute.OK, c.want, jute.OK)
			n.wantZnode("/bad", false)
		})
	}
}

func TestSizeLimitsOfAMulti(t *testing.T) {
	claim := creates(ownerPath, "m-0", jute.FlagEphemeral)
	emptySize := len(multiRequest(claim, sets("/a", "")).rec.Append(nil))
	for name, build := range map[string]func(excess int) []jute.Part{
		"64 KiB with a claim": func(excess int) []jute.Part {
			return []jute.Part{claim, sets("/a", strings.Repeat("x", 64<<10-emptySize+excess))}
		},
		"10 operations with a quota": func(excess int) []jute.Part {
			return append(slices.Repeat([]jute.Part{checks("/a", -1)}, 9+excess), creates(quotaUsage, "", 0))
		},
	} {
		inVirtualTime(t, name, nodeOptions{}, func(t *testing.T, n *virtualNode) {
			c := n.session()
			n.f.group(t, c)
			n.put("/a", "")
			n.put("/zookeeper/quota/a", "")
			if got := c.multi(build(1)...); !slices.Contains(got, jute.BadArguments) {
				t.Errorf("above the limit: %v", got)
			}
			c.wantMulti(nil, build(0)...)
		})
	}
}

func TestLastByteOfTheZnodeLimitCanBeUsed(t *testing.T) {
	const limit = 100_000
	bounded := func(c *zkcompat.BackendConfig) { c.MaxZnodeBytes = limit }
	onVirtualNode(t, nodeOptions{backend: bounded}, func(_ *testing.T, n *virtualNode) {
		c := n.session()
		set := func(size int) *jute.SetDataRequest {
			return &jute.SetDataRequest{Path: "/a", Data: make([]byte, size), Version: -1}
		}
		c.create("/a", "", 0)
		free := limit - n.f.view().ZnodeBytes()
		c.want(jute.BadArguments, jute.OpSetData, set(free+1))
		c.want(jute.OK, jute.OpSetData, set(free))

		// A znode may keep its size in a tree that is over the limit.
		n.put("/b", "from a node with a higher limit")
		c.want(jute.OK, jute.OpSetData, set(free))
		c.want(jute.BadArguments, jute.OpSetData, set(free+1))
	})
}

func watch(path string) *jute.PathWatch { return &jute.PathWatch{Path: path, Watch: true} }

func TestOneWatchAboveALimitClosesTheConnection(t *testing.T) {
	const watchSize = 200 + len("/0")
	for name, limit := range map[string]func(*zkcompat.Config){
		"count": func(c *zkcompat.Config) { c.MaxWatches = 3 },
		"bytes": func(c *zkcompat.Config) { c.MaxWatchBytes = 3 * watchSize },
	} {
		inVirtualTime(t, name, nodeOptions{server: limit}, func(_ *testing.T, n *virtualNode) {
			c := n.session()
			for _, i := range []int{0, 1, 2, 2} {
				c.want(jute.NoNode, jute.OpExists, watch(fmt.Sprint("/", i)))
			}
			c.send(jute.OpExists, watch("/3"))
			c.wantConnectionLoss()
		})
	}
}

func TestRemovingAWatchSparesOtherClientsAndChroots(t *testing.T) {
	const dataWatches = 2 // Watcher.WatcherType.Data
	chroot := func(c *zkcompat.Config) { c.Chroots = []string{"/kafka"} }
	onVirtualNode(t, nodeOptions{server: chroot}, func(t *testing.T, n *virtualNode) {
		n.put("/a", "")
		c, other, leaving := n.session(), n.session(), n.session()
		for _, client := range []*rawClient{leaving, c, other} {
			client.must(jute.OpExists, watch("/a"))
			client.must(jute.OpExists, watch("/kafka/a"))
		}
		c.must(jute.OpDropWatches, &jute.PathKind{Path: "/a", Kind: dataWatches})
		leaving.must(jute.OpClose, nil)
		settle()
		n.put("/a", "new")
		c.wantEvents(jute.Event{Type: jute.NodeDataChanged, Path: "/kafka/a"})
		if got := other.events(); len(got) != 2 {
			t.Errorf("the other client got %v", got)
		}
		if stats := n.server.Stats(); stats.Watches != 0 || stats.WatchBytes != 0 {
			t.Errorf("%d watches of %d bytes remain", stats.Watches, stats.WatchBytes)
		}
	})
}

func TestSnapshotFiresNoChildWatchOnAnUnchangedZnode(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(_ *testing.T, n *virtualNode) {
		n.put("/a/b", "")
		c := n.session()
		c.must(jute.OpGetChildren, watch("/a"))
		n.bySnapshot(func() { n.put("/c", "") })
		c.wantEvents()
	})
}

func TestClientThatIgnoresItsEventsIsDisconnected(t *testing.T) {
	clk := &bootClock{at: time.Hour}
	needsLeader := func(c *zkcompat.Config) {
		c.IgnoreLeaderContact = false
		c.Clock = clk
		c.MaxOutput = 1
	}
	onVirtualNode(t, nodeOptions{server: needsLeader}, func(_ *testing.T, n *virtualNode) {
		const path = "/abc" // its event has 36 bytes, and 64 times MaxOutput may be unsent
		n.put(path, "")
		n.session().addWatch(path, persistent)
		clk.add(time.Second) // output now waits for the Raft leader
		n.put(path, "1")
		n.put(path, "2")
		n.wantLog("slow client", false)
		n.put(path, "3")
		n.wantLog("slow client", true)
	})
}

func TestKafkasZnodesGetTwiceTheLimit(t *testing.T) {
	const limit = 100_000
	bounded := func(c *zkcompat.BackendConfig) { c.MaxZnodeBytes = limit }
	onVirtualNode(t, nodeOptions{backend: bounded}, func(t *testing.T, n *virtualNode) {
		c := n.session()
		n.f.group(t, c)
		half := make([]byte, limit/2)
		n.put("/consumers/g/filler", strings.Repeat("x", limit))
		c.want(jute.OK, jute.OpCreate, createReq(ownerPath, half, jute.FlagEphemeral))
		c.want(jute.BadArguments, jute.OpCreate, createReq("/consumers/g/owners/t/1", half, jute.FlagEphemeral))

		// A full tree prevents neither deletions nor writes of other metadata.
		n.put("/a", strings.Repeat("x", limit))
		c.want(jute.OK, jute.OpCreate, createReq("/brokers/topics/u", []byte(oneReplica), 0))
		c.want(jute.OK, jute.OpDelete, &jute.PathVersion{Path: "/a", Version: -1})
	})
}

func TestHardQuotasApplyOnlyIfEnforced(t *testing.T) {
	for enforce, want := range map[bool]jute.Code{true: jute.QuotaExceeded, false: jute.OK} {
		o := nodeOptions{backend: func(c *zkcompat.BackendConfig) { c.EnforceQuotas = enforce }}
		onVirtualNode(t, o, func(_ *testing.T, n *virtualNode) {
			c := n.session()
			n.put("/a", "")
			n.put("/zookeeper/quota/a", "")
			c.create("/zookeeper/quota/a/zookeeper_limits", "count=-1,bytes=-1=;countHardLimit=1", 0)
			c.create(quotaUsage, "count=0,bytes=0", 0)
			c.want(want, jute.OpCreate, createReq("/a/b", nil, 0))
		})
	}
}

func TestMultiDeletesAtMostAHundredTopics(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.session()
		deletion := []jute.Part{creates("/admin/delete_topics/t", "", 0)}
		c.wantMulti(nil, slices.Repeat(deletion, 100)...)
		if got := c.multi(slices.Repeat(deletion, 101)...); !slices.Contains(got, jute.BadArguments) {
			t.Errorf("above the limit: %v", got)
		}
	})
}

func TestACLsOfAMultiAreLimitedToFourMiB(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.session()
		const entries, entrySize = 32, 512 // together the 16 KiB of the largest ACL
		for i := range entries {
			name := strings.Repeat("u", entrySize-12-len("digest")-len(digestOf(":")))
			c.addDigest(fmt.Sprint(name, ":", i))
		}
		create := jute.Part{Op: jute.OpCreate, Record: &jute.CreateRequest{
			Path: "/n", Flags: jute.FlagSequential, ACL: []jute.ACL{{Perms: jute.PermAll, Scheme: "auth"}},
		}}
		if got := c.multi(slices.Repeat([]jute.Part{create}, 257)...); slices.Index(got, jute.BadArguments) != 256 {
			t.Errorf("above the limit: %v", got)
		}
	})
}

func TestMultiWithoutANewClaimOrJoinSkipsTheCoordinator(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.session()
		n.f.group(t, c)
		c.create(ownerPath, "m-0", jute.FlagEphemeral)
		n.interceptCoordinator(until(nil))
		large := creates("/consumers/g/large", strings.Repeat("x", 100<<10), 0)
		c.wantMulti(nil, large, removes(ownerPath), creates(ownerPath, "m-1", jute.FlagEphemeral))
	})
}

func TestClientLibrariesMayMixInAMultiIfTheGateIsOff(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.session()
		n.f.group(t, c)
		jvm := func(name string) jute.Part {
			return creates(memberList+"/"+name, string(jvmRegistration("t")), jute.FlagEphemeral)
		}
		c.wantMulti(nil, jvm("a"), creates(memberList+"/unparsable", "{", jute.FlagEphemeral))
		n.apply(&statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{
			Type: state.GroupConfigs, Name: "g", ZnodeVersion: -1, Entries: []*statepb.ConfigEntry{{Name: state.GatesOff, Value: "all"}},
		}}})
		c.wantMulti(nil, jvm("b"), creates(memberList+"/pykafka", "t", jute.FlagEphemeral))
	})
}

func TestEmptyMultiSucceeds(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(_ *testing.T, n *virtualNode) { n.session().wantMulti(nil) })
}

func TestOnlyReadsAboveTheBurstAreThrottled(t *testing.T) {
	slow := func(c *zkcompat.Config) {
		c.ReadRate = 1
		c.ReadBurst = 3
	}
	onVirtualNode(t, nodeOptions{server: slow}, func(t *testing.T, n *virtualNode) {
		c := n.session()
		n.f.group(t, c)
		c.create(memberList+"/m", string(jvmRegistration("t")), jute.FlagEphemeral)
		burst := multiRead(jute.OpGetData, "/", "/", "/")
		c.must(burst.op, burst.rec)
		n.wantLog("throttling", false)
		c.must(burst.op, burst.rec)
		n.wantLog("throttling", true)
		if slowed := n.server.Stats().Slowed; slowed != 3 {
			t.Errorf("%d reads were throttled", slowed)
		}
	})
}

// A watch that a member sets or restores is relative to its generation, not to the live znode.
func TestMembersWatchesFollowItsGeneration(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		a, b := n.session(), n.session()
		n.f.group(t, a)
		a.create(memberList+"/a", string(jvmRegistration("t")), jute.FlagEphemeral)
		beforeGeneration := int64(n.f.view().ZXID())
		n.apply(publishGeneration(1, "a"))
		b.create(memberList+"/b", string(jvmRegistration("t")), jute.FlagEphemeral)

		_, events := a.call(jute.OpSetWatches, &jute.SetWatches{
			RelativeZxid: beforeGeneration, Data: []string{memberList + "/b"}, Exist: []string{memberList + "/c"},
		})
		if want := []jute.Event{{Type: jute.NodeDeleted, Path: memberList + "/b"}}; !slices.Equal(events, want) {
			t.Errorf("got %v, want %v", events, want)
		}

		a.must(jute.OpGetChildren, watch(memberList))
		a.must(jute.OpExists, watch(""))
		a.must(jute.OpCheckWatches, &jute.PathKind{Path: "/", Kind: 2})
		_, events = a.call(jute.OpDelete, &jute.PathVersion{Path: memberList + "/a", Version: -1})
		if want := []jute.Event{{Type: jute.NodeChildrenChanged, Path: memberList}}; !slices.Equal(events, want) {
			t.Errorf("after leaving, got %v, want %v", events, want)
		}
	})
}
