package round

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// entry is a record or a transaction marker.
type entry struct {
	offset         id.Offset
	epoch          id.LeaderEpoch
	producer       int64  // 0 outside transactions
	key, value     string // a tombstone has no value
	marker, commit bool
}

// testPartition has two replicas that roll and compact independently.
type testPartition struct {
	c        *testCluster
	topic    string
	key      state.TopicIDPartition
	replicas [brokers]*log.Log
	codecs   *record.Codecs

	history    []entry // by offset, and never compacted
	start      id.Offset
	cuts       map[id.Index][]entry // what clients could read at each barrier
	beforeRead func()

	copyDisabled bool // suspends tiering
}

func newPartition(c *testCluster, topic string, key state.TopicIDPartition) *testPartition {
	p := &testPartition{c: c, topic: topic, key: key, codecs: record.NewCodecs(0), cuts: map[id.Index][]entry{}}
	for b := range p.replicas {
		l, _, err := log.Open(vfs.NewMem(time.Now), "/log", log.Config{SegmentBytes: int64(400 + 300*b)}, 0)
		p.replicas[b] = must(l, err)
	}
	return p
}

func (p *testPartition) row() *state.Partition {
	row, _ := p.c.view.Load().Partition(p.topic, p.key.Partition)
	return row
}

func (p *testPartition) tier() state.Tier {
	if row, ok := p.c.view.Load().Tier(p.key.Topic, p.key.Partition); ok {
		return *row
	}
	return state.Tier{}
}

func (p *testPartition) end() id.Offset { return id.Offset(len(p.history)) }

func (p *testPartition) append(e entry) {
	e.offset, e.epoch = p.end(), p.row().LeaderEpoch
	header, rec := record.PlainHeader(), record.Record{Timestamp: 1, Key: []byte(e.key)}
	if e.producer != 0 {
		header.ProducerID, header.ProducerEpoch, header.BaseSequence, header.Transactional = e.producer, 0, int32(e.offset), true
	}
	if e.value != "" {
		rec.Value = []byte(e.value)
	}
	batch := must(p.codecs.Build(nil, header, []record.Record{rec}))
	if e.marker {
		batch = must(record.AppendMarker(nil, record.Marker{ProducerID: e.producer, Commit: e.commit, Timestamp: 1}))
	}
	record.Batch(batch).Assign(e.offset, e.epoch)
	for _, l := range p.replicas {
		must(l.AppendAsFollower(batch, 0))
	}
	p.history = append(p.history, e)
}

func (p *testPartition) produce(records int) {
	for range records {
		p.append(entry{key: "k", value: fmt.Sprint(p.end())})
	}
}

// compact runs the cleaner on one replica. The next run that finds new records removes tombstones.
func (p *testPartition) compact(b id.BrokerID) {
	check(p.replicas[b].Roll(0))
	must(p.replicas[b].Cleaner().Compact(p.c.t.Context(), log.CompactRules{UpTo: p.end(), Now: 1, DeletesTo: log.All, MemoryBytes: 1 << 16}))
}

func (p *testPartition) elect(b id.BrokerID) {
	p.c.do(&pb.Command{Body: &pb.Command_ElectLeaders{ElectLeaders: &pb.ElectLeaders{Elections: []*pb.Election{{
		TopicId: p.key.Topic[:], Partition: p.key.Partition, PartitionEpoch: int32(p.row().Epoch), Leader: int32(b), Isr: []int32{0, 1}}}}}})
}

// electUncleanly elects the other replica, and loses the records from an offset on.
func (p *testPartition) electUncleanly(end id.Offset) {
	p.elect(1 - p.row().Leader)
	for _, l := range p.replicas {
		must(l.TruncateTo(end))
	}
	p.history = slices.Clone(p.history[:end])
}

func (p *testPartition) evictBelow(offset id.Offset) {
	for _, l := range p.replicas {
		check(l.Retention().SetLogStart(offset, 0))
	}
}

func (p *testPartition) deleteBelow(offset id.Offset) {
	p.start = offset
	if p.topic == "tiered" {
		p.c.do(&pb.Command{Body: &pb.Command_AdvanceTierStarts{AdvanceTierStarts: &pb.AdvanceTierStarts{Partitions: []*pb.TierStart{{
			TopicId: p.key.Topic[:], Partition: p.key.Partition, LeaderEpoch: int32(p.row().LeaderEpoch), Start: int64(offset)}}}}})
	}
	p.evictBelow(offset)
}

func (p *testPartition) cut(barrier id.Index) *tier.Cut {
	row := p.row()
	l := p.replicas[row.Leader]
	stable := max(l.LogStart(), l.FirstUnstable(p.end()))
	p.cuts[barrier] = p.history[p.start:]
	return &tier.Cut{
		LeaderEpoch: row.LeaderEpoch, Start: l.LogStart(), Sealed: max(l.LogStart(), l.BaseOf(stable)), Stable: stable, End: p.end(),
		Cleaned: max(l.CleanedTo(), l.DeletesFrom()), Tiered: p.topic == "tiered" && !p.copyDisabled, Log: leaderLog{l, p, row.LeaderEpoch},
	}
}

// leaderLog is a tier.Log.
type leaderLog struct {
	*log.Log
	p     *testPartition
	epoch id.LeaderEpoch
}

func (l leaderLog) Read(from, upTo id.Offset, maxBytes int, _ []byte) (tier.Batches, error) {
	if l.p.beforeRead != nil {
		l.p.beforeRead()
	}
	if l.p.row().LeaderEpoch != l.epoch {
		return tier.Batches{}, tier.ErrNewBarrier
	}
	e, err := l.ReadExcerpt(log.Fetch{Offset: from, UpTo: upTo, MaxBytes: maxBytes, MinOneBatch: true})
	if errors.Is(err, log.ErrOffsetOutOfRange) {
		err = tier.ErrDeleted
	}
	out := tier.Batches{Data: e.Batches, End: upTo, ModTime: e.ModTime}
	if len(e.Batches) > 0 {
		out.End = log.LastOffset(e.Batches) + 1
	}
	for _, a := range e.Aborted {
		out.Aborted = append(out.Aborted, tier.RemoteAbort(a))
	}
	return out, err
}

func (l leaderLog) Producers(at id.Offset) ([]byte, error) { return fmt.Append(nil, at), nil }

func (l leaderLog) Compaction() (_, _ id.Offset) { return l.ReplacedBy(), l.DeletesFrom() }

func (l leaderLog) Segments() (segments []tier.LocalSegment) {
	for _, s := range l.SegmentRanges() {
		segments = append(segments, tier.LocalSegment(s))
	}
	return segments
}
