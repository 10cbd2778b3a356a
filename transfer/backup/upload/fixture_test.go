package upload_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/claim"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
	"github.com/barnabas-mq/barnabas/transfer/backup/upload"
)

// Each offset has a batch of its own. By default, ten of them fill a local segment and a segment object.
const (
	batchBytes     = 100
	segmentBatches = 10
	budget         = 10 * time.Second
)

var topicID = id.TopicID{1}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// memoryLog is a leader's log, as tier.Source and tier.Log show it. Tests change its fields between uploads.
type memoryLog struct {
	batches [][]byte // by offset, including evicted ones; nil if compaction has removed it
	epochs  []id.LeaderEpoch
	aborted []tier.RemoteAbort
	written []int64 // the file time of each batch, in ms

	segmentBatches          id.Offset
	leaderEpoch             id.LeaderEpoch
	start                   id.Offset
	unreplicated, unstable  id.Offset // the number of offsets at the end that follow Cut.End, and Cut.Stable
	cleaned                 id.Offset
	replacedBy, deletesFrom id.Offset
	tiered                  bool

	// These run first in the method of their name, which returns their error.
	beforeCut, beforeRead, beforeProducers func() error
}

func run(hook func() error) error {
	if hook == nil {
		return nil
	}
	return hook()
}

func (l *memoryLog) end() id.Offset { return id.Offset(len(l.batches)) }

func (l *memoryLog) Cut(id.TopicID, int32, id.Index) (*tier.Cut, error) {
	if err := run(l.beforeCut); err != nil {
		return nil, err
	}
	end := l.end() - l.unreplicated
	stable := max(l.start, end-l.unstable)
	sealed := max(l.start, stable-stable%l.segmentBatches)
	return &tier.Cut{
		LeaderEpoch: l.leaderEpoch, Start: l.start, Sealed: sealed, Stable: stable, End: end,
		Cleaned: max(l.cleaned, l.deletesFrom), Tiered: l.tiered, Log: l,
	}, nil
}

func (*memoryLog) Restores() []tier.RestoreProgress { return nil }

func (l *memoryLog) Read(from, upTo id.Offset, maxBytes int, buf []byte) (tier.Batches, error) {
	if err := run(l.beforeRead); err != nil {
		return tier.Batches{}, err
	}
	if from < l.start {
		return tier.Batches{}, tier.ErrDeleted
	}
	out := tier.Batches{Data: buf[:0], End: from}
	upTo = min(upTo, from-from%l.segmentBatches+l.segmentBatches)
	for ; out.End < upTo; out.End++ {
		batch := l.batches[out.End]
		if len(out.Data) > 0 && len(out.Data)+len(batch) > maxBytes {
			break
		}
		out.Data = append(out.Data, batch...)
		out.ModTime = l.written[out.End]
	}
	for _, a := range l.aborted {
		if a.First < out.End && from <= a.Marker {
			out.Aborted = append(out.Aborted, a)
		}
	}
	return out, nil
}

func (l *memoryLog) Producers(at id.Offset) ([]byte, error) {
	if at < l.start {
		return nil, tier.ErrDeleted
	}
	return fmt.Append(nil, "producers at ", at), run(l.beforeProducers)
}

func (l *memoryLog) Segments() (segments []tier.LocalSegment) {
	for base := l.start - l.start%l.segmentBatches; base <= l.end(); base += l.segmentBatches {
		end := min(base+l.segmentBatches, l.end())
		segments = append(segments, tier.LocalSegment{Base: base, End: end, Bytes: int64(len(slices.Concat(l.batches[base:end]...)))})
	}
	return segments
}

func (l *memoryLog) EpochAt(offset id.Offset) id.LeaderEpoch {
	if offset < max(l.start-1, 0) {
		return -1
	}
	return l.epochs[min(offset, l.end()-1)]
}

func (l *memoryLog) Compaction() (_, _ id.Offset) { return l.replacedBy, l.deletesFrom }

