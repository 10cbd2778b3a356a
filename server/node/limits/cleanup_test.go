package limits

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// metadata applies commands at once, with the date now.
type metadata struct {
	t     *testing.T
	mu    sync.Mutex
	state *state.State
	now   time.Time
}

// newMetadata starts two hours ago, so that its first znodes are idle after age.
func newMetadata(t *testing.T, paths ...string) *metadata {
	m := &metadata{t: t, state: state.New(), now: time.Now().Add(-2 * time.Hour)}
	m.do(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "clusterclusterclusterc", Level: state.MinServedLevel}}})
	for _, path := range paths {
		m.create(path)
	}
	return m
}

func (m *metadata) view() *state.View {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.View()
}

func (m *metadata) apply(_ context.Context, cmd *pb.Command) (*pb.Result, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	cmd.Version = state.CommandVersion
	entry, err := proto.Marshal(&pb.Entry{WallMs: m.now.UnixMilli(), Commands: []*pb.Command{cmd}})
	if err != nil {
		return nil, err
	}
	return m.state.Apply(m.state.View().Index()+1, 1, entry).Settled[0].Result, nil
}

func (m *metadata) do(cmd *pb.Command) {
	result, err := m.apply(m.t.Context(), cmd)
	if err != nil || result.Code != pb.Code_OK {
		m.t.Errorf("%v: %v, %v", cmd, result, err)
	}
}

func (m *metadata) create(path string) {
	open := []*pb.Acl{{Perms: 31, Scheme: "world", Id: "anyone"}}
	m.do(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Acl: open}}})
}

func (m *metadata) recreate(path string) {
	m.do(&pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: path, Version: -1}}})
	m.create(path)
}

func (m *metadata) write(path string) {
	m.do(&pb.Command{Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: path, Version: -1}}})
}

// age lets two hours pass.
func (m *metadata) age() {
	m.now = m.now.Add(2 * time.Hour)
	m.do(&pb.Command{Body: &pb.Command_Tick{Tick: &pb.Tick{}}})
}

func (m *metadata) cleaner() Cleaner {
	return Cleaner{View: m.view, Date: date.Alone(clock.System{}), Propose: m.apply, Coordinate: m.apply}
}

func (m *metadata) exists(path string) bool {
	_, ok := m.view().Znode(path)
	return ok
}

func idleFor1h(kind, match string) usage.Cleanup {
	return usage.Cleanup{Kind: kind, Match: match, IdleMs: time.Hour.Milliseconds()}
}

func TestCleanupDeletesOnlyIdleUnprotectedDescendants(t *testing.T) {
	kept := []string{"/app", "/app/secured", "/app/secured/old", "/app/busy", "/app/busy/new", "/application", "/application/old"}
	m := newMetadata(t, append(kept, "/app/old")...)
	readOnly := []*pb.Acl{{Perms: 1, Scheme: "world", Id: "anyone"}}
	m.do(&pb.Command{Body: &pb.Command_SetAcl{SetAcl: &pb.SetAcl{Path: "/app/secured", Acl: readOnly, Version: -1}}})
	m.age()
	m.write("/app/busy/new")
	for _, dryRun := range []bool{true, false} {
		req := idleFor1h(usage.Znodes, "/app")
		req.DryRun = dryRun
		done, err := m.cleaner().Cleanup(t.Context(), m.view(), req)
		if err != nil || done.Deleted != 1 || m.exists("/app/old") != dryRun {
			t.Errorf("dry run %t: got %+v, %v; /app/old exists: %t", dryRun, done, err, m.exists("/app/old"))
		}
	}
	for _, path := range kept {
		if !m.exists(path) {
			t.Errorf("%s was deleted", path)
		}
	}
}

func TestRefusedCleanupProposesNothing(t *testing.T) {
	m := newMetadata(t, "/app", "/app/old")
	expectRefusal := func(kind, match, refusal string) {
		t.Helper()
		before := m.view()
		_, err := m.cleaner().Cleanup(t.Context(), before, idleFor1h(kind, match))
		if err == nil || !strings.Contains(err.Error(), refusal) || m.view().Index() != before.Index() {
			t.Errorf("%s %s: got %v, want %q and no command", kind, match, err, refusal)
		}
	}
	m.age()
	for _, path := range []string{"/", "/consumers", "/brokers/topics", "/config", "/zookeeper", "/zookeeper/quota"} {
		expectRefusal(usage.Znodes, path, "the cluster's own znodes")
	}
	expectRefusal(usage.Znodes, "/app/", "invalid path")
	expectRefusal(usage.Znodes, "/missing", "does not exist")
	m.age() // the controller's clock is now ahead
	expectRefusal(usage.Znodes, "/app", "ages cannot be determined")
	expectRefusal(usage.Groups, "old-", "ages cannot be determined")
}

func TestCleanupKeepsAZnodeThatIsUsedAfterItsSelection(t *testing.T) {
	for name, tc := range map[string]struct {
		use      func(*metadata, string)
		inFlight bool // the use directly precedes the deletion in the log
	}{
		"recreated before the proposal": {(*metadata).recreate, false},
		"written during the proposal":   {(*metadata).write, true},
		"recreated during the proposal": {(*metadata).recreate, true},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMetadata(t, "/app", "/app/job")
			m.age()
			selected := m.view()
			cleaner := m.cleaner()
			if tc.inFlight {
				cleaner.Propose = func(ctx context.Context, cmd *pb.Command) (*pb.Result, error) {
					tc.use(m, "/app/job")
					return m.apply(ctx, cmd)
				}
			} else {
				tc.use(m, "/app/job")
			}
			done, err := cleaner.Cleanup(t.Context(), selected, idleFor1h(usage.Znodes, "/app"))
			if err != nil || len(done.Examples) != 1 || done.Kept != 1 || !m.exists("/app/job") {
				t.Errorf("got %+v, %v; want a znode that was selected and kept", done, err)
			}
		})
	}
}
