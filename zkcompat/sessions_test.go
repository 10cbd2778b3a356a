package zkcompat_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

// needingLeader configures a server that responds only while its reports are acknowledged. edit may be nil.
func needingLeader(clk *bootClock, edit func(*zkcompat.Config)) nodeOptions {
	return nodeOptions{server: func(c *zkcompat.Config) {
		c.IgnoreLeaderContact = false
		c.Clock = clk
		if edit != nil {
			edit(c)
		}
	}}
}

func (c *rawClient) ping() {
	c.sendXid(jute.XidPing, jute.OpPing, nil)
	settle()
}

func (n *virtualNode) acknowledge() { n.server.AckTouches(n.server.Touches()) }

func TestResumedSessionIsStillReportedAfterItsOldConnectionEnds(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.connect(n.session().resumption())
		settle()
		n.acknowledge()
		c.ping()
		if got := n.server.Touches().Sessions; !slices.Equal(got, []id.SessionID{id.SessionID(c.resp.SessionID)}) {
			t.Errorf("reported %v", got)
		}
	})
}

func TestActivityOfAClosedConnectionIsReportedWithItsAge(t *testing.T) {
	const third = 10 * time.Second // of the session timeout
	for age, want := range map[time.Duration]struct{ current, earlier int }{
		lease.AnswersFor:     {1, 0},
		lease.AnswersFor + 1: {0, 1},
		third:                {0, 1},
		third + 1:            {0, 0},
	} {
		clk := &bootClock{at: time.Hour}
		onVirtualNode(t, needingLeader(clk, nil), func(t *testing.T, n *virtualNode) {
			_ = n.session().nc.Close()
			settle()
			clk.add(age)
			r := n.server.Touches()
			if len(r.Sessions) != want.current || len(r.Earlier) != want.earlier {
				t.Errorf("after %v: %+v", age, r)
			}
		})
	}
}

func TestLateAcknowledgementOfAnOlderReportChangesNothing(t *testing.T) {
	clk := &bootClock{at: time.Hour}
	onVirtualNode(t, needingLeader(clk, nil), func(_ *testing.T, n *virtualNode) {
		c := n.session()
		older := n.server.Touches()
		clk.add(time.Second)
		n.acknowledge()
		n.server.AckTouches(older)
		c.must(jute.OpExists, pathWatch("/"))
	})
}

// A response proves to its client that the session is alive, so it needs a recent acknowledgement.
func TestWhichAcknowledgementReleasesAResponse(t *testing.T) {
	const third = 10 * time.Second // of the session timeout
	for name, c := range map[string]struct {
		reportAge, delay time.Duration // at the response, and from the response to the acknowledgement
		released         bool
	}{
		"earlier report, prompt": {1, 0, true},
		"earlier report, slow":   {1, time.Second, false},
		"later report, slow":     {0, third, true},
		"later report, too slow": {0, third + 1, false},
	} {
		clk := &bootClock{at: time.Hour}
		patient := func(c *zkcompat.Config) { c.BrokerSessionTimeout = time.Minute }
		inVirtualTime(t, name, needingLeader(clk, patient), func(t *testing.T, n *virtualNode) {
			client := n.session()
			clk.add(time.Second)
			report := n.server.Touches()
			clk.add(c.reportAge)
			client.send(jute.OpExists, pathWatch("/"))
			client.wantSilence(time.Second)
			clk.add(c.delay)
			n.server.AckTouches(report)
			closed, got := client.closed(time.Second)
			if closed || (len(got) > 0) != c.released {
				t.Errorf("closed: %t, after %v", closed, got)
			}
		})
	}
}

func TestHeldResponseIsNotSentWhenTheConnectionIsClosedForAnOutage(t *testing.T) {
	clk := &bootClock{at: time.Hour}
	onVirtualNode(t, needingLeader(clk, nil), func(t *testing.T, n *virtualNode) {
		c := n.session()
		clk.add(time.Second)
		c.send(jute.OpExists, pathWatch("/"))
		settle()
		clk.add(time.Minute)
		closed, got := c.closed(time.Second)
		if !closed || len(got) > 0 {
			t.Errorf("closed: %t, after %v", closed, got)
		}
	})
}

func TestClosingResponseNeedsNoAcknowledgement(t *testing.T) {
	clk := &bootClock{at: time.Hour}
	onVirtualNode(t, needingLeader(clk, nil), func(_ *testing.T, n *virtualNode) {
		clk.add(time.Second)
		n.wantWord("ruok", "imok")
	})
}

// A client should try another node soon, unless this one is in contact with the Raft leader.
func TestHandshakeWaitsLongerWhileTheLeaderResponds(t *testing.T) {
	const connectTimeout = 2500 * time.Millisecond
	for ackedAfter, want := range map[time.Duration]time.Duration{connectTimeout/2 - 1: connectTimeout, connectTimeout / 2: 4 * connectTimeout} {
		clk := &bootClock{at: time.Hour}
		onVirtualNode(t, needingLeader(clk, nil), func(t *testing.T, n *virtualNode) {
			n.interceptProposals(func(ctx context.Context, _ *statepb.Command) (*statepb.Result, error) {
				clk.add(ackedAfter)
				n.acknowledge()
				<-ctx.Done()
				return nil, ctx.Err()
			})
			began := time.Now()
			err := n.dial().handshake(newSession)
			if waited := time.Since(began).Truncate(time.Second / 10); err == nil || waited != want {
				t.Errorf("%v after %v, want a failure after %v", err, waited, want)
			}
			n.wantLog("cannot establish the session", true)
		})
	}
}

