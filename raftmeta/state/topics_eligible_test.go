package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// replicas applies scripted steps to partition t-0 on brokers 1, 2 and 3:
//
//	-2              broker 2 is fenced
//	2               it registers with its log intact
//	2 unsure        it registers, and may have lost acknowledged records
//	2 new           it registers with a new directory
//	2 alone         it registers, and continues alone where it can
//	isr=1,2         the leader changes the ISR
//	isr=1 alone     the leader continues without the others
//	isr=1 begun     an unclean leader has finished comparing logs
//	min=1           sets the topic's min.insync.replicas
//	lead=2 unclean  an operator forces an election
//	lead=2 isr=2    the leader resigns because of its disk
type replicas struct {
	*fixture
	nonce int
}

func (f *replicas) register(b int32, dir, how string, minISR int32) {
	f.nonce++
	c := register(b, dir, fmt.Sprint(f.nonce))
	r := c.GetRegisterBroker()
	r.KeepsLog, r.Alone, r.MinIsr, r.Replace = how == "" || how == "alone", how == "alone", minISR, true
	f.ok(c)
}

func brokersOf(text string) (out []int32) {
	for n := range strings.SplitSeq(text, ",") {
		out = append(out, int32(n[0]-'0'))
	}
	return out
}

func (f *replicas) step(step string, minISR int32) {
	word, how, _ := strings.Cut(step, " ")
	row := f.part("t", 0)
	key, value, _ := strings.Cut(word, "=")
	switch {
	case key == "isr":
		leader, _ := f.s.View().Broker(row.Leader)
		f.ok(&pb.Command{Body: &pb.Command_AlterPartition{AlterPartition: &pb.AlterPartition{TopicId: topicID(1), Broker: int32(row.Leader), BrokerEpoch: uint64(leader.Epoch),
			LeaderEpoch: int32(row.LeaderEpoch), PartitionEpoch: int32(row.Epoch), Isr: brokersOf(value), Begun: how == "begun", Alone: how == "alone"}}})
	case key == "min":
		f.ok(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: "topics", Name: "t", ZnodeVersion: -1,
			Entries: []*pb.ConfigEntry{{Name: "min.insync.replicas", Value: value}}}}})
	case key == "lead":
		e := &pb.Election{TopicId: topicID(1), PartitionEpoch: int32(row.Epoch), Leader: brokersOf(value)[0], Unclean: how == "unclean"}
		if isr, ok := strings.CutPrefix(how, "isr="); ok {
			e.Isr = brokersOf(isr)
		}
		if r := f.ok(&pb.Command{Body: &pb.Command_ElectLeaders{ElectLeaders: &pb.ElectLeaders{Elections: []*pb.Election{e}}}}).Parts[0]; r.Code != pb.Code_OK {
			f.t.Fatalf("%s: %v", step, r)
		}
	case word[0] == '-':
		b, _ := f.s.View().Broker(id.BrokerID(word[1] - '0'))
		f.ok(&pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: int32(b.ID), Epoch: uint64(b.Epoch), Proven: true}}})
	default:
		dir := "dir-" + word
		if how == "new" {
			dir += "-new"
		}
		f.register(int32(word[0]-'0'), dir, how, minISR)
	}
}