// append adds a batch of exactly size bytes.
func (l *memoryLog) append(size int, timestamp int64, filler byte) {
	build := func(valueBytes int) []byte {
		rec := record.Record{Offset: l.end(), Timestamp: timestamp, Value: bytes.Repeat([]byte{filler}, valueBytes)}
		return must(codecs.Build(nil, record.PlainHeader(), []record.Record{rec}))
	}
	valueBytes := size - len(build(0))
	valueBytes -= len(build(valueBytes)) - size // the lengths are varints
	l.batches = append(l.batches, build(valueBytes))
	l.epochs = append(l.epochs, l.leaderEpoch)
	l.written = append(l.written, time.Now().UnixMilli())
}

var codecs = record.NewCodecs(0)

func (l *memoryLog) produce(batches int) {
	for range batches {
		l.append(batchBytes, 1, byte(l.leaderEpoch))
	}
}

// electUncleanly begins a leader epoch without the offsets from end on.
func (l *memoryLog) electUncleanly(end id.Offset) {
	l.leaderEpoch++
	l.batches, l.epochs, l.written = l.batches[:end], l.epochs[:end], l.written[:end]
}

// compact removes the batches in [from, to) in favor of those before replacedBy.
func (l *memoryLog) compact(from, to, replacedBy id.Offset) {
	clear(l.batches[from:to])
	l.cleaned, l.replacedBy = replacedBy, replacedBy
}

// partition plays the Raft leader for one partition, whose uploads it chains together.
type partition struct {
	memoryLog
	t        *testing.T
	objects  *storetest.Memory
	metadata *state.Rehearsal
	uploader *upload.Uploader
	round    format.Round
	task     upload.Task // of the next upload
}

var owner = claim.Claim{Generation: 1, ClusterID: "c", Owner: "o"}

func newPartition(t *testing.T, mirrored bool) *partition {
	im := state.NewImporter(state.ImportHeader{ClusterID: "c"})
	im.AddBroker(state.Broker{ID: 1})
	p := &partition{t: t, objects: storetest.New(), metadata: im.Finish().View().Rehearse(), task: upload.Task{Topic: topicID}}
	p.segmentBatches = segmentBatches
	p.uploader = &upload.Uploader{
		Store: p.objects, Source: func() tier.Source { return p }, View: p.metadata.View,
		SegmentBytes: segmentBatches * batchBytes, Interval: budget, Retention: 48 * time.Hour,
	}
	check(claim.Create(t.Context(), p.objects, owner))
	topic := &pb.CreateTopic{
		Name: "t", TopicId: topicID[:], Assignments: []*pb.Assignment{{Replicas: []int32{1}}},
		Configs: []*pb.ConfigEntry{{Name: "remote.storage.enable", Value: "true"}},
	}
	if mirrored {
		p.do((&state.Mirror{Name: "m", Servers: []string{"source:9092"}}).Put())
		p.do(&pb.Command{Body: &pb.Command_MirrorTopic{MirrorTopic: &pb.MirrorTopic{Mirror: "m", Topic: topic}}})
	} else {
		p.do(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: topic}})
	}
	return p
}

// withPartition runs a test in virtual time, which begins on a full hour.
func withPartition(t *testing.T, name string, test func(*testing.T, *partition)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, newPartition(t, false)) })
	})
}

func (p *partition) do(c *pb.Command) {
	p.t.Helper()
	result := p.metadata.Do(0, c)
	for _, r := range append(result.Parts, result) {
		if r.Code != pb.Code_OK {
			p.t.Fatalf("%v: %v", c, r)
		}
	}
}

func (p *partition) row() state.Tier {
	if row, ok := p.metadata.View().Tier(topicID, 0); ok {
		return *row
	}
	return state.Tier{}
}

func (p *partition) commit(c *pb.TierCommit) {
	p.t.Helper()
	row, _ := p.metadata.View().Partition("t", 0)
	commit := &pb.TierCommit{
		TopicId: topicID[:], LeaderEpoch: int32(row.LeaderEpoch), Recovered: c.Recovered,
		PreviousManifest: c.PreviousManifest, PreviousBytes: c.PreviousBytes, Tier: c.Tier,
	}
	p.do(&pb.Command{Body: &pb.Command_CommitTiers{CommitTiers: &pb.CommitTiers{Partitions: []*pb.TierCommit{commit}}}})
}

