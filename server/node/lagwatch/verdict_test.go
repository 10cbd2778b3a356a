package lagwatch

import (
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Allocations stand for the work.
func TestCaughtUpGroupsAreCheapUntilRecordsArrive(t *testing.T) {
	const groups = 50
	b := newBacklog(t)
	for i := range groups {
		b.putGroup(fmt.Sprint("app-", i), consumerMember("a", 0, 1, 2, 3))
	}
	var d detector
	var log logRange
	check := func() {
		b.now += sampleInterval
		d.check(scene{Now: b.now, View: b.state.View(), MovesElsewhere: noMoves,
			Log: func(tp id.TopicPartition) (logRange, bool) { return log, tp.Topic == "backlog" }}.sample())
	}
	const samples = int(stalledAfter / sampleInterval)
	caughtUp := testing.AllocsPerRun(2*samples, check)
	log = logRange{lastStable: 1, highWatermark: 1}
	lagging := testing.AllocsPerRun(samples-1, check) // it makes one more call to warm up
	if caughtUp > 0.75*lagging {
		t.Errorf("a sample makes %v allocations without lag, and %v with it", caughtUp, lagging)
	}
	if n := len(d.found()); n > 0 {
		t.Errorf("%d stalls before the limit", n)
	}
	check()
	if n := len(d.found()); n != 4*groups {
		t.Errorf("%d stalls at the limit, want %d", n, 4*groups)
	}
}

// course gives an offset for each second.
type course func(second int) id.Offset

func perSecond(n int) course { return func(second int) id.Offset { return id.Offset(n * second) } }

func (c course) until(last int) course {
	return func(second int) id.Offset { return c(min(second, last)) }
}

func (c course) every(seconds int) course {
	return func(second int) id.Offset { return c(second - second%seconds) }
}

// at follows a course only at some times, which are in order.
func (c course) at(times ...int) course {
	return func(second int) id.Offset {
		offset := c(0)
		for _, at := range times {
			if at <= second {
				offset = c(at)
			}
		}
		return offset
	}
}

func (c course) plus(n id.Offset, from int) course {
	return func(second int) id.Offset {
		if second < from {
			return c(second)
		}
		return c(second) + n
	}
}

// reading is a partition of member a.
type reading struct{ end, fetched, committed course }

// play gives each partition its own broker, and returns the second at which the first was first stalled, or 0.
func (b *backlog) play(partitions []reading, isPeerOld bool) (stalledAt int, stillFetches bool) {
	for second := 5; second <= 900; second += 5 {
		b.now = time.Duration(second) * time.Second
		fetches := map[id.TopicPartition][]fetch{}
		for n, r := range partitions {
			fetches[id.TopicPartition{Topic: "backlog", Partition: int32(n)}] = []fetch{fetchBy("a", "h", r.fetched(second))}
			commit := &pb.CommitOffsets{Group: "app", Generation: -1, By: "a@h",
				Items: []*pb.OffsetItem{{Topic: "backlog", Partition: int32(n), Offset: int64(r.committed(second))}}}
			if g, _ := b.state.View().Group("app"); g != nil && len(g.Members) > 0 {
				commit.Member, commit.Generation = g.Members[0].ID, 1
			}
			b.apply(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: commit}})
		}
		for n, r := range partitions {
			log := func(tp id.TopicPartition) (logRange, bool) {
				return logRange{0, r.end(second), r.end(second)}, tp.Topic == "backlog" && int(tp.Partition) == n
			}
			elsewhere := func(owners []Owner) []Move {
				moves := b.brokers[1-n].moves(b.now, owners)
				for i := range moves {
					if isPeerOld {
						moves[i].Commits = nil
					}
				}
				return moves
			}
			b.brokers[n].check(scene{Now: b.now, View: b.state.View(), Fetches: fetches, Log: log, MovesElsewhere: elsewhere}.sample())
		}
		if found := b.brokers[0].found(); len(found) > 0 {
			return second, found[0].StillFetches
		}
	}
	return 0, false
}

