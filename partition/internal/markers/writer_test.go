package markers

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A backlog of written markers is split into commands that fit a Raft entry, and none is left out.
func TestWrittenMarkersAreReportedInBoundedBatches(t *testing.T) {
	const transactions, partitions = 20, 2000
	var written []*statepb.WrittenMarkers
	for i := range transactions * partitions {
		written = append(written, &statepb.WrittenMarkers{Id: fmt.Sprint("transaction ", i%transactions), Producer: int64(i % transactions),
			Partitions: []*statepb.TopicPartitions{{TopicId: make([]byte, 16), Partitions: []int32{int32(i / transactions)}}}})
	}
	reported := map[string]int{}
	for commands := 0; len(written) > 0; commands++ {
		n := portion(written)
		cmd := &statepb.MarkersWritten{Transactions: Merge(written[:n])}
		if size := proto.Size(cmd); size > maxReportBytes || len(cmd.Transactions) != transactions {
			t.Errorf("command %d has %d bytes and %d transactions", commands, size, len(cmd.Transactions))
		}
		for _, w := range cmd.Transactions {
			for _, ps := range w.Partitions {
				reported[fmt.Sprint(w.Id, ps.Partitions)]++
			}
		}
		written = written[n:]
	}
	if len(reported) != transactions*partitions {
		t.Errorf("%d of %d markers were reported", len(reported), transactions*partitions)
	}
}
