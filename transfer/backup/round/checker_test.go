package round

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
)

// checkStore reads every point and tier row back, and returns the keys that this took.
func (c *testCluster) checkStore() map[string]bool {
	c.t.Helper()
	used := map[string]bool{}
	c.store.Before(func(_ context.Context, _ store.Op, key string) error {
		used[key] = true
		return nil
	})
	defer c.store.Before(nil)
	for _, key := range c.store.Keys(format.PointPrefix) {
		c.checkPoint(must(format.ReadPoint(c.t.Context(), c.store, key)))
	}
	for key, row := range c.view.Load().Tiers {
		if row.Start < row.End {
			c.partitions[key].checkRow(row)
		}
	}
	return used
}

func (c *testCluster) checkNoOrphans() {
	c.t.Helper()
	used := c.checkStore()
	for _, key := range c.store.Keys(format.ObjectPrefix) {
		if !used[key] {
			c.t.Errorf("%s is an orphan", key)
		}
	}
}

func (c *testCluster) checkPoint(point *format.Point) {
	c.t.Helper()
	must(format.ReadSnapshot(c.t.Context(), c.store, point.Snapshot))
	for _, topic := range point.Topics {
		for n, chain := range topic.Partitions {
			p := c.partitions[state.TopicIDPartition{Topic: topic.ID, Partition: int32(n)}]
			if chain.Draft != nil {
				p.read(chain.Draft)
			}
			got, _ := p.read(&chain)
			if chain.Partial && point.Partial {
				continue
			}
			want := p.cuts[id.Index(point.Round.Number)]
			same := slices.Equal(got, want)
			if p.topic == "compacted" {
				same = maps.Equal(latestValues(got), latestValues(want)) && chain.End == id.Offset(len(want))
			}
			if !same {
				c.t.Fatalf("%s of %s:\n got %v\nwant %v\nfrom %+v", p.topic, point.Name(), got, want, chain)
			}
		}
	}
}

func (p *testPartition) checkRow(row *state.Tier) {
	t := p.c.t
	m := must(format.ReadManifest(t.Context(), p.c.store, row.Manifest))
	all, visible := p.read(&format.Chain{Start: row.Start, End: row.End, Manifest: m.Ref(row.Manifest)})
	want := slices.DeleteFunc(committed(p.history[p.start:]), func(e entry) bool { return e.offset >= row.End })
	if !slices.Equal(all, p.history[p.start:row.End]) || !slices.Equal(visible, want) {
		t.Fatalf("row %+v has %v, of which %v are committed; the log has %v", row, all, visible, p.history[p.start:])
	}
	if string(m.Producers) != fmt.Sprint(row.End) || row.LastEpoch != p.history[row.End-1].epoch {
		t.Fatalf("row %+v has the wrong epoch, or the producer state of offset %q", row, m.Producers)
	}
	for _, e := range all {
		if i := slices.IndexFunc(m.Epochs, func(s format.Epoch) bool { return s.Epoch == e.epoch }); i < 0 || m.Epochs[i].Start > e.offset {
			t.Fatalf("epochs %v lack %+v", m.Epochs, e)
		}
	}
}

// read returns a chain's entries, and the records that the blocks' aborted transactions leave.
func (p *testPartition) read(chain *format.Chain) (all, visible []entry) {
	t, next := p.c.t, chain.Start
	for b, err := range chain.Blocks(t.Context(), p.c.store, 0) {
		check(err)
		if b.Base > next || b.Base < next && next > chain.Start {
			t.Fatalf("%s: a block begins at %d, want %d: %+v", p.topic, b.Base, next, chain)
		}
		data, aborted, err := format.ReadBlock(t.Context(), p.c.store, b, nil)
		for _, e := range p.decode(must(data, err)) {
			if e.offset < chain.Start {
				continue
			}
			all = append(all, e)
			if !e.marker && !slices.ContainsFunc(aborted, func(a tier.RemoteAbort) bool {
				return a.ProducerID == e.producer && a.First <= e.offset && e.offset < a.Marker
			}) {
				visible = append(visible, e)
			}
		}
		next = b.End
	}
	if next != chain.End {
		t.Fatalf("%s: the blocks end at %d: %+v", p.topic, next, chain)
	}
	return all, visible
}

func (p *testPartition) decode(data []byte) (entries []entry) {
	for len(data) > 0 {
		b, rest, err := record.Next(data)
		data = must(rest, err)
		e := entry{offset: b.BaseOffset(), epoch: b.LeaderEpoch(), producer: max(b.ProducerID(), 0)}
		var rec record.Record
		if records := must(p.codecs.Records(b)); !must(records.Next(&rec)) {
			continue
		}
		if m, ok := b.Marker(); ok {
			e.marker, e.commit = true, m.Commit
		} else {
			e.key, e.value = string(rec.Key), string(rec.Value)
		}
		entries = append(entries, e)
	}
	return entries
}

// committed returns what a read_committed consumer sees once open transactions are aborted.
func committed(entries []entry) (records []entry) {
	commits := map[int64]bool{0: true}
	for _, e := range slices.Backward(entries) {
		if e.marker {
			commits[e.producer] = e.commit
		} else if commits[e.producer] {
			records = append(records, e)
		}
	}
	slices.Reverse(records)
	return records
}

func latestValues(entries []entry) map[string]entry {
	values := map[string]entry{}
	for _, e := range committed(entries) {
		values[e.key] = e
		if e.value == "" {
			delete(values, e.key)
		}
	}
	return values
}
