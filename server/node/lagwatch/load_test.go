package lagwatch

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/server/node/peers"
)

// subscribe creates a group with one member at host h, which reads a topic and has not committed.
func (w *world) subscribe(group, client, topic string) {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{topic}}
	member := &pb.GroupMember{Id: "m", Client: client, Host: "h",
		Protocols: []*pb.GroupProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}}
	w.apply(&pb.Command{Body: &pb.Command_PutGroup{PutGroup: &pb.PutGroup{Group: group, Generation: 1, State: pb.GroupState_GROUP_STABLE,
		ProtocolType: "consumer", Protocol: "range", Members: []*pb.GroupMember{member}}}})
}

// abandon creates a group without members, which has committed an offset in t-0 from a client at host h.
func (w *world) abandon(group, client string, offset int64) {
	w.apply(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: group, Generation: -1, By: client + "@h",
		Items: []*pb.OffsetItem{{Topic: "t", Offset: offset}}}}})
}

func (w *world) skippedBy(group string) int64 {
	return w.tracker.skipped[topicKey{group: group, topic: "t"}]
}

func TestEachFetchIsReadOnceForAllGroups(t *testing.T) {
	const groups = 50
	for name, tc := range map[string]struct {
		client    func(n int) string
		wantBegin id.Offset // of the last group
	}{
		"own client IDs": {func(n int) string { return fmt.Sprint("client-", n) }, 20 + groups - 1},
		"one client ID":  {func(int) string { return "rdkafka" }, 20},
	} {
		w := newWorld(t)
		for n := range groups {
			w.subscribe(fmt.Sprint("cache-", n), tc.client(n), "t")
			w.abandon(fmt.Sprint("job-", n), tc.client(n), 10)
			w.fetches = append(w.fetches, fetch{client{tc.client(n), "h"}, id.Offset(20 + n), 100})
		}
		last := groupcoord.LagKey{Group: fmt.Sprint("cache-", groups-1), TopicPartition: w.replica.TopicPartition}
		for _, step := range []struct {
			name string
			run  func()
		}{
			{"a scrape before the first sample", func() { w.tracker.timings(new(w.moment())) }},
			{"a sample", func() { w.pass(sampleInterval) }},
			{"a sample after a deletion", func() { w.trim(15) }},
		} {
			w.fetchesRead = 0
			step.run()
			if w.fetchesRead != groups {
				t.Errorf("%s: %s read %d fetches, want %d", name, step.name, w.fetchesRead, groups)
			}
		}
		if r, _ := w.tracker.readerOf(last); r.begin != tc.wantBegin || r.reached != 100 {
			t.Errorf("%s: %+v, want it to begin at %d", name, r, tc.wantBegin)
		}
	}
}

// The dead groups sort before g, so that they are visited first, and they outnumber the limit.
func TestDeadGroupsHideNoSkippedRecords(t *testing.T) {
	const long = 2 * commitInterval
	for name, tc := range map[string]struct {
		happen func(*world)
		want   int64
	}{
		"hung member":           {func(w *world) { w.join(); w.fetch("c", 10); w.trim(40); w.pass(long) }, 30},
		"hung without a member": {func(w *world) { w.commit(10); w.fetch("c", 10); w.trim(40); w.pass(long) }, 30},
		"job resumes at the end": {func(w *world) {
			w.commit(10)
			w.pass(long)
			w.trim(40)
			w.pass(long)
			w.reset(10, 100, false)
			w.pass(long)
		}, 90},
		"reset beside namesakes": {func(w *world) { w.commit(10); w.reset(10, 100, true); w.trim(40); w.pass(long) }, 90},
	} {
		w := newWorld(t)
		w.tracker.losses.maxIdle = 3
		for n := range 5 {
			w.abandon(fmt.Sprint("dead-", n), "c", 1)
		}
		w.pass(long)
		w.trim(5)
		tc.happen(w)
		if got := w.skippedBy("g"); got != tc.want {
			t.Errorf("%s: %d records, want %d", name, got, tc.want)
		}
		for n := range 5 {
			if got := w.skippedBy(fmt.Sprint("dead-", n)); got != 39 {
				t.Errorf("%s: dead group %d has skipped %d records, want 39", name, n, got)
			}
		}
		if n := len(w.tracker.losses.all); n > 4 {
			t.Errorf("%s: %d losses are stored", name, n)
		}
	}
}