// Checks the leader and eligible replicas (KIP-966) after each script, with min.insync.replicas=2.
// In want, "last" is the last known ELR, and "unsure" and "unclean" are the Partition flags that make
// the leader compare logs with other replicas before it serves.
func TestEligibleReplicas(t *testing.T) {
	for _, c := range []struct{ steps, want string }{
		{"-3", "leader 1 isr [1 2] eligible [] last []"}, // the ISR still has the minimum size
		{"-3; -2", "leader 1 isr [1] eligible [2] last []"},
		{"-3; -2; 2", "leader 1 isr [1] eligible [2] last []"}, // until the leader says that it is in sync
		{"-3; -2; 2; isr=1,2", "leader 1 isr [1 2] eligible [] last []"},
		{"-3; -2; -1", "leader -1 isr [1] eligible [2] last []"},
		{"-3; -2; -1; 3", "leader -1 isr [1] eligible [2] last []"},
		{"-3; -2; -1; 2", "leader 2 isr [2] eligible [1] last []"},
		{"-3; -2; -1; 1", "leader 1 isr [1] eligible [2] last []"},
		{"-3; -2; -1; 1 alone", "leader 1 isr [1] eligible [] last []"},
		{"-3; -2; -1; 2 alone", "leader 2 isr [2] eligible [] last []"},
		{"min=3; -3; -2; -1; 2; -2; 3 alone", "leader 3 isr [3] eligible [] last []"},
		{"-3; -2; 2 alone", "leader 1 isr [1] eligible [2] last []"}, // no effect, since broker 1 leads
		{"-3; -2; 2; -1", "leader 2 isr [2] eligible [1] last []"},
		{"-3; -2; -1; 2; -2; 1", "leader 1 isr [1] eligible [2] last []"},
		{"isr=1", "leader 1 isr [1] eligible [2 3] last []"}, // both left at once
		{"isr=1; -1", "leader 2 isr [2] eligible [1 3] last []"},
		{"isr=1 alone", "leader 1 isr [1] eligible [] last []"},
		{"-3; -2; isr=1 alone; -1; 2", "leader -1 isr [1] eligible [] last []"},
		{"min=1; -3; -2", "leader 1 isr [1] eligible [] last []"},
		{"min=3; -3", "leader 1 isr [1 2] eligible [3] last []"},
		{"min=3; -3; -2; -1; 3", "leader 3 isr [3] eligible [1 2] last []"},
		{"-3; -2; 2 unsure; -1", "leader -1 isr [1] eligible [] last [2]"}, // what it had acknowledged may be gone
		{"-3; -2; 2 new; -1", "leader -1 isr [1] eligible [] last [2]"},
		{"-3; -2; -1; 1 new", "leader -1 isr [2] eligible [] last [1]"},
		{"-3; -2; -1; 1 new; 2", "leader 2 isr [2] eligible [] last [1]"},
		{"-3; -2; -1; 1 unsure", "leader -1 isr [2] eligible [] last [1] unsure"}, // 2 has all that was committed
		{"-3; -2; 1 unsure", "leader -1 isr [2] eligible [] last [1] unsure"},
		{"-3; -2; -1; 1 unsure; 2", "leader 2 isr [2] eligible [] last [1] unsure"},
		{"-3; -2; -1; 1 unsure; 2 unsure", "leader 2 isr [2] eligible [] last [1] unsure"}, // nobody else is known to have more
		{"-3; -2; -1; 2 unsure; 1 unsure", "leader 1 isr [1] eligible [] last [2] unsure"}, // the last ISR member may not have the longest log
		{"1 unsure; 2 unsure; 3 unsure", "leader 3 isr [3] eligible [] last [2] unsure"},   // all have lost power
		{"min=1; 1 unsure; 2 unsure; 3 unsure", "leader 3 isr [3] eligible [] last [] unsure"},
		{"min=1; 1 unsure; 2 unsure; 3 unsure; isr=3 begun", "leader 3 isr [3] eligible [] last []"},
		{"min=1; 1 unsure; 2 unsure; 3 unsure; 3", "leader 3 isr [3] eligible [] last [] unsure"}, // it is restarted while it compares logs
		{"min=3; -3; -2; -1; 1 unsure", "leader -1 isr [3] eligible [2] last [1] unsure"},
		{"min=3; -3; -2; -1; 1 unsure; 2", "leader 2 isr [2] eligible [3] last [1] unsure"},
		{"-3; 2 unsure", "leader 1 isr [1] eligible [] last [2]"}, // restarted before it was fenced
		{"-3; 2", "leader 1 isr [1 2] eligible [] last []"},
		{"-3; -2; 2; 1", "leader 1 isr [1] eligible [2] last []"}, // a quickly restarted leader stays, as its log may be longer
		{"-3; -2; 2; 1 unsure", "leader 2 isr [2] eligible [] last [1]"},
		{"-3; -2; 3; lead=3 unclean", "leader 3 isr [3] eligible [] last [] unclean"},
		{"-3; -2; 3; lead=3 unclean; 3", "leader 3 isr [3] eligible [] last [] unclean"}, // it is restarted while it compares logs
		{"-3; -2; 3; lead=3 unclean; 3 unsure", "leader 3 isr [3] eligible [] last [] unclean"},
		{"-3; -2; 3; lead=3 unclean; -3; 3", "leader 3 isr [3] eligible [] last [] unclean"},
		{"-3; -2; 3; lead=3 unclean; isr=3 begun; 3", "leader 3 isr [3] eligible [] last []"},
		{"-3; -2; 2; lead=2 isr=2", "leader 2 isr [2] eligible [] last []"}, // the resigned leader's disk is suspect
	} {
		t.Run(c.steps, func(t *testing.T) {
			f := &replicas{fixture: newFixture(t)}
			for b := range int32(3) {
				f.register(b+1, fmt.Sprintf("dir-%d", b+1), "", 2)
			}
			f.ok(mkTopic("t", 1, []int32{1, 2, 3}))
			for step := range strings.SplitSeq(c.steps, "; ") {
				f.step(step, 2)
			}
			p := f.part("t", 0)
			got := fmt.Sprintf("leader %d isr %v eligible %v last %v", p.Leader, p.ISR, p.Eligible, p.LastKnown)
			if p.Unclean {
				got += " unclean"
			}
			if p.Unsure {
				got += " unsure"
			}
			if got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
			roundTrip(t, f.s)
		})
	}
}

// Until the feature level is raised, the state must match that of older builds.
func TestEligibleReplicasNeedTheirLevel(t *testing.T) {
	f := &replicas{fixture: newFixture(t)}
	f.s.meta.Level = EligibleLevel - 1
	for b := range int32(3) {
		f.register(b+1, fmt.Sprintf("dir-%d", b+1), "", 2)
	}
	f.ok(mkTopic("t", 1, []int32{1, 2, 3}))
	for _, step := range []string{"-3", "-2", "2 unsure", "-1", "1 unsure", "-1", "1 new"} {
		f.step(step, 2)
		if p := f.part("t", 0); len(p.Eligible)+len(p.LastKnown) > 0 || p.Unsure {
			t.Errorf("%s: %+v", step, p)
		}
	}
	if b, _ := f.s.View().Broker(1); b.MinISR != 0 {
		t.Errorf("%+v", b)
	}
	f.step("lead=2 unclean", 2)
	f.step("2", 2)
	if f.part("t", 0).Unclean {
		t.Errorf("unclean after a restart: %+v", f.part("t", 0))
	}
}

// The default of min.insync.replicas is half of a partition's replicas, rounded up.
func TestMinISR(t *testing.T) {
	for _, c := range []struct{ replicas, configured, want int }{{1, 0, 1}, {2, 0, 1}, {3, 0, 2}, {4, 0, 2}, {5, 0, 3}, {3, 1, 1}, {2, 3, 2}} {
		if got := (&Partition{Replicas: make([]id.BrokerID, c.replicas)}).MinISR(c.configured); got != c.want {
			t.Errorf("%d replicas, configured %d: %d, want %d", c.replicas, c.configured, got, c.want)
		}
	}
}
