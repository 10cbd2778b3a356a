package zkcompat_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

const (
	oneReplica = `{"version":1,"partitions":{"0":[1]}}`
	ownerPath  = "/consumers/g/owners/t/0"
	quotaUsage = "/zookeeper/quota/a/zookeeper_stats"
)

func createRequest(path, data string, flags int32) rawRequest {
	return rawRequest{jute.OpCreate, createReq(path, []byte(data), flags)}
}

func multiRequest(parts ...jute.Part) rawRequest {
	return rawRequest{jute.OpMulti, &jute.Multi{Parts: parts}}
}

func withCode(code statepb.Code) interceptor { return always(&statepb.Result{Code: code}, nil) }

// failingAt lets fault decide the nth command, from 1, and counts the commands.
func failingAt(nth int32, count *atomic.Int32, fault interceptor) interceptor {
	return func(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
		if count.Add(1) == nth {
			return fault(ctx, c)
		}
		return nil, nil
	}
}

// A client takes any error code as proof that its write was not applied. So if any step of a request
// has no known outcome, the connection must close without a response, and no later step may follow.
func TestEachStepWithAnUnknownOutcomeClosesTheConnection(t *testing.T) {
	const moveToBroker2 = `{"partitions":[{"topic":"t","partition":0,"replicas":[2]}]}`
	registration := creates(memberList+"/m", string(jvmRegistration("t")), jute.FlagEphemeral)
	for name, c := range map[string]struct {
		requests []rawRequest
		steps    int32
	}{
		"create":                {[]rawRequest{createRequest("/new", "", 0)}, 1},
		"sync":                  {[]rawRequest{{jute.OpSync, &jute.Path{Path: "/"}}}, 1},
		"closeSession":          {[]rawRequest{{jute.OpClose, nil}}, 1},
		"local rejection":       {[]rawRequest{setRequest("/controller", "", -1)}, 1},
		"denied write":          {[]rawRequest{setRequest("/private", "", -1)}, 1},
		"empty multi":           {[]rawRequest{multiRequest()}, 1},
		"claim":                 {[]rawRequest{createRequest(ownerPath, "m-0", jute.FlagEphemeral)}, 1},
		"pipeline":              {[]rawRequest{createRequest("/x", "", 0), createRequest("/y", "", 0)}, 1},
		"multi":                 {[]rawRequest{multiRequest(creates("/new", "", 0))}, 1},
		"denied multi":          {[]rawRequest{multiRequest(sets("/private", ""))}, 2},
		"multi that claims":     {[]rawRequest{multiRequest(creates(ownerPath, "m-0", jute.FlagEphemeral))}, 2},
		"multi that joins":      {[]rawRequest{multiRequest(registration)}, 3},
		"multi that moves":      {[]rawRequest{multiRequest(creates("/admin/reassign_partitions", moveToBroker2, 0), creates("/new", "", 0))}, 2},
		"write that adds moves": {[]rawRequest{setRequest("/admin/reassign_partitions", moveToBroker2, -1)}, 2},
		"multi that elects":     {[]rawRequest{multiRequest(creates("/new", "", 0), creates("/admin/preferred_replica_election", "{}", 0))}, 2},
	} {
		for faultName, fault := range map[string]interceptor{"error": always(nil, errUnknown), "stale term": withCode(statepb.Code_STALE_TERM)} {
			for step := int32(1); step <= c.steps; step++ {
				inVirtualTime(t, fmt.Sprint(name, " ", faultName, " ", step), nodeOptions{}, func(t *testing.T, n *virtualNode) {
					client := n.session()
					n.f.group(t, client)
					n.addBroker(2)
					if name == "write that adds moves" {
						client.create("/admin/reassign_partitions", `{"partitions":[{"topic":"t","partition":1,"replicas":[2]}]}`, 0)
					}
					client.must(jute.OpCreate, createFor("/private", "sasl", "ann"))
					var count atomic.Int32
					n.interceptCoordinator(failingAt(step, &count, fault))
					n.sendTogether(client, failingAt(step, &count, fault), c.requests...)
					client.wantConnectionLoss()
					n.wantLog("request outcome unknown", true)
					if count.Load() != step {
						t.Errorf("%d steps were taken", count.Load())
					}
				})
			}
		}
	}
}

