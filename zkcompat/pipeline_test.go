package zkcompat_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat"
)

type rawRequest struct {
	op  jute.Op
	rec appender
}

func setRequest(path, data string, version int32) rawRequest {
	return rawRequest{jute.OpSetData, &jute.SetDataRequest{Path: path, Data: []byte(data), Version: version}}
}

// burstServer is a server with one client. It lets a test queue many requests before the first is executed.
type burstServer struct {
	*fakeNode
	server               *zkcompat.Server
	client               *rawClient
	hold                 chan chan struct{}    // the next proposal waits until this is closed
	rivals               chan *statepb.Command // applied between the planning of the next pipeline and its commit
	proposals, pipelines atomic.Int32
}

func newBurstServer(t *testing.T, level uint32, edit func(*zkcompat.Config)) *burstServer {
	s := &burstServer{fakeNode: newFakeLog(t, 1).raise(t, level).node(t, 0), hold: make(chan chan struct{}, 1), rivals: make(chan *statepb.Command, 1)}
	s.Intercept(s.holdAndCount)
	s.b = must(zkcompat.NewBackend(zkcompat.BackendConfig{Proposer: s, Views: s}))
	server, addr := serve(t, s.b, edit)
	s.server, s.client = server, session(t, addr)
	return s
}

// holdAndCount intercepts the proposals.
func (s *burstServer) holdAndCount(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	select {
	case release := <-s.hold:
		<-release
		s.proposals.Store(0)
	default:
		s.proposals.Add(1)
	}
	if len(c.GetMulti().GetPipeline()) > 0 {
		s.pipelines.Add(1)
		if len(s.rivals) > 0 {
			s.f.apply(<-s.rivals)
		}
	}
	return s.Commit(ctx, c)
}

// burst returns the responses to requests that were all queued at once.
func (s *burstServer) burst(t *testing.T, requests ...rawRequest) (responses []message) {
	t.Helper()
	var xids []int32
	func() {
		release := make(chan struct{})
		defer close(release)
		s.hold <- release
		xids = append(xids, s.client.send(jute.OpSync, &jute.Path{Path: "/"}))
		for _, r := range requests {
			xids = append(xids, s.client.send(r.op, r.rec))
		}
		testtool.Eventually(t, time.Minute, func() error {
			if held, queued := len(s.hold) == 0, s.server.Stats().Outstanding; !held || queued != len(xids) {
				return fmt.Errorf("%d of %d requests are queued", queued, len(xids))
			}
			return nil
		})
	}()
	for _, xid := range xids {
		m := s.client.next()
		if m.Xid != xid {
			t.Fatalf("got %v, want the response to request %d", m, xid)
		}
		responses = append(responses, m)
	}
	return responses[1:]
}

func TestPipelinedWritesShareCommits(t *testing.T) {
	for _, tc := range []struct {
		name         string
		writes, size int
		commits      int32
	}{
		{"small", 500, 1, 1},
		{"too many writes for one command", 2500, 1, 3},
		{"larger than a Raft entry", 20, 100 << 10, 3},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newBurstServer(t, state.MinServedLevel, nil)
			requests := []rawRequest{{jute.OpCreate, createReq("/x", nil, 0)}}
			for version := range int32(tc.writes - 1) {
				requests = append(requests, setRequest("/x", string(make([]byte, tc.size)), version))
			}
			for i, m := range s.burst(t, requests...) {
				if m.Err != jute.OK {
					t.Fatalf("write %d: %v", i, m)
				}
			}
			if got := s.proposals.Load(); got != tc.commits {
				t.Errorf("%d commits, want %d", got, tc.commits)
			}
		})
	}
}

// Random requests get the same responses, zxids included, whether or not they are pipelined.
func TestPipelinedEqualsSerial(t *testing.T) {
	random := rand.New(rand.NewPCG(testtool.Seed(t), 0))
	paths := []string{"/a", "/b", "/c", "/a/x", "/b/x", "/a/x/y", "/consumers/g", "/brokers/ids/1"}
	var requests []rawRequest
	for i := range 2000 {
		path, other, version := paths[random.IntN(len(paths))], paths[random.IntN(len(paths))], max(-1, random.Int32N(6)-4)
		choices := []rawRequest{
			{jute.OpCreate, createReq(path, nil, 0)},
			{jute.OpCreate, createReq(path, nil, random.Int32N(4))},
			{jute.OpDelete, &jute.PathVersion{Path: path, Version: version}},
			setRequest(path, fmt.Sprint(i), version),
			{jute.OpSetACL, &jute.SetACLRequest{Path: path, Version: version, ACL: []jute.ACL{{Perms: 31 - 2*random.Int32N(3), Scheme: "world", ID: "anyone"}}}},
			{jute.OpMulti, &jute.Multi{Parts: []jute.Part{{Op: jute.OpCreate, Record: createReq(path, nil, 0)},
				{Op: jute.OpDelete, Record: &jute.PathVersion{Path: other, Version: version}}}}},
			{jute.OpExists, &jute.PathWatch{Path: path}},
		}
		requests = append(requests, choices[random.IntN(len(choices))])
	}
	pipelined, serial := newBurstServer(t, state.MinServedLevel, nil), newBurstServer(t, state.MinServedLevel, nil)
	for i, got := range pipelined.burst(t, requests...) {
		r := requests[i]
		want, _ := serial.client.call(r.op, r.rec)
		if hasStat := r.op == jute.OpSetData || r.op == jute.OpSetACL || r.op == jute.OpExists; hasStat && got.Err == jute.OK && want.Err == jute.OK {
			copy(got.body[16:32], want.body[16:32]) // ctime and mtime
		}
		if got.Err != want.Err || !slices.Equal(got.body, want.body) {
			t.Fatalf("request %d, %v %+v: got %v %x, want %v %x", i, r.op, r.rec, got.Err, got.body, want.Err, want.body)
		}
	}
	if n := pipelined.pipelines.Load(); n < 50 {
		t.Errorf("only %d pipelines", n)
	}
}

