package share

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/share/inflight"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// After a loss or an unclean election, the metadata discards exactly the delivery states beyond the
// log end.
func TestLoweringKeepsAcknowledgementsBelowTheLogEnd(t *testing.T) {
	c := newCluster(t, 1)
	load := func() (records *inflight.Records, began uint64) {
		row, ok := c.View().SharePartition("g", topic, 0)
		if !ok {
			return nil, 0
		}
		records, err := inflight.Load(inflight.Saved{Start: row.Start, Records: row.Records})
		if err != nil || records.Save().Done != row.Done {
			t.Fatalf("%+v: %v", row, err)
		}
		return records, row.Began
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		var runs []byte
		for range rng.IntN(6) {
			runs = append(binary.AppendUvarint(runs, 1+rng.Uint64N(200)), []byte{0, 1, 2, 4}[rng.IntN(4)])
		}
		want, _ := inflight.Load(inflight.Saved{Start: id.Offset(rng.IntN(200)), Records: runs})
		saved := want.Save()
		_, began := load()
		c.must(&statepb.Command{Body: &statepb.Command_WriteSharePartition{WriteSharePartition: &statepb.WriteSharePartition{
			Group: "g", TopicId: topic[:], Began: began, Start: int64(saved.Start), Records: saved.Records, Done: saved.Done}}})
		end := id.Offset(rng.IntN(700))
		if rng.IntN(4) == 0 {
			end = want.End()
		}
		c.must(&statepb.Command{Body: &statepb.Command_LowerOffsets{LowerOffsets: &statepb.LowerOffsets{TopicId: topic[:], LogEnd: int64(end)}}})
		want.LogEnds(end)
		got, _ := load()
		if g, w := got.Save(), want.Save(); g.Start != w.Start || g.Done != w.Done || string(g.Records) != string(w.Records) {
			t.Fatalf("%+v with the log end at %d: %+v, want %+v", saved, end, g, w)
		}
	}
}