func TestUndecidedLossesAreNotLimited(t *testing.T) {
	w := newWorld(t)
	w.tracker.losses.maxIdle = 1
	w.abandon("a", "c", 10)
	w.abandon("b", "c", 10)
	w.fetch("c", 10)
	w.trim(40)
	w.pass(2 * commitInterval)
	if got := []int64{w.skippedBy("a"), w.skippedBy("b"), w.skippedBy("g")}; !slices.Equal(got, []int64{30, 30, 30}) {
		t.Errorf("skipped records: %v", got)
	}
}

func TestReadersWithMembersAreNotLimited(t *testing.T) {
	w := newWorld(t)
	w.tracker.readers.maxIdle = 1
	w.commit(100)
	for n := range 3 {
		w.subscribe(fmt.Sprint("cache-", n), "c", "t")
	}
	w.fetch("c", 100)
	w.pass(time.Minute)
	timings := w.tracker.timings(new(w.moment()))
	if len(timings) != 4 || slices.ContainsFunc(timings, func(l groupcoord.LagTiming) bool { return l.Seconds != 0 }) {
		t.Errorf("all groups have read everything, but got %+v", timings)
	}
}

func TestPositionsKeepTheMostRecent(t *testing.T) {
	table := newPositions[int]()
	table.maxIdle = 2
	expect := func(want ...string) {
		t.Helper()
		var got []string
		for key := range table.all {
			got = append(got, key.Group)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	put := func(group string, r recency, sample int) { table.put(groupcoord.LagKey{Group: group}, 0, r, sample) }
	put("a", 20, 1)
	put("b", 10, 1)
	put("c", 10, 1)
	put("d", inUse, 1)
	expect("a", "b", "d")
	put("c", 30, 1)
	expect("a", "c", "d")
	put("a", inUse, 1) // which frees a slot
	put("b", 10, 1)
	expect("a", "b", "c", "d")
	put("b", 40, 2)
	put("d", 35, 2)
	expect("a", "b", "d")
	put("a", 5, 2)
	expect("b", "d")
	put("e", inUse, 2)
	put("b", 40, 3)
	table.prune(3)
	put("f", 1, 3)
	expect("b", "f")
}

func TestLookupOfManyGroupsIsSplit(t *testing.T) {
	const partitions = 1000
	const groups = 2*positionsPerRequest/partitions + 1
	w := newWorld(t)
	topicID := id.TopicID{1}
	w.apply(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: "wide", TopicId: topicID[:],
		Assignments: slices.Repeat([]*pb.Assignment{{Replicas: []int32{1}}}, partitions)}}})
	names := []string{"g"} // it needs no details
	for n := range groups {
		names = append(names, fmt.Sprint("cache-", n))
		w.subscribe(names[n+1], "c", "wide")
	}
	var sizes []int
	for _, req := range requestsFor(w.state.View(), names, false)[1] {
		sizes = append(sizes, len(req.Groups))
	}
	if !slices.Equal(sizes, []int{groups / 2, groups / 2, 1}) {
		t.Errorf("the requests have %v groups", sizes)
	}
}

func TestLookupTimeoutAppliesToEachRequest(t *testing.T) {
	view := newWorld(t).state.View()
	requests := slices.Repeat([]request{{Partitions: map[string][]int32{"t": {0}}}}, 3)
	for name, tc := range map[string]struct {
		hangsAt, wantAsked int
		wantEnd            id.Offset
	}{
		"slow leader": {wantAsked: 3, wantEnd: 100},
		"hung leader": {hangsAt: 2, wantAsked: 2, wantEnd: -1},
	} {
		synctest.Test(t, func(t *testing.T) {
			asked, released := make(chan struct{}, len(requests)), make(chan struct{})
			defer close(released)
			logs := askLeaders(t.Context(), map[id.BrokerID][]request{1: requests}, func(context.Context, id.BrokerID, request) response {
				asked <- struct{}{}
				if len(asked) == tc.hangsAt {
					<-released
				} else {
					time.Sleep(peers.QueryTimeout * 3 / 4)
				}
				return response{Ranges: map[string][]id.Offset{"t": {0, 100}}}
			})
			end := groupcoord.MeasureLag(view, "g", logs)[0].Partitions[0].End
			if end != tc.wantEnd || len(asked) != tc.wantAsked {
				t.Errorf("%s: the log ends at %d after %d requests", name, end, len(asked))
			}
		})
	}
}