// Another client's write between the planning of a pipeline and its commit neither reorders it nor lets it pass an ACL.
func TestPipelineWithConcurrentWrite(t *testing.T) {
	setACL := func(perms int32) *statepb.Command {
		return &statepb.Command{Body: &statepb.Command_SetAcl{SetAcl: &statepb.SetAcl{Path: "/b", Version: -1, Acl: []*statepb.Acl{{Perms: perms, Scheme: "world", Id: "anyone"}}}}}
	}
	overwrite := &statepb.Command{Body: &statepb.Command_SetZnode{SetZnode: &statepb.SetZnode{Path: "/readonly", Version: -1}}}
	writes := []rawRequest{setRequest("/a", "", 0), setRequest("/b", "", 0), setRequest("/a", "", 1), {jute.OpDelete, &jute.PathVersion{Path: "/b", Version: 1}}}
	remove, create := &jute.PathVersion{Path: "/readonly"}, createReq("/readonly", nil, 0)
	for _, tc := range []struct {
		name     string
		rival    *statepb.Command
		requests []rawRequest
		want     []jute.Code
	}{
		{"the new ACL allows it", setACL(3), writes, []jute.Code{jute.OK, jute.OK, jute.OK, jute.OK}},
		{"the new ACL denies it", setACL(1), writes, []jute.Code{jute.OK, jute.NoAuth, jute.OK, jute.BadVersion}},
		{"the first request is stale", setACL(1), writes[1:3], []jute.Code{jute.NoAuth, jute.BadVersion}},
		{"a planned delete and recreate fails", overwrite, []rawRequest{{jute.OpDelete, remove}, {jute.OpCreate, create}, setRequest("/readonly", "", -1)},
			[]jute.Code{jute.BadVersion, jute.NodeExists, jute.NoAuth}},
		{"a planned multi fails", overwrite, []rawRequest{
			{jute.OpMulti, &jute.Multi{Parts: []jute.Part{{Op: jute.OpCreate, Record: createReq("/c", nil, 0)}, {Op: jute.OpDelete, Record: remove}, {Op: jute.OpCreate, Record: create}}}},
			setRequest("/readonly", "", -1), setRequest("/c", "", -1)}, []jute.Code{jute.OK, jute.NoAuth, jute.NoNode}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newBurstServer(t, state.MinServedLevel, nil)
			s.client.create("/a", "", 0)
			s.client.create("/b", "", 0)
			s.client.must(jute.OpCreate, &jute.CreateRequest{Path: "/readonly", ACL: []jute.ACL{{Perms: 1, Scheme: "world", ID: "anyone"}}})
			s.rivals <- tc.rival
			var got []jute.Code
			for _, m := range s.burst(t, tc.requests...) {
				got = append(got, m.Err)
			}
			if !slices.Equal(got, tc.want) || len(s.rivals) > 0 {
				t.Errorf("got %v, want %v; %d pipelines", got, tc.want, s.pipelines.Load())
			}
		})
	}
}

func TestPipelinedWritesNeedAuthentication(t *testing.T) {
	s := newBurstServer(t, state.MinServedLevel, func(c *zkcompat.Config) { c.SetACL = true })
	create := func(path string) rawRequest { return rawRequest{jute.OpCreate, createReq(path, nil, 0)} }
	got := s.burst(t, create("/consumers/g"), create("/app"), create("/config/users/eve"))
	if got[0].Err != jute.OK || got[1].Err != jute.OK || got[2].Err != jute.NoAuth {
		t.Errorf("with zookeeper.set.acl: %v", got)
	}

	s = newBurstServer(t, state.MinServedLevel, func(c *zkcompat.Config) { c.RequireSASL = true })
	if m, _ := s.client.call(jute.OpCreate, createReq("/app", nil, 0)); m.Err != jute.SASLRequired {
		t.Errorf("with SASL required: %v", m)
	}
	if closed, _ := s.client.closed(time.Minute); !closed {
		t.Error("the connection stays open")
	}
}

func TestPipelinedWritesAreValidated(t *testing.T) {
	s := newBurstServer(t, state.MaxLevel, nil)
	responses := s.burst(t,
		rawRequest{jute.OpCreate, createReq("/a", nil, 0)},
		rawRequest{jute.OpCreate, createFor("/b", "world", "ann")},
		rawRequest{jute.OpCreate, createReq("/c", nil, 0)})
	for i, want := range []jute.Code{jute.OK, jute.InvalidACL, jute.OK} {
		if responses[i].Err != want {
			t.Errorf("write %d: %v, want %v", i, responses[i].Err, want)
		}
	}
}