// ZooKeeper closes the connection of a session that has moved or expired.
func TestWriteOfALostSessionClosesTheConnection(t *testing.T) {
	for _, code := range []statepb.Code{statepb.Code_SESSION_MOVED, statepb.Code_SESSION_EXPIRED} {
		for name, requests := range map[string][]rawRequest{
			"create":   {createRequest("/x", "", 0)},
			"multi":    {multiRequest(creates("/x", "", 0))},
			"pipeline": {createRequest("/x", "", 0), createRequest("/y", "", 0)},
		} {
			inVirtualTime(t, fmt.Sprint(name, " ", code), nodeOptions{}, func(t *testing.T, n *virtualNode) {
				c := n.session()
				n.sendTogether(c, withCode(code), requests...)
				c.wantConnectionLoss()
			})
		}
	}
}

func TestClosingAnExpiredSessionSucceeds(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		first, second := n.session(), n.session()
		n.interceptProposals(withCode(statepb.Code_SESSION_EXPIRED))
		first.want(jute.OK, jute.OpClose, nil)
		n.interceptProposals(always(nil, zkcompat.ErrSessionGone))
		second.want(jute.OK, jute.OpClose, nil)
	})
}

func TestDefiniteFailuresAreReturnedAndLogged(t *testing.T) {
	for name, c := range map[string]struct {
		fault  interceptor
		want   jute.Code
		reason string
	}{
		"too large":  {always(nil, state.ErrTooLarge), jute.BadArguments, state.ErrTooLarge.Error()},
		"other code": {always(&statepb.Result{Code: statepb.Code_STALE, Text: "the cause"}, nil), jute.SystemError, "the cause"},
	} {
		inVirtualTime(t, name, nodeOptions{}, func(t *testing.T, n *virtualNode) {
			client := n.session()
			var count atomic.Int32
			n.interceptProposals(failingAt(1, &count, c.fault))
			client.want(c.want, jute.OpCreate, createReq("/consumers/g", nil, 0))
			n.wantLog(c.reason, true)
		})
	}
}

func TestSyncFailsUnlessTheNodeHasCaughtUp(t *testing.T) {
	failingCatchUp := func(c *zkcompat.BackendConfig) { c.CatchUp = func(context.Context) error { return errUnknown } }
	for name, o := range map[string]nodeOptions{"no-op rejected": {}, "catch-up failed": {backend: failingCatchUp}} {
		inVirtualTime(t, name, o, func(t *testing.T, n *virtualNode) {
			c := n.session()
			n.interceptProposals(withCode(statepb.Code_INVALID))
			c.send(jute.OpSync, &jute.Path{Path: "/"})
			c.wantConnectionLoss()
		})
	}
}

// Only a definite expiry may be reported as one, because the client then gives up its session.
func TestHandshakeReportsExpiryOnlyWhenItIsCertain(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		resumption := n.session().resumption()
		for _, fault := range []interceptor{always(nil, errUnknown), withCode(statepb.Code_INVALID)} {
			n.interceptProposals(fault)
			for _, req := range []jute.ConnectRequest{newSession, resumption} {
				c := n.dial()
				if c.handshake(req) == nil {
					t.Errorf("%+v got %+v", req, c.resp)
				}
			}
		}
		n.wantLog("during the handshake", false)
		n.interceptProposals(withCode(statepb.Code_SESSION_EXPIRED))
		if got := n.connect(resumption).resp; got.TimeoutMs != 0 || got.SessionID != 0 {
			t.Errorf("an expired session got %+v", got)
		}
	})
}

func TestSessionThatIsLostDuringItsHandshakeGetsNoResponse(t *testing.T) {
	for name, rival := range map[string]func(attach *statepb.Command, epoch uint64) *statepb.Command{
		"moved": func(attach *statepb.Command, _ uint64) *statepb.Command { return attach },
		"closed": func(attach *statepb.Command, epoch uint64) *statepb.Command {
			closeSession := &statepb.CloseSession{Session: attach.GetAttachSession().Session, AttachEpoch: epoch}
			return &statepb.Command{Body: &statepb.Command_CloseSession{CloseSession: closeSession}}
		},
	} {
		inVirtualTime(t, name, nodeOptions{}, func(t *testing.T, n *virtualNode) {
			resumption := n.session().resumption()
			n.interceptProposals(func(_ context.Context, attach *statepb.Command) (*statepb.Result, error) {
				r := n.f.apply(attach)
				n.await(id.Index(n.f.apply(rival(attach, r.Epoch)).Index))
				return r, nil
			})
			c := n.dial()
			if c.handshake(resumption) == nil {
				t.Errorf("got %+v", c.resp)
			}
			n.wantLog("session expired or moved during the handshake", true)
		})
	}
}

