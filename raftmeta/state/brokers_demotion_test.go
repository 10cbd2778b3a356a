package state

import (
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestOneBrokerIsDemotedAtATime(t *testing.T) {
	demote := func(b int32, epoch uint64, demoted bool) *pb.Command {
		return &pb.Command{Body: &pb.Command_SetBrokerDemoted{SetBrokerDemoted: &pb.SetBrokerDemoted{Broker: b, Epoch: epoch, Demoted: demoted}}}
	}
	old := foundedAt(t, Release03Level)
	old.want(pb.Code_LEVEL, demote(1, old.broker(1, "a").Epoch, true))

	f := newFixture(t)
	first, second := f.broker(1, "a").Epoch, f.broker(2, "a").Epoch
	f.ok(demote(1, first, true))
	f.want(pb.Code_INVALID, demote(2, second, true))
	roundTrip(t, f.s)
	f.ok(demote(1, first, false))
	f.ok(demote(2, second, true))
	f.ok(&pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: 2, Epoch: second}}})
	f.ok(demote(1, first, true))
	f.broker(2, "b")
	f.want(pb.Code_FENCED, demote(2, second, true))
	if v := f.s.View(); !v.Demoted(1) || v.Demoted(2) {
		t.Errorf("demoted: broker 1 %v, broker 2 %v; want only broker 1", v.Demoted(1), v.Demoted(2))
	}
}
