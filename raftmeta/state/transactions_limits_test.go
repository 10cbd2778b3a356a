package state

import (
	"math"
	"strings"
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestTransactionCommandsValidateTheirFields(t *testing.T) {
	f := transactionalFixture(t)
	initialize := func(name string, timeoutMs int32) *pb.Command {
		c := initCommand(name, -1, -1)
		c.GetInitTransactionalId().TimeoutMs = timeoutMs
		return c
	}
	allocate := func(count int32) *pb.Command {
		return &pb.Command{Body: &pb.Command_AllocateProducerIds{AllocateProducerIds: &pb.AllocateProducerIds{Count: count}}}
	}
	f.ok(initialize(strings.Repeat("x", math.MaxInt16), 1))
	f.want(pb.Code_INVALID, initialize(strings.Repeat("x", math.MaxInt16+1), 1))
	f.want(pb.Code_INVALID, initialize("", 1))
	f.want(pb.Code_INVALID, initialize("x", 0))
	f.ok(allocate(1_000_000))
	f.want(pb.Code_INVALID, allocate(1_000_001))
	f.want(pb.Code_INVALID, allocate(0))
	p := f.start("x")
	f.want(pb.Code_UNKNOWN_TOPIC, p.add(0, -1))
	f.want(pb.Code_UNKNOWN_TOPIC, p.add(0, 3))
}

// Nodes of different releases apply the same log, so each rule begins exactly at its level.
func TestTransactionRulesBeginAtTheirLevel(t *testing.T) {
	for _, level := range []uint32{StagedOrderLevel - 1, StagedOrderLevel} {
		applies := level == StagedOrderLevel
		f := foundedAt(t, level)
		f.broker(1, "a")
		f.ok(mkTopic("t", 1, []int32{1}))
		first, second := f.start("first"), f.start("second")

		outside := first.stage("g", 0, 1)
		outside.GetStageOffsets().MustBeOpen = true
		if refused := f.do(outside)[0].Code == pb.Code_TRANSACTION_STATE; refused != applies {
			t.Errorf("level %d: offsets outside a transaction are refused: %t", level, refused)
		}

		f.do(first.stage("g", 0, 1), second.stage("g", 0, 2)) // in one entry
		f.ok(first.end(true, false))
		f.ok(second.end(true, false))
		if o, _ := f.s.View().Offset("g", "t", 0); (o.Offset == 2) != applies {
			t.Errorf("level %d: the offset is %d", level, o.Offset)
		}
	}
	for _, level := range []uint32{FormerLevel - 1, FormerLevel} {
		f := foundedAt(t, level)
		f.broker(1, "a")
		f.ok(mkTopic("t", 1, []int32{1}))
		p := f.start("x")
		former := *p
		p.epoch = int32(f.ok(initCommand("x", p.pid, p.epoch)).Epoch)
		f.ok(p.stage("g", 0, 1))
		f.ok(p.end(true, false))
		if fenced := f.do(initCommand("x", former.pid, former.epoch))[0].Code == pb.Code_PRODUCER_FENCED; fenced != (level == FormerLevel) {
			t.Errorf("level %d: the former epoch is fenced: %t", level, fenced)
		}
	}
}

func TestStagedOffsetsOfOtherTopicsAreIndependent(t *testing.T) {
	f := transactionalFixture(t)
	f.ok(mkTopic("u", 2, []int32{1}))
	p := f.start("x")
	stage := p.stage("g", 0, 7)
	offsets := stage.GetStageOffsets().Offsets
	offsets.Items = append(offsets.Items, &pb.OffsetItem{Topic: "u", Offset: 8}, &pb.OffsetItem{Topic: "u", TopicId: topicID(9), Partition: 1, Offset: 9})
	if r := f.ok(stage); r.Parts[2].Code == pb.Code_OK {
		t.Fatalf("an offset of a deleted topic was accepted: %v", r)
	}
	f.ok(&pb.Command{Body: &pb.Command_DeleteOffsets{DeleteOffsets: &pb.DeleteOffsets{Group: "g", Items: []*pb.OffsetItem{{Topic: "t"}}}}})
	_, deleted := f.s.View().OffsetStaged("g", "t", 0)
	_, kept := f.s.View().OffsetStaged("g", "u", 0)
	_, refused := f.s.View().OffsetStaged("g", "u", 1)
	if deleted || !kept || refused {
		t.Errorf("staged: the deleted offset %t, the other topic's %t, the refused one %t", deleted, kept, refused)
	}
}
