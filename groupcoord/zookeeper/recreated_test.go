package zookeeper

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// writeOffset commits t/0 by a write to its znode.
func (c *consumer) writeOffset(offset int64) {
	const path = "/consumers/g/offsets/t/0"
	data := fmt.Append(nil, offset)
	if c.f.offset("t", 0) == "none" {
		c.f.createZnode(c.origin(), &pb.CreateZnode{Path: path, Data: data})
		return
	}
	set := &pb.SetZnode{Path: path, Data: data, Version: -1}
	c.f.must(&pb.Command{Origin: c.origin(), Body: &pb.Command_SetZnode{SetZnode: set}})
}

// sendOffset commits t/0 by OffsetCommit.
func (c *consumer) sendOffset(offset int64) { c.f.commit(committer, "t", 0, offset) }

// The owner of a deleted topic's partition commits its position, 77, around the topic's recreation. Only the
// marks of Apply, which cover JVM consumers, replace it whenever it arrives. Without them,
// Apply takes the start offset for a late commit. The position then stays, as it does in ZooKeeper.
func TestPositionOfAStaleOwnerInTheSharedView(t *testing.T) {
	timings := []func(f *fixture, commit func()){
		func(f *fixture, commit func()) { // while the topic is absent
			commit()
			f.createTopic("t", 1)
		},
		func(f *fixture, commit func()) { // before the coordinator has seen the new topic
			f.together(func() {
				f.createTopic("t", 1)
				commit()
			})
		},
		func(f *fixture, commit func()) { // while the start offset is in flight
			f.holdPuts = true
			f.createTopic("t", 1)
			commit()
			f.settleHeld()
		},
		func(f *fixture, commit func()) { // after the start offset
			f.createTopic("t", 1)
			commit()
		},
	}
	for name, tc := range map[string]struct {
		level        uint32
		memberID     string
		registration string
		want         string // the next owner's offset for each of the timings
	}{
		"JVM consumer":                   {state.MinServedLevel, "g_a", jvmReader, "0 0 0 0"},
		"kafka-node":                     {state.MinServedLevel, "g_a", kafkaNodeReader, "77 77 77 77"},
		"JVM consumer, newest level":     {state.MaxLevel, "g_a", jvmReader, "0 0 0 0"},
		"another format":                 {state.MaxLevel, "g_a", lookalikeReader, "77 77 77 77"},
		"another ID":                     {state.MaxLevel, "a", jvmReader, "77 77 77 77"},
		"another ID, marked at level 11": {11, "a", jvmReader, "77 0 0 0"},
	} {
		for api, commit := range map[string]func(*consumer, int64){
			"znode":        (*consumer).writeOffset,
			"OffsetCommit": (*consumer).sendOffset,
		} {
			// A generation announces the deletion only if the topic is absent for a while.
			for _, absentFor := range []time.Duration{0, 2 * maxDelay} {
				var got []string
				for _, recreate := range timings {
					f := newFixtureAt(t, tc.level)
					f.configure(state.LegacyAssignment, state.AssignByClient)
					f.createTopic("t", 1)
					a := f.connect("")
					a.id = tc.memberID
					a.registerIn("g", tc.registration)
					a.own("t", 0)
					commit(a, 5)
					f.deleteTopic("t")
					f.pass(absentFor)
					recreate(f, func() { commit(a, 77) })
					f.pass(maxDelay)
					a.release("t", 0)
					a.own("t", 0)
					got = append(got, f.offset("t", 0))
				}
				expect(t, fmt.Sprintf("%s, %s, absent for %v", name, api, absentFor), strings.Join(got, " "), tc.want)
			}
		}
	}
}