func TestCoordinatorsRejectionFailsTheWholeMulti(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.session()
		n.f.group(t, c)
		n.interceptCoordinator(withCode(statepb.Code_NODE_EXISTS))
		c.wantMulti([]jute.Code{jute.OK, jute.NodeExists}, creates("/a", "", 0), creates(ownerPath, "m-0", jute.FlagEphemeral))
		n.wantZnode("/a", false)

		plain := ztree.Write{Op: jute.OpCreate, Path: "/none/a"}
		res, err := n.b.AwaitPart(t.Context(), zkcompat.Caller{}, plain)
		if err != nil || res.Code != jute.OK {
			t.Errorf("the coordinator was asked about a plain znode: %+v, %v", res, err)
		}
	})
}

// Deleting an unknown topic succeeds, as in Kafka, also if it vanishes between planning and commit.
func TestMultiIsReplannedAfterATopicsConcurrentDeletion(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.session()
		c.create("/brokers/topics/t", oneReplica, 0)
		var count atomic.Int32
		n.interceptProposals(failingAt(1, &count, func(context.Context, *statepb.Command) (*statepb.Result, error) {
			n.f.apply(&statepb.Command{Body: &statepb.Command_DeleteTopic{DeleteTopic: &statepb.DeleteTopic{Name: "t"}}})
			return nil, nil
		}))
		c.wantMulti(nil, creates("/admin/delete_topics/t", "", 0), creates("/a", "", 0))
		n.wantZnode("/a", true)
	})
}

func TestQuotaCreationThatIsCancelledWhileItWaitsProposesNothing(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		n.put("/zookeeper/quota/a", "")
		n.interceptProposals(func(context.Context, *statepb.Command) (*statepb.Result, error) {
			time.Sleep(time.Second)
			return nil, nil
		})
		n.session().create(quotaUsage, "", 0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		w := ztree.Write{Op: jute.OpCreate, Path: quotaUsage}
		_, writeErr := n.b.Write(ctx, zkcompat.Caller{}, w)
		_, multiErr := n.b.Multi(ctx, zkcompat.Caller{}, []ztree.Write{w}, func(ztree.Tree, *ztree.Write) jute.Code { return jute.OK })
		if !errors.Is(writeErr, context.DeadlineExceeded) || !errors.Is(multiErr, context.DeadlineExceeded) {
			t.Errorf("%v and %v", writeErr, multiErr)
		}
		time.Sleep(time.Minute) // the pause after the first creation ends
	})
}

// failingListener returns some errors before it accepts connections.
type failingListener struct {
	net.Listener
	errs []error
}

func (l *failingListener) Accept() (net.Conn, error) {
	if len(l.errs) == 0 {
		return l.Listener.Accept()
	}
	err := l.errs[0]
	l.errs = l.errs[1:]
	return nil, err
}

func TestServeOutlastsOnlyTransientListenerErrors(t *testing.T) {
	outOfFiles := func(l net.Listener) net.Listener {
		return &failingListener{l, slices.Repeat([]error{syscall.EMFILE}, 3)}
	}
	onVirtualNode(t, nodeOptions{listener: outOfFiles}, func(t *testing.T, n *virtualNode) {
		n.session().must(jute.OpExists, pathWatch("/"))

		server := must(zkcompat.New(zkcompat.Config{Backend: n.b, Clock: synctest.NewClock()}))
		closed := &failingListener{must(n.process.Listen(":0")), []error{net.ErrClosed}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := server.Serve(ctx, closed)
		if !errors.Is(err, net.ErrClosed) {
			t.Errorf("Serve returned %v", err)
		}
	})
}

func TestCreate2ReturnsAStatForARequestThatHasAlreadyCompleted(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		const path = "/admin/delete_topics/none" // Kafka's controller ignores an unknown topic
		d := jute.NewDecoder(n.session().must(jute.OpCreate2, createReq(path, nil, 0)).body)
		created, stat := d.String(), d.Stat()
		if created != path || stat != (jute.Stat{}) || d.Err() != nil {
			t.Errorf("%s %+v %v", created, stat, d.Err())
		}
	})
}

func TestDroppedWriteIsLoggedAndReturnsTheCurrentStat(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(_ *testing.T, n *virtualNode) {
		c := n.session()
		c.create("/a", "", 0)
		n.interceptProposals(always(&statepb.Result{Text: "a late commit was dropped"}, nil))
		c.want(jute.OK, jute.OpSetData, &jute.SetDataRequest{Path: "/a", Version: -1})
		c.want(jute.NoNode, jute.OpSetData, &jute.SetDataRequest{Path: "/none", Version: -1})
		n.wantLog("a late commit was dropped", true)
	})
}
