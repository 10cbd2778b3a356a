package kafkameta

import (
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta/zktest"
)

func TestPendingRestoreBlocksRollback(t *testing.T) {
	z := &zktest.Server{Tree: sourceTree(nil)}
	in := sourceInput(t, z.Tree)
	s := adopt(t, in)
	topic, _ := s.View().Topic("events")
	row, _ := s.View().Partition("events", 0)
	restored := &pb.RestoredTopic{Source: "events", Name: "restored", TopicId: []byte("a restored topic")}
	for range topic.Partitions {
		restored.Partitions = append(restored.Partitions, &pb.RestoredPartition{Replicas: []int32{int32(row.Replicas[0])}, End: 1})
	}
	restore := &pb.RestoreBackup{Point: "p", Snapshot: s.View().TopicSnapshot(topic), Topics: []*pb.RestoredTopic{restored}}
	s.apply(prototext.Format(&pb.Command{Body: &pb.Command_RestoreBackup{RestoreBackup: restore}}))
	_, err := s.plan(in.Cluster, "1.1.1").Write(t.Context(), z.Servers())
	fails(t, err, "still being restored")
	equal(t, "writes", z.Written(), nil)
}
