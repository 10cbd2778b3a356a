// Package scale measures how the cost of operations grows: `make bench-scale`.
//
// BenchmarkScale runs metadata operations beside N and 10 N unrelated objects. An operation's cost
// covers Apply, the group coordinator and the controller, which all clients share. The goal is a ratio
// of at most 1.5. B-trees get deeper, so it is above 1.
//
// BenchmarkGroupSize makes a group itself ten times as large. The goal is a ratio of at most 15.
package scale

import (
	"flag"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var objects = flag.Int("objects", 1000, "N, the smaller number of unrelated objects of each kind")

// Each operation leaves the metadata at the size at which it found it.
var operations = []struct {
	name string
	run  func(*leader)
}{
	{"create and delete a topic", func(l *leader) {
		l.createTopic("scratch")
		l.commit("own", "scratch")
		l.deleteTopic("scratch", time.Millisecond)
	}},
	{"alter a topic's configuration", func(l *leader) {
		l.do(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: "topics", Name: "own", Entries: []*pb.ConfigEntry{{Name: "retention.ms", Value: "1"}}}}})
	}},
	{"commit an offset", func(l *leader) { l.commit("own", "own") }},
	{"lower offsets after data loss", func(l *leader) {
		l.commit("own", "own")
		t, _ := l.state.View().Topic("own")
		l.do(&pb.Command{Body: &pb.Command_LowerOffsets{LowerOffsets: &pb.LowerOffsets{TopicId: t.ID[:]}}})
	}},
	{"create and delete a group", func(l *leader) {
		l.commit("scratch", "own")
		l.do(&pb.Command{Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: "scratch"}}})
	}},
	{"join and leave a group", func(l *leader) {
		l.heartbeat("live", "own", 0)
		l.heartbeat("live", "own", -1)
	}},
	{"disconnect while joining", func(l *leader) {
		request := l.sendHeartbeat("live", "own", 0)
		l.actions = append(l.actions, l.coordinator.Cancel(l.state.View(), request, l.now)...)
		l.pass(time.Millisecond)
	}},
	{"join and leave by ZooKeeper", func(l *leader) {
		l.do(&pb.Command{Body: &pb.Command_CloseSession{CloseSession: &pb.CloseSession{Session: l.joinByZooKeeper("old", "own"), AttachEpoch: 1}}})
		l.await("an empty generation", func(v *state.View) bool { g, _ := v.ZooKeeperGroup("old"); return g.Shows("m") == nil })
	}},
	{"create and expire a session", func(l *leader) {
		session := id.SessionID(l.createSession(10 * time.Millisecond))
		l.await("an expiry", func(v *state.View) bool { _, alive := v.Session(session); return !alive })
	}},
	{"initialize a transactional ID", func(l *leader) { l.initTransactionalID("own") }},
}

// BenchmarkScale prints the best time of each operation over alternating rounds, which excludes garbage
// collection and other processes.
func BenchmarkScale(b *testing.B) {
	const rounds, repeats = 100, 5
	leaders := []*leader{newLeader(b, *objects), newLeader(b, 10**objects)}
	fmt.Printf("| Operation | N = %d | 10 N | Ratio |\n|---|---|---|---|\n", *objects)
	for _, op := range operations {
		runtime.GC()
		var times [2][]time.Duration
		for range rounds {
			for i, l := range leaders {
				start := time.Now()
				for range repeats {
					op.run(l)
				}
				times[i] = append(times[i], time.Since(start)/repeats)
			}
		}
		few, many := slices.Min(times[0]).Seconds()*1e6, slices.Min(times[1]).Seconds()*1e6
		fmt.Printf("| %s | %.1f µs | %.1f µs | %.2f |\n", op.name, few, many, many/few)
	}
}

// Allocated bytes reveal most scans and, unlike time, do not depend on the machine's load. The trees of
// so few objects differ much in depth, so the limit is looser than the benchmark's goal.
func TestAllocationsDoNotFollowUnrelatedObjects(t *testing.T) {
	few, many := newLeader(t, 60), newLeader(t, 600)
	for _, op := range operations {
		allocated := func(l *leader) uint64 {
			var before, after runtime.MemStats
			op.run(l)
			runtime.ReadMemStats(&before)
			for range 20 {
				op.run(l)
			}
			runtime.ReadMemStats(&after)
			return after.TotalAlloc - before.TotalAlloc
		}
		if a, b := allocated(few), allocated(many); b > 2*a {
			t.Errorf("%s: %d bytes, and %d beside ten times as many unrelated objects", op.name, a, b)
		}
	}
}
