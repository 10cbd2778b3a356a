package state

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"weak"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// wideFixture creates topic t with many partitions, and returns their numbers.
func wideFixture(t *testing.T, partitions int32) (*fixture, []int32) {
	f := newFixture(t)
	f.broker(1, "a")
	var replicas [][]int32
	for range partitions {
		replicas = append(replicas, []int32{1})
	}
	f.ok(mkTopic("t", 1, replicas...))
	return f, AllPartitions(partitions)
}

// Existing transactional IDs may exceed the metadata limit by a bounded amount. Large transactions
// leave space for ordinary ones.
func TestTransactionsHaveABound(t *testing.T) {
	const ids, partitions = 30, 400
	f, all := wideFixture(t, partitions)
	f.ok(commitOf("", -1, pb.OffsetOrigin_ORIGIN_KAFKA, "c@h", 1, all...))
	var producers []*producer
	for i := range ids {
		producers = append(producers, f.start(fmt.Sprint(strings.Repeat("x", 200), i)))
	}
	ordinary := f.start("usual")
	f.ok(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: GroupConfigs, Name: "fills", Entries: []*pb.ConfigEntry{{Name: "n", Value: strings.Repeat("x", 400_000)}}}}})
	limit := f.s.View().ClientBytes() - 1
	// try applies c unless View.Full rejects it for exceeding the limit.
	try := func(c *pb.Command) bool {
		fits := f.s.View().Full(c, limit) == ""
		if fits {
			f.ok(c)
		}
		return fits
	}
	for name, grow := range map[string]func(*producer) *pb.Command{
		"partitions": func(p *producer) *pb.Command { return p.add(all...) },
		"offsets": func(p *producer) *pb.Command {
			c := p.stage("g", 0, 2)
			c.GetStageOffsets().Offsets = commitOf("", -1, pb.OffsetOrigin_ORIGIN_KAFKA, "c@h", 2, all...).GetCommitOffsets()
			return c
		},
	} {
		accepted := 0
		for accepted < ids && try(grow(producers[accepted])) {
			accepted++
		}
		if accepted == 0 || accepted*partitions*200 > limit/2 {
			t.Fatalf("%s: %d transactions were accepted beyond %d bytes", name, accepted, limit)
		}
		if !try(grow(producers[0])) {
			t.Errorf("%s: a retry was rejected", name)
		}
		if !try(ordinary.add(all[:100]...)) || !try(ordinary.stage("g", 0, 3)) {
			t.Errorf("%s: an ordinary transaction was rejected", name)
		}
		for _, p := range append(producers[:accepted:accepted], ordinary) {
			if !try(p.end(true, false)) {
				t.Fatalf("%s: a transaction cannot end", name)
			}
		}
		f.writeMarkers()
	}
	for _, p := range producers {
		try(p.add(all[:150]...))
	}
	if bytes := f.s.View().ClientBytes(); bytes < limit+limit/2 || bytes > 2*limit {
		t.Errorf("with ordinary transactions the metadata has %d bytes, and max.metadata.bytes is %d", bytes, limit)
	}
}

// A name that is stored per partition is checked against the limit before it is copied.
func TestOneCommandDoesNotMultiplyAName(t *testing.T) {
	const limit = 100_000
	f, all := wideFixture(t, 100)
	long := strings.Repeat("x", 10_000)
	shares := &pb.SetShareOffsets{Group: long}
	for _, n := range all {
		shares.Offsets = append(shares.Offsets, &pb.ShareOffset{Topic: "t", Partition: n})
	}
	commits, stages := commitOf("", -1, pb.OffsetOrigin_ORIGIN_KAFKA, "c@h", 1, all...), f.start("x").stage(long, 0, 1)
	commits.GetCommitOffsets().Group, stages.GetStageOffsets().Offsets = long, commits.GetCommitOffsets()
	for name, c := range map[string]*pb.Command{
		"of a transaction": f.start(long).add(all...), "of a share group": {Body: &pb.Command_SetShareOffsets{SetShareOffsets: shares}},
		"of a group": commits, "of a group in a transaction": stages,
	} {
		if f.s.View().Full(c, limit) == "" {
			t.Errorf("the name %s was accepted for each partition", name)
		}
	}
}

// An offset records its committer in bounded space.
func TestOffsetsDoNotKeepLongConsumerIDs(t *testing.T) {
	long := strings.Repeat("x", 10_000)
	for _, level := range []uint32{CommitterLevel - 1, CommitterLevel} {
		f := foundedAt(t, level)
		who := f.consumers("g", long, "b")
		write := func(member string, c *pb.Command) {
			c.Origin = who[member]
			f.ok(c)
		}
		f.ok(claimAs(who["b"], "0", "b-0"))
		write(long, create("/consumers/g/offsets/t/0", "1"))
		write(long, set("/consumers/g/offsets/t/0", "2", -1)) // the committer is still recognized
		if o, _ := f.s.View().Offset("g", "t", 0); o.Offset != 2 || (o.By == long) != (level < CommitterLevel) {
			t.Errorf("level %d: offset %d by an id of %d bytes", level, o.Offset, len(o.By))
		}
	}
}

// A replaced offset no longer counts, so other offsets of its commit must not keep it in memory.
func TestReplacedOffsetsAreCollected(t *testing.T) {
	f := transactionalFixture(t)
	f.ok(commitOf("", -1, pb.OffsetOrigin_ORIGIN_KAFKA, "c@h", 1, 0, 1))
	o, _ := f.s.View().Offset("g", "t", 0)
	first := weak.Make(o)
	f.ok(commit("g", "t", 0, 2))
	runtime.GC()
	if first.Value() != nil {
		t.Error("the replaced offset was not garbage collected")
	}
	runtime.KeepAlive(f)
}

// Every group field whose length a client controls counts towards the metadata limit.
func TestGroupSizeCountsClientFields(t *testing.T) {
	long := strings.Repeat("x", 10_000)
	for name, bytes := range map[string]int{
		"ProtocolType":        (&Group{ProtocolType: long}).size(),
		"Protocol":            (&Group{Protocol: long}).size(),
		"Leader":              (&Group{Leader: long}).size(),
		"Rebalance.WaitedFor": (&Group{Rebalances: []*Rebalance{{WaitedFor: long}}}).size(),
		"Member.Principal":    (&Member{Principal: long}).size(),
	} {
		if bytes < len(long) {
			t.Errorf("%s: %d bytes", name, bytes)
		}
	}
}

// A generation copies the registrations of ZooKeeper-based consumers and may list all topics. The
// limit applies to it and to new consumers.
func TestGenerationsCountTowardsTheLimit(t *testing.T) {
	f := transactionalFixture(t)
	f.consumers("g", "a")
	c := publish(1, "a")
	for i := range 100 {
		c.GetPublishGeneration().Topics = append(c.GetPublishGeneration().Topics, fmt.Sprintf("%0200d", i))
	}
	f.ok(c)
	v, joins := f.s.View(), create("/consumers/g/ids/b", string(jvm("t")))
	if v.ClientBytes() < 100*200 {
		t.Errorf("the group's size is %d bytes", v.ClientBytes())
	}
	if v.Full(joins, v.ClientBytes()-1) != "" || v.Full(joins, v.ClientBytes()/2) == "" {
		t.Error("a ZooKeeper-based consumer is not limited like other members")
	}
}