func TestWrongPasswordCostsOneProposal(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		guess := n.session().resumption()
		guess.Password = make([]byte, 16)
		before := n.f.view().Index()
		c := n.connect(guess)
		if entries := n.f.view().Index() - before; c.resp.SessionID != 0 || entries != 1 {
			t.Errorf("%+v, after %d entries", c.resp, entries)
		}
		n.wantLog("connection ended", false)
	})
}

var readOnlySession = jute.ConnectRequest{TimeoutMs: 30_000, HasReadOnly: true, ReadOnly: true}

func TestReadOnlyModeBeginsAfterOneTickWithoutTheLeader(t *testing.T) {
	clk := &bootClock{at: time.Hour}
	onVirtualNode(t, needingLeader(clk, func(c *zkcompat.Config) { c.ReadOnly = true }), func(t *testing.T, n *virtualNode) {
		clk.add(2 * time.Second)
		n.wantWord("isro", "rw")
		clk.add(1)
		n.wantWord("isro", "ro")
		n.wantWord("srvr", "Mode: read-only\n")
		if n.session().resp.ReadOnly {
			t.Error("a client that did not opt in got a read-only session")
		}
	})
}

func TestReadOnlySessionNeedsNoLeader(t *testing.T) {
	clk := &bootClock{at: time.Hour}
	alone := func(c *zkcompat.Config) {
		c.ReadOnly = true
		c.Alone = true
	}
	onVirtualNode(t, needingLeader(clk, alone), func(t *testing.T, n *virtualNode) {
		n.interceptProposals(until(nil))
		resumption := readOnlySession
		resumption.SessionID = 0x7f << 56 // the lowest read-only ID
		c := n.connect(resumption)
		if c.resp.SessionID != resumption.SessionID || !c.resp.ReadOnly {
			t.Fatalf("%+v", c.resp)
		}
		clk.add(30 * time.Second)
		c.wantSilence(2 * time.Second)
		c.ping()
		if m := c.next(); m.Xid != jute.XidPing {
			t.Error(m)
		}
		c.must(jute.OpClose, nil)
	})
}

func TestRegularSessionIsDisconnectedInReadOnlyMode(t *testing.T) {
	alone := func(c *zkcompat.Config) {
		c.ReadOnly = true
		c.Alone = true
	}
	onVirtualNode(t, nodeOptions{server: alone}, func(_ *testing.T, n *virtualNode) {
		resumption := readOnlySession
		resumption.SessionID = 1
		c := n.dial()
		c.write(resumption.Append(nil))
		c.send(jute.OpExists, pathWatch("/"))
		c.wantConnectionLoss()
	})
}

func TestPipelinedWritesOfAReadOnlySessionAreRejected(t *testing.T) {
	slowReads := func(c *zkcompat.Config) {
		c.ReadOnly = true
		c.Alone = true
		c.AwaitReceived = func(context.Context, time.Duration, func(*state.View, *statepb.Command) bool) {
			time.Sleep(time.Second)
		}
	}
	onVirtualNode(t, nodeOptions{server: slowReads}, func(_ *testing.T, n *virtualNode) {
		c := n.connect(readOnlySession)
		c.sendXid(blockerXid, jute.OpExists, pathWatch("/"))
		c.send(jute.OpCreate, createReq("/a", nil, 0))
		c.send(jute.OpCreate, createReq("/b", nil, 0))
		c.wantCodes(jute.NotReadOnly, jute.NotReadOnly)
	})
}

func TestQueuedWritesBeforeSASLAreRejected(t *testing.T) {
	clk := &bootClock{at: time.Hour}
	strict := func(c *zkcompat.Config) {
		c.RequireSASL = true
		c.MaxOutput = 1
	}
	onVirtualNode(t, needingLeader(clk, strict), func(_ *testing.T, n *virtualNode) {
		c := n.session()
		clk.add(time.Second) // the next response stays unsent, and the writes queue behind it
		c.sendXid(blockerXid, jute.OpAuth, &jute.AuthRequest{Scheme: "world"})
		c.send(jute.OpCreate, createReq("/a", nil, 0))
		c.send(jute.OpCreate, createReq("/b", nil, 0))
		settle()
		n.acknowledge()
		c.wantCodes(jute.SASLRequired)
		c.wantConnectionLoss()
		n.wantZnode("/a", false)
	})
}

func TestNoRequestIsExecutedAfterFailedAuthentication(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(_ *testing.T, n *virtualNode) {
		c := n.session()
		n.sendTogether(c, nil, rawRequest{jute.OpAuth, &jute.AuthRequest{Scheme: "unknown"}}, createRequest("/a", "", 0))
		c.wantCodes(jute.AuthFailed)
		c.wantConnectionLoss()
		n.wantZnode("/a", false)
	})
}

func TestRequestMayArriveOneByteAtATime(t *testing.T) {
	onVirtualNode(t, nodeOptions{}, func(t *testing.T, n *virtualNode) {
		c := n.session()
		for _, b := range jute.AppendBytes(nil, pathWatch("/").Append(jute.RequestHeader{Xid: 1, Op: jute.OpExists}.Append(nil))) {
			must(c.nc.Write([]byte{b}))
			time.Sleep(time.Second)
		}
		if m := c.next(); m.Xid != 1 || m.Err != jute.OK {
			t.Error(m)
		}
	})
}