func TestVerdict(t *testing.T) {
	w, slow := perSecond(10), perSecond(4)
	healthy := reading{w, w, w}
	polling := func(c course) reading { return reading{w, c, c} }
	rare := course(func(second int) id.Offset { return id.Offset(second / 200) })
	busyLater, fewMore, lastBurst := rare.plus(500, 700).plus(500, 760), w.until(100).plus(40, 150).plus(20, 200), w.until(100).plus(500, 105)
	for name, tc := range map[string]struct {
		partitions                   []reading
		at                           int
		stillFetches, old, zooKeeper bool
	}{
		"healthy":                      {partitions: []reading{healthy}},
		"frozen":                       {partitions: []reading{polling(w.until(100))}, at: 175},
		"frozen, commits every minute": {partitions: []reading{{w, w.until(130), w.every(60).until(130)}}, at: 205},
		"frozen before a burst":        {partitions: []reading{{w.until(100).plus(5000, 200), w.until(100), w.until(100)}}, at: 270},
		"slow, then frozen":            {partitions: []reading{polling(slow.until(100))}, at: 170},

		"long polls":               {partitions: []reading{polling(slow.at(60, 180, 400, 620, 840))}},
		"growing polls":            {partitions: []reading{polling(slow.at(15, 50, 140, 360, 600, 840))}},
		"a short poll in between":  {partitions: []reading{polling(slow.at(60, 65, 160, 390, 620, 850))}},
		"long polls, then frozen":  {partitions: []reading{polling(slow.at(60, 180))}, at: 470},
		"short polls, then frozen": {partitions: []reading{polling(w.every(15).until(105))}, at: 180},
		"one pause, then frozen":   {partitions: []reading{polling(slow.at(5, 10, 15, 20, 25, 45, 50))}, at: 120},
		"long polls elsewhere":     {partitions: []reading{polling(perSecond(0)), polling(slow.at(60, 150, 370, 600, 830))}},
		"commits by a timer":       {partitions: []reading{polling(slow.at(60, 180))}, zooKeeper: true, at: 130},

		"hung, prefetches":           {partitions: []reading{{w, w, w.until(100)}}, at: 175, stillFetches: true},
		"hung, commits every minute": {partitions: []reading{{w, w, w.every(60).until(180)}}, at: 350, stillFetches: true},
		"has committed once":         {partitions: []reading{{w, w, w.at(20)}}},
		"commits every five minutes": {partitions: []reading{{w, w, w.every(300)}}},
		"commits by count":           {partitions: []reading{{fewMore, fewMore, w.until(100)}}},
		"no more records":            {partitions: []reading{{lastBurst, lastBurst, w.until(100)}}},
		"few records":                {partitions: []reading{{busyLater, busyLater, rare.every(300).plus(1000, 790)}}},

		"paused":                   {partitions: []reading{polling(w.until(100)), healthy}, at: 175},
		"paused, with an old peer": {partitions: []reading{polling(w.until(100)), healthy}, old: true},
		"dead thread":              {partitions: []reading{{w, w, w.until(100)}, healthy}, at: 175, stillFetches: true},
		"one at a time":            {partitions: []reading{polling(w.until(100)), polling(slow)}},
		"one at a time, buffered":  {partitions: []reading{{w, w, w.until(100)}, {w, w, slow}}},
		"the same, an old peer":    {partitions: []reading{{w, w, w.until(100)}, {w, w, slow}}, old: true},
	} {
		b := newBacklog(t)
		if tc.zooKeeper {
			b.claim("aaaa", "0000")
		} else {
			b.assign("aaaa", classicMember)
		}
		if at, stillFetches := b.play(tc.partitions, tc.old); at != tc.at || stillFetches != tc.stillFetches {
			t.Errorf("%s: stalled at %d s, still fetches: %v; want %d s, %v", name, at, stillFetches, tc.at, tc.stillFetches)
		}
	}
}

func TestVerdictNeedsTheHabitOfThePresentOwner(t *testing.T) {
	w, polls := perSecond(10), perSecond(4).at(60, 180)
	b := newBacklog(t)
	b.assign("aaaa", classicMember)
	replacedOnce := func(second int) id.Offset {
		if second == 200 {
			b.assign("bbbb", classicMember)
		}
		return polls(second)
	}
	if at, _ := b.play([]reading{{w, replacedOnce, polls}}, false); at != 250 {
		t.Errorf("the successor of a slow member is stalled at %d s, want 250 s", at)
	}

	b = newBacklog(t)
	member := classicMember("a")
	member.Assignment = []byte("unknown format")
	b.putGroup("app", member)
	if at, _ := b.play([]reading{{w, w, w.until(100)}}, false); at != 0 {
		t.Errorf("an unknown owner, which may commit in other partitions, is stalled at %d s", at)
	}
}

// The member began at the end, and has lost its connection.
func TestGroupWithoutLagIsNotStalled(t *testing.T) {
	b := newBacklog(t)
	b.assign("aaaa", classicMember)
	var d detector
	log := func(tp id.TopicPartition) (logRange, bool) { return logRange{0, 100, 100}, tp.Topic == "backlog" }
	for ; b.now <= 2*stalledAfter; b.now += sampleInterval {
		d.check(scene{Now: b.now, View: b.state.View(), Log: log, Begin: 100, MovesElsewhere: noMoves}.sample())
	}
	if found := d.found(); len(found) > 0 {
		t.Error(found)
	}
}