func (p *partition) request() *upload.Request {
	p.round.Number++
	return &upload.Request{Claim: owner, Round: p.round, Budget: budget, Tasks: []upload.Task{p.task}}
}

// try runs an upload. If it succeeds, the next one continues its chain and its tier row.
func (p *partition) try() upload.Result {
	p.t.Helper()
	results, err := p.uploader.Upload(p.t.Context(), p.request())
	if err != nil {
		return upload.Result{Error: err.Error()}
	}
	r := results[0]
	if r.Error == "" {
		p.task = upload.Task{Topic: topicID, Previous: r.Chain}
	}
	if r.Commit != nil {
		p.commit(r.Commit)
	}
	return r
}

// upload runs an upload that must bring the chain up to the cut.
func (p *partition) upload() upload.Result {
	p.t.Helper()
	r := p.try()
	if r.Error != "" || r.Chain.Partial || r.Chain.End != p.end()-p.unreplicated {
		p.t.Fatalf("the upload up to offset %d returned %+v", p.end()-p.unreplicated, r)
	}
	return r
}

// backUp is upload, and checks that the chain has exactly the batches of the log.
func (p *partition) backUp() format.Chain {
	p.t.Helper()
	c := p.upload().Chain
	p.wantBatches(&c)
	return c
}

func (p *partition) wantBatches(c *format.Chain) {
	p.t.Helper()
	if got, want := p.download(c), slices.Concat(p.batches[c.Start:c.End]...); !bytes.Equal(got, want) {
		p.t.Fatalf("the chain has %d bytes that differ from the log's %d: %+v", len(got), len(want), c)
	}
}

// download returns the batches of a chain from its start on, and checks that its blocks have no gap.
func (p *partition) download(c *format.Chain) (batches []byte) {
	p.t.Helper()
	next := c.Start
	for _, b := range p.blocks(c) {
		if max(b.Base, c.Start) != next {
			p.t.Fatalf("a block begins at %d, want %d: %+v", b.Base, next, c)
		}
		next = b.End
		data, _, err := format.ReadBlock(p.t.Context(), p.objects, b, nil)
		check(err)
		for len(data) > 0 {
			batch, rest, err := record.Next(data)
			data = must(rest, err)
			if batch.LastOffset() >= c.Start {
				batches = append(batches, batch...)
			}
		}
	}
	if next != c.End {
		p.t.Fatalf("the blocks end at %d: %+v", next, c)
	}
	return batches
}

func (p *partition) blocks(c *format.Chain) (blocks []format.Block) {
	for b, err := range c.Blocks(p.t.Context(), p.objects, 0) {
		blocks = append(blocks, must(b, err))
	}
	return blocks
}

// objectAt returns the key of the object that holds an offset of the current chain.
func (p *partition) objectAt(offset id.Offset) string {
	for b, err := range p.task.Previous.Blocks(p.t.Context(), p.objects, offset) {
		return must(b, err).Key
	}
	panic("the offset is not backed up")
}

func (p *partition) manifest() *format.Manifest {
	return must(format.ReadManifest(p.t.Context(), p.objects, p.task.Previous.Manifest.Key))
}

// layout describes a chain by the ends of its segment objects, and those of its tail blocks.
func (p *partition) layout(c format.Chain) string {
	segments, tail := []id.Offset{}, []id.Offset{}
	if c.Manifest.Key != "" {
		for _, s := range must(format.ReadManifest(p.t.Context(), p.objects, c.Manifest.Key)).Segments {
			segments = append(segments, s.End)
		}
	}
	for _, b := range c.Tail {
		tail = append(tail, b.End)
	}
	return fmt.Sprint(segments, tail)
}

func (p *partition) wantLayout(c format.Chain, want string) {
	p.t.Helper()
	if got := p.layout(c); got != want {
		p.t.Errorf("segments and tail end at %s, want %s", got, want)
	}
}

// lose deletes objects, and reports them to the next upload.
func (p *partition) lose(keys ...string) {
	for _, key := range keys {
		check(p.objects.Delete(p.t.Context(), key))
	}
	p.task.Lost = keys
}

// slowReads makes each read of the log take some time.
func (p *partition) slowReads(d time.Duration) {
	p.beforeRead = func() error {
		time.Sleep(d)
		return nil
	}
}
