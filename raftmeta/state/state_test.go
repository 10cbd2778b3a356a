package state

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// As in ZooKeeper, creating or deleting a child updates the parent's counters, but setData does
// not.
func TestParentCounters(t *testing.T) {
	f := newFixture(t)
	f.ok(create("/p", ""))
	f.ok(create("/p/a", ""))
	f.ok(create("/p/b", ""))
	f.ok(del("/p/a", -1))
	seq := f.ok(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/p/s-", Sequential: true}}})
	if seq.Path != "/p/s-0000000002" {
		t.Fatalf("sequential name %s", seq.Path)
	}
	z, _ := f.s.View().Znode("/p")
	if z.Stat.Cversion() != 4 || z.Stat.Children != 2 {
		t.Fatalf("cversion %d children %d", z.Stat.Cversion(), z.Stat.Children)
	}
	pzxid := z.Stat.Pzxid
	f.ok(set("/p/b", "x", -1))
	z, _ = f.s.View().Znode("/p")
	if z.Stat.Cversion() != 4 || z.Stat.Pzxid != pzxid {
		t.Fatal("setData of a child moved its parent's counters")
	}
	r := f.ok(del("/p/b", 1))
	z, _ = f.s.View().Znode("/p")
	if z.Stat.Cversion() != 5 || int64(z.Stat.Pzxid) != r.Zxid {
		t.Fatalf("cversion %d pzxid %d, want 5 and %d", z.Stat.Cversion(), z.Stat.Pzxid, r.Zxid)
	}
}

func TestZnodeRefusals(t *testing.T) {
	f := newFixture(t)
	ses := f.ok(session())
	f.ok(create("/a", "1"))
	f.ok(create("/a/b", "1"))
	f.ok(ephemeral(ses.Value, ses.Epoch, "/e"))
	for _, c := range []struct {
		name string
		cmd  *pb.Command
		want pb.Code
	}{
		{"parent missing", create("/x/y", ""), pb.Code_NO_NODE},
		{"exists", create("/a", ""), pb.Code_NODE_EXISTS},
		{"child of ephemeral", create("/e/x", ""), pb.Code_NO_CHILDREN_FOR_EPHEMERALS},
		{"bad path", create("/a//b", ""), pb.Code_INVALID},
		{"relative", create("a", ""), pb.Code_INVALID},
		{"delete with children", del("/a", -1), pb.Code_NOT_EMPTY},
		{"delete wrong version", del("/a/b", 3), pb.Code_BAD_VERSION},
		{"delete missing", del("/nope", -1), pb.Code_NO_NODE},
		{"delete a system znode", del("/brokers/topics", -1), pb.Code_NO_AUTH},
		{"delete the root", del("/", -1), pb.Code_INVALID},
		{"set wrong version", set("/a", "", 1), pb.Code_BAD_VERSION},
		{"set missing", set("/nope", "", -1), pb.Code_NO_NODE},
		{"create a broker znode", create("/brokers/ids/9", "{}"), pb.Code_NO_AUTH},
		{"set the controller epoch", set("/controller_epoch", "9", -1), pb.Code_NO_AUTH},
		{"ephemeral without session", ephemeral(0, 0, "/e2"), pb.Code_INVALID},
		{"unknown session", ephemeral(99, 1, "/e2"), pb.Code_SESSION_EXPIRED},
		{"old attach epoch", ephemeral(ses.Value, ses.Epoch+1, "/e2"), pb.Code_SESSION_MOVED},
	} {
		before := f.s.View().ZXID()
		if r := f.do(c.cmd)[0]; r.Code != c.want {
			t.Errorf("%s: got %v (%s), want %v", c.name, r.Code, r.Text, c.want)
		}
		if f.s.View().ZXID() != before {
			t.Errorf("%s: a rejected command consumed a zxid", c.name)
		}
	}
}

func TestSessionEndTakesItsEphemeralsInOneEntry(t *testing.T) {
	f := newFixture(t)
	a, b := f.ok(session()), f.ok(session())
	if a.Value == b.Value || a.Value == 0 {
		t.Fatal("session ids are not unique")
	}
	f.ok(ephemeral(a.Value, 1, "/mine"))
	f.ok(ephemeral(b.Value, 1, "/theirs"))
	f.want(pb.Code_NODE_EXISTS, ephemeral(b.Value, 1, "/mine"))
	moved := f.ok(&pb.Command{Body: &pb.Command_AttachSession{AttachSession: &pb.AttachSession{Session: a.Value, Password: topicID(7), Broker: 2, TimeoutMs: 7000}}})
	if ses, ok := f.s.View().Session(id.SessionID(a.Value)); moved.Value != 7000 || !ok || ses.TimeoutMs != 7000 {
		t.Errorf("attached with a timeout of 7 s: %v, %+v", moved, ses)
	}
	f.want(pb.Code_NO_AUTH, &pb.Command{Body: &pb.Command_AttachSession{AttachSession: &pb.AttachSession{Session: a.Value, Password: topicID(8)}}})
	f.want(pb.Code_SESSION_MOVED, &pb.Command{Body: &pb.Command_CloseSession{CloseSession: &pb.CloseSession{Session: a.Value, AttachEpoch: 1}}})
	r := f.ok(&pb.Command{Body: &pb.Command_ExpireSessions{ExpireSessions: &pb.ExpireSessions{Sessions: []*pb.CloseSession{
		{Session: a.Value, AttachEpoch: moved.Epoch}, {Session: b.Value, AttachEpoch: 77}}}}})
	if r.Parts[0].Code != pb.Code_OK || r.Parts[1].Code != pb.Code_SESSION_MOVED {
		t.Fatalf("parts %v", r.Parts)
	}
	v := f.s.View()
	if _, ok := v.Znode("/mine"); ok {
		t.Fatal("the ephemeral outlived its session")
	}
	if _, ok := v.Znode("/theirs"); !ok || len(v.Ephemerals(id.SessionID(b.Value))) != 1 {
		t.Fatal("another session's ephemeral znode was deleted")
	}
}

// One entry fences a broker, moves its leaderships and ends its command sequence. New leaders wait
// out its lease (GraceNeeded) unless its process is known to be dead (Proven).
func TestFenceMovesEverythingAtOnce(t *testing.T) {
	for _, proven := range []bool{true, false} {
		f := newFixture(t)
		var epochs [4]uint64
		for n := int32(1); n <= 3; n++ {
			epochs[n] = f.broker(n, "n1").Epoch
		}
		f.ok(mkTopic("t", 1, []int32{1, 2, 3}, []int32{2, 3, 1}, []int32{1}))
		fence := &pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: 1, Epoch: epochs[1], Proven: proven}}}
		f.ok(fence)
		f.want(pb.Code_STALE, fence)
		if p := f.part("t", 0); p.Leader != 2 || p.LeaderEpoch != 1 || !slices.Equal(p.ISR, []id.BrokerID{2, 3}) || p.GraceNeeded == proven {
			t.Fatalf("partition 0: %+v", p)
		}
		if p := f.part("t", 1); p.Leader != 2 || p.LeaderEpoch != 0 || p.Epoch != 1 || !slices.Equal(p.ISR, []id.BrokerID{2, 3}) {
			t.Fatalf("partition 1: %+v", p)
		}
		if p := f.part("t", 2); p.Leader != id.NoBroker || !slices.Equal(p.ISR, []id.BrokerID{1}) {
			t.Fatalf("partition 2: %+v", p)
		}
		r := f.do(&pb.Command{BrokerEpoch: epochs[1], Seq: 1, Body: &pb.Command_Tick{Tick: &pb.Tick{}}})[0]
		if r.Code != pb.Code_STALE_BROKER_EPOCH {
			t.Fatalf("command from a fenced broker epoch: %v", r.Code)
		}
		back := f.broker(1, "n2")
		if back.Epoch == epochs[1] {
			t.Fatal("the restarted broker kept its epoch")
		}
		if p := f.part("t", 2); p.Leader != 1 || p.LeaderEpoch != 2 {
			t.Fatalf("the last ISR member did not regain leadership: %+v", p)
		}
		if again := f.broker(1, "n2"); again.Epoch != back.Epoch {
			t.Fatal("a retried registration got a new epoch")
		}
		roundTrip(t, f.s)
	}
}

// If a leader dies while waiting out its predecessor's lease, the next leader inherits the wait.
func TestGraceStaysUntilALeaderHasWaited(t *testing.T) {
	f := newFixture(t)
	var epochs [4]uint64
	for n := int32(1); n <= 3; n++ {
		epochs[n] = f.broker(n, "n1").Epoch
	}
	f.ok(mkTopic("t", 1, []int32{1, 2, 3}))
	fence := func(b int32, proven bool) {
		f.ok(&pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: b, Epoch: epochs[b], Proven: proven}}})
	}
	fence(1, false)
	fence(2, true)
	p := f.part("t", 0)
	if p.Leader != 3 || !p.GraceNeeded {
		t.Fatalf("%+v", p)
	}
	top, _ := f.s.View().Topic("t")
	alter := func(waited bool) {
		p := f.part("t", 0)
		f.ok(&pb.Command{Body: &pb.Command_AlterPartition{AlterPartition: &pb.AlterPartition{TopicId: top.ID[:], Broker: 3, BrokerEpoch: epochs[3],
			LeaderEpoch: int32(p.LeaderEpoch), PartitionEpoch: int32(p.Epoch), Isr: []int32{3}, Waited: waited}}})
	}
	alter(false)
	if !f.part("t", 0).GraceNeeded {
		t.Fatal("an ISR change without Waited cleared GraceNeeded")
	}
	alter(true)
	if f.part("t", 0).GraceNeeded {
		t.Fatal("Waited did not clear GraceNeeded")
	}
}

// All brokers are killed and two return. They may serve; nobody waits for the third, which is found dead.
func TestAllRestartTwoReturn(t *testing.T) {
	f := newFixture(t)
	var third uint64
	for n := int32(1); n <= 3; n++ {
		third = f.broker(n, "n1").Epoch
	}
	f.ok(mkTopic("t", 1, []int32{1, 2, 3}, []int32{3, 1, 2}))
	for n := int32(1); n <= 2; n++ {
		c := register(n, fmt.Sprintf("dir-%d", n), "n2")
		c.GetRegisterBroker().KeepsLog = true
		f.ok(c)
	}
	f.ok(&pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: 3, Epoch: third, Proven: true}}})
	for n := range int32(2) {
		if p := f.part("t", n); p.Leader != 1 && p.Leader != 2 || len(p.ISR) != 2 {
			t.Fatalf("partition %d: %+v", n, p)
		}
	}
	// A broker that may have lost acknowledged records leaves the ISR, unless it is the last member.
	f.broker(1, "n3")
	if p := f.part("t", 0); p.Leader != 2 || !slices.Equal(p.ISR, []id.BrokerID{2}) {
		t.Fatalf("%+v", p)
	}
}

func TestAlterPartitionIsCompareAndSet(t *testing.T) {
	f := newFixture(t)
	e1, e2 := f.broker(1, "a").Epoch, f.broker(2, "a").Epoch
	f.ok(mkTopic("t", 1, []int32{1, 2}))
	alter := func(pe int32, isr []int32, epochs []uint64) *pb.Command {
		return &pb.Command{Body: &pb.Command_AlterPartition{AlterPartition: &pb.AlterPartition{TopicId: topicID(1), Broker: 1, BrokerEpoch: e1,
			PartitionEpoch: pe, Isr: isr, IsrEpochs: epochs}}}
	}
	f.ok(alter(0, []int32{1}, nil))
	f.want(pb.Code_STALE, alter(0, []int32{1, 2}, nil))
	f.want(pb.Code_FENCED, alter(1, []int32{1, 2}, []uint64{e1, e2 + 9}))
	f.want(pb.Code_INVALID, alter(1, []int32{2}, nil))
	f.want(pb.Code_INVALID, alter(1, []int32{1, 1}, nil))
	f.want(pb.Code_INVALID, alter(1, []int32{1, 3}, nil))
	f.ok(alter(1, []int32{1, 2}, []uint64{e1, e2}))
	if p := f.part("t", 0); p.Epoch != 2 || p.LeaderEpoch != 0 {
		t.Fatalf("%+v", p)
	}
	f.ok(&pb.Command{Body: &pb.Command_ElectLeaders{ElectLeaders: &pb.ElectLeaders{Elections: []*pb.Election{{TopicId: topicID(1), PartitionEpoch: 2, Leader: 2}}}}})
	for _, pe := range []int32{2, 3} { // a deposed leader that is still running
		f.want(pb.Code_STALE, alter(pe, []int32{1, 2}, nil))
	}
}

func TestBrokerZnodesNeverEmpty(t *testing.T) {
	f := newFixture(t)
	e1, e2 := f.broker(1, "a").Epoch, f.broker(2, "a").Epoch
	hide := func(n int32, e uint64) *pb.Command {
		return &pb.Command{Body: &pb.Command_SetBrokerVisible{SetBrokerVisible: &pb.SetBrokerVisible{Broker: n, Epoch: e}}}
	}
	f.ok(hide(1, e1))
	f.want(pb.Code_INVALID, hide(2, e2))
	f.want(pb.Code_STALE, hide(2, e2+1))
	z, _ := f.s.View().Znode("/brokers/ids")
	if z.Stat.Children != 1 {
		t.Fatalf("%d children", z.Stat.Children)
	}
}

// A quick restart leaves /brokers/ids unchanged unless the address differs, because ZooKeeper-based
// clients rebalance on every change.
func TestQuickRestartKeepsTheBrokersZnode(t *testing.T) {
	f := newFixture(t)
	f.broker(1, "a")
	shown := func() (n int) {
		for _, c := range f.last.Changes {
			if c.Kind == BrokerShown || c.Kind == BrokerHidden {
				n++
			}
		}
		return n
	}
	before, _ := f.s.View().Znode("/brokers/ids")
	first, _ := f.s.View().Broker(1)
	f.broker(1, "b")
	after, _ := f.s.View().Znode("/brokers/ids")
	second, _ := f.s.View().Broker(1)
	if shown() != 0 || before.Stat != after.Stat || first.Stat != second.Stat || first.Epoch == second.Epoch {
		t.Fatalf("%d events, %+v then %+v", shown(), first, second)
	}
	moved := register(1, "dir-1", "c")
	moved.GetRegisterBroker().Endpoints[0].Port++
	f.ok(moved)
	if third, _ := f.s.View().Broker(1); shown() != 2 || third.Stat.Czxid == second.Stat.Czxid {
		t.Fatalf("%d events for a new address, %+v", shown(), third)
	}
}

// Every registration is rejected if another live broker advertises the same address, unless that is
// the same node with an empty directory.
func TestBrokersShareNoAddress(t *testing.T) {
	f := newFixture(t)
	at := func(n, cluster, client int32) *pb.Command {
		c := register(n, fmt.Sprintf("dir-%d", n), fmt.Sprint(f.index))
		r := c.GetRegisterBroker()
		r.Cluster, r.Endpoints[0].Port = &pb.Endpoint{Host: "h", Port: cluster}, client
		r.Endpoints = append(r.Endpoints, &pb.Endpoint{Listener: "OUTSIDE", Host: "Kafka.example", Port: client + 1000})
		return c
	}
	f.ok(at(1, 1, 9001))
	f.ok(at(2, 2, 9002))
	f.want(pb.Code_ADDRESS_TAKEN, at(2, 2, 9001))
	inside := at(2, 2, 9002)
	inside.GetRegisterBroker().Endpoints[1] = &pb.Endpoint{Listener: "OTHER", Host: "kafka.example", Port: 10001}
	if r := f.want(pb.Code_ADDRESS_TAKEN, inside); !strings.Contains(r.Text, "kafka.example:10001, as broker 1 does: correct its advertised.listeners") {
		t.Error(r.Text)
	}
	f.ok(at(1, 1, 9001))
	f.ok(at(3, 1, 9001)) // the address of the stopped broker 1
	f.ok(at(3, 3, 9003))
	e1 := f.ok(at(1, 1, 9001)).Epoch
	f.ok(&pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: 1, Epoch: e1}}})
	f.ok(at(2, 2, 9001))
	f.want(pb.Code_ADDRESS_TAKEN, at(1, 1, 9001))
	f.s.meta.Level = AddressesLevel - 1 // older builds do not check
	f.ok(at(1, 1, 9001))
}

// From Release04Level, see TestSharedOffsetsKeepWhatEitherStoreWould for deletions.
func TestOffsetsAcrossProtocols(t *testing.T) {
	f := foundedAt(t, Release03Level)
	f.ok(commit("g", "t", 0, 42))
	f.ok(commit("g", "t", 17, 1))
	v := f.s.View()
	if o, ok := v.Offset("g", "t", 0); !ok || o.Offset != 42 || o.Version != 0 {
		t.Fatalf("%+v", o)
	}
	if z, ok := v.Znode("/consumers/g/offsets/t"); !ok || z.Stat.Children != 2 || !z.Null {
		t.Fatal("the directory of the offsets is missing or does not count them")
	}
	if _, ok := v.Group("g"); !ok {
		t.Fatal("no group row")
	}
	f.ok(set("/consumers/g/offsets/t/0", "50", 0))
	f.want(pb.Code_BAD_VERSION, set("/consumers/g/offsets/t/0", "51", 0))
	f.ok(set("/consumers/g/offsets/t/0", "abc", -1))
	if o, ok := f.s.View().Offset("g", "t", 0); ok {
		t.Fatalf("non-numeric data is the offset %+v", o)
	}
	released := foundedAt(t, Release02Level-1)
	released.ok(commit("g", "t", 0, 42))
	released.want(pb.Code_INVALID, set("/consumers/g/offsets/t/0", "abc", -1))
	f.want(pb.Code_NODE_EXISTS, create("/consumers/g/offsets/t/0", "1"))
	f.want(pb.Code_INVALID, create("/consumers/g/offsets/t/0/x", "1"))
	f.ok(create("/consumers/g/offsets/t/3", "9"))
	f.ok(create("/consumers/g/offsets/t/name", "free"))
	f.ok(commit("g", "t", 0, 60))
	if o, _ := f.s.View().Offset("g", "t", 0); o.Offset != 60 || o.Version != 3 {
		t.Fatalf("%+v", o)
	}
	f.ok(del("/consumers/g/offsets/t/0", 3))
	if _, ok := f.s.View().Offset("g", "t", 0); ok {
		t.Fatal("a deleted znode left its offset")
	}
	f.want(pb.Code_INVALID, commit("a\x00b", "t", 0, 1))
	f.want(pb.Code_INVALID, commit("", "t", 0, 1))
	roundTrip(t, f.s)
}

// Snapshots list recently deleted topics for brokers that were down, once the feature level allows
// it.
func TestDeletedTopicsAreRemembered(t *testing.T) {
	f := newFixture(t)
	f.broker(1, "a")
	remove := func(n byte) map[id.TopicID]bool {
		f.ok(mkTopic("t", n, []int32{1}))
		f.ok(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t"}}})
		return roundTrip(t, f.s).View().Deleted()
	}
	if got := remove(1); len(got) != 1 || !got[id.TopicID(topicID(1))] {
		t.Errorf("after one deletion: %v", got)
	}
	for n := range maxDeleted {
		f.s.topicsOwner.rememberDeleted(id.TopicID{2, byte(n), byte(n >> 8)}, f.s.zxid())
	}
	if got := remove(3); len(got) != maxDeleted || got[id.TopicID(topicID(1))] || !got[id.TopicID(topicID(3))] {
		t.Errorf("%d topics are remembered; the first: %v, the last: %v", len(got), got[id.TopicID(topicID(1))], got[id.TopicID(topicID(3))])
	}
	f.s.meta.Level = DeletedLevel - 1
	if got := remove(4); got[id.TopicID(topicID(4))] {
		t.Error("a deletion was recorded below DeletedLevel")
	}
}

// Offsets and configuration are deleted with the topic.
func TestDeleteTopicTakesOffsetsAndConfig(t *testing.T) {
	f := newFixture(t)
	f.broker(1, "a")
	f.ok(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: "topics", Name: "t", CreateOnly: true, ZnodeVersion: -1,
		Entries: []*pb.ConfigEntry{{Name: "retention.ms", Value: "1"}}}}})
	c := mkTopic("t", 1, []int32{1}, []int32{1})
	c.GetCreateTopic().KeepConfig = true
	f.ok(c)
	if cfg, ok := f.s.View().Config("topics", "t"); !ok || len(cfg.Entries) != 1 {
		t.Fatal("the config that preceded its topic is gone")
	}
	f.ok(commit("g", "t", 1, 500))
	f.ok(commit("g", "u", 1, 7))
	f.want(pb.Code_TOPIC_EXISTS, mkTopic("t", 2, []int32{1}))
	f.ok(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t"}}})
	v := f.s.View()
	if _, ok := v.Offset("g", "t", 1); ok {
		t.Fatal("offset left")
	}
	if _, ok := v.Znode("/consumers/g/offsets/t"); ok {
		t.Fatal("offset directory left")
	}
	if _, ok := v.Offset("g", "u", 1); !ok {
		t.Fatal("another topic's offset was deleted")
	}
	if _, ok := v.Config("topics", "t"); ok {
		t.Fatal("config left")
	}
	if _, ok := v.Partition("t", 0); ok {
		t.Fatal("partitions left")
	}
	f.ok(mkTopic("t", 3, []int32{1}))
}

func TestOneOwner(t *testing.T) {
	f := newFixture(t)
	a, b := f.ok(session()), f.ok(session())
	for _, p := range []string{"/consumers/g", "/consumers/g/owners", "/consumers/g/owners/t"} {
		f.ok(create(p, ""))
	}
	claim := func(s int64, version uint64) *pb.Command {
		return &pb.Command{Origin: &pb.Origin{Session: s, AttachEpoch: 1}, Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{
			Group: "g", Topic: "t", Name: "0", Data: []byte("x"), Ephemeral: true, GroupVersion: version}}}
	}
	g, _ := f.s.View().Group("g")
	f.want(pb.Code_STALE, claim(a.Value, g.Version+1))
	f.ok(claim(a.Value, g.Version))
	f.want(pb.Code_NODE_EXISTS, claim(b.Value, 0))
	if after, _ := f.s.View().Group("g"); after.Version == g.Version {
		t.Fatal("a claim did not move the group's version")
	}
	f.ok(&pb.Command{Body: &pb.Command_CloseSession{CloseSession: &pb.CloseSession{Session: a.Value, AttachEpoch: 1}}})
	f.ok(claim(b.Value, 0))
}

func TestZxidFollowsTheTerm(t *testing.T) {
	f := newFixture(t)
	f.term = 5
	if r := f.ok(create("/a", "")); r.Zxid != 5<<32 {
		t.Fatalf("%x", r.Zxid)
	}
	if r := f.ok(create("/b", "")); r.Zxid != 5<<32+1 {
		t.Fatalf("%x", r.Zxid)
	}
	f.ok(&pb.Command{Body: &pb.Command_RaiseZxid{RaiseZxid: &pb.RaiseZxid{Zxid: 9 << 32}}})
	f.term = 6
	if r := f.ok(create("/c", "")); r.Zxid != 9<<32+1 {
		t.Fatalf("%x", r.Zxid)
	}
	f.ok(&pb.Command{Body: &pb.Command_RaiseZxid{RaiseZxid: &pb.RaiseZxid{Zxid: 1}}}) // it only raises
	if r := f.ok(create("/d", "")); r.Zxid != 9<<32+2 {
		t.Fatalf("%x", r.Zxid)
	}
}

func TestLeadersCommandsNeedTheirTerm(t *testing.T) {
	f := newFixture(t)
	f.term = 3
	c := &pb.Command{Term: 2, Body: &pb.Command_TermStarted{TermStarted: &pb.TermStarted{Broker: 1}}}
	f.want(pb.Code_STALE_TERM, c)
	c.Term = 3
	f.ok(c)
	first := f.s.View()
	f.ok(c)
	if _, e := f.s.View().Controller(); e != 1 {
		t.Fatalf("controller epoch %d", e)
	}
	if first.ZXID() != f.s.View().ZXID() {
		t.Fatal("a repeated TermStarted changed something")
	}
}

func TestClusterClockIsClamped(t *testing.T) {
	f := newFixture(t)
	before := f.s.View().ClockMs()
	b, err := proto.Marshal(&pb.Entry{ClockStepMs: 3_600_000})
	if err != nil {
		t.Fatal(err)
	}
	f.index++
	v := f.s.Apply(f.index, 1, b).View
	if v.ClockMs()-before != maxClockStepMs {
		t.Fatalf("one entry moved the clock by %d ms", v.ClockMs()-before)
	}
}

// A level is raised only when every live broker serves it; before that its commands are refused, not applied.
func TestLevels(t *testing.T) {
	f := newFixture(t)
	f.broker(1, "a") // supports at most newestLevel
	const next = newestLevel + 1
	f.want(pb.Code_LEVEL, &pb.Command{Level: next, Body: &pb.Command_Annotate{Annotate: &pb.Annotate{Note: "x"}}})
	f.want(pb.Code_LEVEL, &pb.Command{Body: &pb.Command_RaiseLevel{RaiseLevel: &pb.RaiseLevel{Level: next}}})
	high := register(2, "dir-2", "a")
	high.GetRegisterBroker().MinLevel, high.GetRegisterBroker().MaxLevel = next, next+1
	f.want(pb.Code_LEVEL, high)
	if f.s.View().Level() != newestLevel {
		t.Fatalf("level %d", f.s.View().Level())
	}
}

// A command is rejected without effect if the ACL that authorized it has changed.
func TestCommandsCheckTheirACLVersion(t *testing.T) {
	f := newFixture(t)
	withACLCheck := func(j *pb.Judged) *pb.Command {
		c := set("/a", "x", -1)
		c.Level, c.Judged = JudgedLevel, j
		return c
	}
	none := f.s.View().Judged("/a")
	f.ok(create("/a", ""))
	first := f.s.View().Judged("/a")
	f.want(pb.Code_STALE, withACLCheck(none))
	f.ok(create("/a/b", ""))
	f.ok(withACLCheck(first)) // children and data do not affect the ACL version
	f.ok(withACLCheck(first))
	f.ok(&pb.Command{Body: &pb.Command_SetAcl{SetAcl: &pb.SetAcl{Path: "/a", Version: -1}}})
	second := f.s.View().Judged("/a")
	f.want(pb.Code_STALE, withACLCheck(first))
	f.ok(withACLCheck(second))
	f.ok(del("/a/b", -1))
	f.ok(del("/a", -1))
	f.want(pb.Code_STALE, withACLCheck(second))
	f.ok(create("/a", ""))
	f.want(pb.Code_STALE, withACLCheck(first))
	if z, _ := f.s.View().Znode("/a"); z.Stat.Version != 0 {
		t.Errorf("a refused command has written: version %d", z.Stat.Version)
	}
}

func TestUnknownCommandsCrash(t *testing.T) {
	for name, data := range map[string][]byte{
		"not an entry":    {0xff, 0xff},
		"unknown version": encode(t, &pb.Command{Version: 9, Body: &pb.Command_Tick{Tick: &pb.Tick{}}}),
		"no kind":         encode(t, &pb.Command{}),
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			defer func() {
				if recover() == nil {
					t.Fatal("Apply did not panic")
				}
			}()
			f.s.Apply(99, 1, data)
		})
	}
}

func TestCorruptSnapshotIsRejected(t *testing.T) {
	f := newFixture(t)
	f.broker(1, "a")
	f.ok(mkTopic("t", 1, []int32{1}))
	f.ok(commit("g", "t", 0, 1))
	var b bytes.Buffer
	if _, err := f.s.Snapshot().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	good := b.Bytes()
	for i := range good {
		bad := bytes.Clone(good)
		bad[i] ^= 0x40
		if _, err := Restore(bytes.NewReader(bad), false); !errors.Is(err, ErrSnapshot) {
			t.Fatalf("bit flipped in byte %d of %d: %v", i, len(good), err)
		}
		if _, err := Restore(bytes.NewReader(good[:i]), false); !errors.Is(err, ErrSnapshot) {
			t.Fatalf("truncated at byte %d of %d: %v", i, len(good), err)
		}
	}
}

func TestPaths(t *testing.T) {
	for path, bad := range map[string]bool{
		"/": false, "/a": false, "/a/b'c'": false, "": true, "a": true, "/a/": true, "//a": true, "/a/./b": true, "/a/..": true,
		"/a\x00b": true, "/\u0001": true, "/ü": false,
	} {
		if why := ValidPath(path); (why != "") != bad {
			t.Errorf("%q: %q", path, why)
		}
	}
	for path, kind := range map[string]PathKind{
		"/consumers": Free, "/consumers/g": PathGroupDir, "/consumers/g/ids": PathGroupDir, "/consumers/g/ids/x": PathMember,
		"/consumers/g/owners/t": PathGroupDir, "/consumers/g/owners/t/1-2": PathOwner, "/consumers/g/offsets/t/7": PathOffset,
		"/consumers/g/offsets/t/07": Free, "/consumers/g/x": Free, "/brokers/ids/1": PathBroker, "/brokers/topics/t": PathTopic,
		"/brokers/topics/t/partitions/0/state": PathTopic, "/config/topics/t": PathConfig, "/config/changes/c": Free,
		"/controller": PathController, "/storm/x": Free,
	} {
		if got := ParsePath(path).Kind; got != kind {
			t.Errorf("%s: kind %d, want %d", path, got, kind)
		}
	}
}

func TestTopicNames(t *testing.T) {
	for name, bad := range map[string]bool{"a": false, "A.b_c-9": false, "": true, ".": true, "..": true, "a b": true, "ü": true,
		strings.Repeat("a", 249): false, strings.Repeat("a", 250): true, "a/b": true} {
		if why := ValidTopicName(name); (why != "") != bad {
			t.Errorf("%q: %q", name, why)
		}
	}
}

// A new data directory may take over a fenced broker's ID, but a copied configuration cannot
// displace a restarting broker. The replacement has no records, so it leaves every ISR in the same
// entry. Where it was the last member, the partition stays leaderless until an operator decides.
func TestNewDirectoryTakesAFencedID(t *testing.T) {
	f := newFixture(t)
	first := f.broker(1, "a")
	f.broker(2, "a")
	f.ok(mkTopic("t", 1, []int32{1, 2}, []int32{1}))
	other := func() *pb.Command {
		c := register(1, "dir-new", "b")
		c.GetRegisterBroker().KeepsLog = true
		return c
	}
	f.want(pb.Code_INVALID, other()) // the old one is live
	f.want(pb.Code_INVALID, register(3, "dir-1", "b"))
	f.ok(&pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: 1, Epoch: first.Epoch, Proven: true}}})
	f.want(pb.Code_INVALID, other())
	lost := other()
	lost.GetRegisterBroker().Replace = true
	next := f.ok(lost)
	if b, _ := f.s.View().Broker(1); b.Directory != "dir-new" || next.Epoch == first.Epoch {
		t.Fatalf("%+v", b)
	}
	if p := f.part("t", 0); p.Leader != 2 || !slices.Equal(p.ISR, []id.BrokerID{2}) {
		t.Errorf("partition 0: %+v", p)
	}
	if p := f.part("t", 1); p.Leader != id.NoBroker || slices.Contains(p.ISR, 1) {
		t.Errorf("an empty replacement inherited the last ISR member's place: %+v", p)
	}
	roundTrip(t, f.s)
}

// An unregistered broker is hidden from tools, and its ID can be reused. It stays in replica sets,
// and may return.
func TestUnregisteredBroker(t *testing.T) {
	unregister := func(b int32) *pb.Command {
		return &pb.Command{Level: UnregisterLevel, Body: &pb.Command_UnregisterBroker{UnregisterBroker: &pb.UnregisterBroker{Broker: b}}}
	}
	away := func(t *testing.T) *fixture {
		f := newFixture(t)
		first := f.broker(1, "a")
		f.broker(2, "a")
		f.ok(mkTopic("t", 1, []int32{1, 2}, []int32{1}))
		f.want(pb.Code_INVALID, unregister(1)) // live
		f.want(pb.Code_INVALID, unregister(3))
		f.ok(&pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: 1, Epoch: first.Epoch}}})
		f.ok(unregister(1))
		f.want(pb.Code_INVALID, unregister(1))
		if b, _ := f.s.View().Broker(1); b.Visible || b.Liveness != Unregistered {
			t.Fatalf("%+v", b)
		}
		if p := f.part("t", 1); !slices.Equal(p.ISR, []id.BrokerID{1}) {
			t.Errorf("the last ISR member was dropped: %+v", p)
		}
		roundTrip(t, f.s)
		return f
	}
	t.Run("same directory returns", func(t *testing.T) {
		f := away(t)
		f.broker(1, "b")
		if p := f.part("t", 1); p.Leader != 1 {
			t.Errorf("%+v", p)
		}
	})
	t.Run("new directory takes the ID", func(t *testing.T) {
		f := away(t)
		f.ok(register(1, "dir-new", "b"))
		if p := f.part("t", 1); p.Leader != id.NoBroker || slices.Contains(p.ISR, 1) {
			t.Errorf("an empty replacement inherited the last ISR member's place: %+v", p)
		}
	})
}

// A proposer with too many unacknowledged results is rejected until it acknowledges them.
func TestSequenceResultsAreBounded(t *testing.T) {
	f := newFixture(t)
	l := f.broker(1, "a").Epoch
	tick := func(seq, seen uint64) *pb.Command {
		return &pb.Command{BrokerEpoch: l, Seq: seq, Seen: seen, Body: &pb.Command_Tick{Tick: &pb.Tick{}}}
	}
	for seq := uint64(1); seq <= MaxUnseenResults; {
		var batch []*pb.Command
		for ; seq <= MaxUnseenResults && len(batch) < 1000; seq++ {
			batch = append(batch, tick(seq, 0))
		}
		for _, r := range f.do(batch...) {
			if r.Code != pb.Code_OK {
				t.Fatal(r)
			}
		}
	}
	f.want(pb.Code_OUT_OF_ORDER_SEQUENCE, tick(MaxUnseenResults+1, 0))
	f.ok(tick(MaxUnseenResults+1, MaxUnseenResults/2))
	f.want(pb.Code_OUT_OF_ORDER_SEQUENCE, tick(MaxUnseenResults/2, 0)) // its result was acknowledged and discarded
	roundTrip(t, f.s)
}

// The ephemeral owner IDs of broker znodes never collide with session IDs.
func TestBrokerZnodesHaveReservedOwners(t *testing.T) {
	f := newFixture(t)
	f.broker(7, "a")
	f.ok(&pb.Command{Term: uint64(f.term), Body: &pb.Command_TermStarted{TermStarted: &pb.TermStarted{Broker: 7}}})
	ses := f.ok(session())
	b, _ := f.s.View().Broker(7)
	z, ok := f.s.View().Znode("/controller")
	if !ok || b.Stat.EphemeralOwner != brokerEphemeral|7 || z.Stat.EphemeralOwner != brokerEphemeral|7 || ses.Value >= brokerEphemeral || ses.Value <= 0 {
		t.Fatalf("broker %x, controller %x, session %x", b.Stat.EphemeralOwner, z.Stat.EphemeralOwner, ses.Value)
	}
	f.want(pb.Code_SESSION_EXPIRED, ephemeral(brokerEphemeral|7, 1, "/mine"))
	if again := roundTrip(t, f.s); len(again.View().Ephemerals(id.SessionID(brokerEphemeral|7))) != 0 {
		t.Fatal("a broker's znode is some session's ephemeral")
	}
}

// An unknown section, format, level or field causes an error that names it.
func TestSnapshotOfANewerBuildIsRefused(t *testing.T) {
	f := newFixture(t)
	f.ok(create("/a", "1"))
	good := snapshotBytes(t, f.s).Bytes()
	end := len(good) - 33 // the closing zero and the checksum
	if good[end] != 0 {
		t.Fatal("unexpected snapshot trailer")
	}
	section := slices.Concat(good[:end], []byte{0x77, 0}, good[end:])
	sum := sha256.Sum256(section[:len(section)-32])
	copy(section[len(section)-32:], sum[:])
	if _, err := Restore(bytes.NewReader(section), false); !errors.Is(err, ErrSnapshot) || !strings.Contains(err.Error(), "unknown section") {
		t.Errorf("an unknown section: %v", err)
	}
	for what, header := range map[string][]byte{
		"a format":       {1 << 3, snapshotFormat + 1, 2 << 3, 1},
		"a level":        {1 << 3, snapshotFormat, 2 << 3, MaxLevel + 1},
		"a header field": {1 << 3, snapshotFormat, 2 << 3, 1, 9 << 3, 1},
	} {
		in := slices.Concat([]byte(snapshotMagic), []byte{byte(len(header))}, header)
		if _, err := Restore(bytes.NewReader(in), false); !errors.Is(err, ErrSnapshot) || strings.Contains(err.Error(), "end") {
			t.Errorf("%s of a newer build: %v", what, err)
		}
	}
}

// Offsets survive the end of a session that created their parent znode as ephemeral.
func TestOffsetsBelowAnEphemeralDirectory(t *testing.T) {
	for _, dir := range []string{"/consumers/g", "/consumers/g/offsets", "/consumers/g/offsets/t"} {
		f := newFixture(t)
		f.broker(1, "a")
		f.ok(mkTopic("t", 1, []int32{1}))
		ses := f.ok(session()).Value
		for _, above := range []string{"/consumers/g", "/consumers/g/offsets"} {
			if len(above) < len(dir) {
				f.ok(create(above, ""))
			}
		}
		f.ok(ephemeral(ses, 1, dir))
		v0 := commit("g", "t", 0, 5)
		v0.GetCommitOffsets().From = pb.OffsetOrigin_ORIGIN_ZNODE // so that its znode can be deleted
		f.ok(v0)
		if z, _ := f.s.View().Znode(dir); z.Stat.EphemeralOwner != 0 {
			t.Errorf("%s is still ephemeral, so a restored state would delete it with the session", dir)
		}
		f.ok(&pb.Command{Body: &pb.Command_CloseSession{CloseSession: &pb.CloseSession{Session: ses, AttachEpoch: 1}}})
		if _, ok := f.s.View().Offset("g", "t", 0); !ok {
			t.Errorf("%s: the offset was deleted with a session", dir)
		}
		for _, path := range []string{"/consumers/g/offsets/t/0", "/consumers/g/offsets/t", "/consumers/g/offsets", "/consumers/g"} {
			f.ok(del(path, -1))
		}
	}
}

// If this fails, the encoding of keys or rows has changed. Raise snapshotFormat, and keep reading
// older snapshots.
func TestSnapshotFormatIsStable(t *testing.T) {
	f := foundedAt(t, 1) // the level of the first release
	for n, nonce := range []string{"a", "b"} {
		c := register(int32(n+1), fmt.Sprintf("dir-%d", n+1), nonce)
		c.GetRegisterBroker().MaxLevel = 1
		f.ok(c)
	}
	replicas := make([][]int32, 300)
	for i := range replicas {
		replicas[i] = []int32{1, 2}
	}
	f.ok(mkTopic("t", 1, replicas...))
	f.ok(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: "topics", Name: "t", ZnodeVersion: -1,
		Entries: []*pb.ConfigEntry{{Name: "retention.ms", Value: "1"}}}}})
	ses := f.ok(session()).Value
	for _, path := range []string{"/a", "/a/b", "/consumers/g", "/consumers/g/ids", "/consumers/g/owners", "/consumers/g/owners/t"} {
		f.ok(create(path, "x"))
	}
	f.ok(ephemeral(ses, 1, "/e"))
	f.ok(ephemeral(ses, 1, "/consumers/g/ids/m"))
	f.ok(ephemeral(ses, 1, "/consumers/g/owners/t/0"))
	f.ok(put("modern", 0, 1, pb.GroupState_GROUP_STABLE, "m", "n"))
	for p := int32(0); p < 300; p += 3 {
		f.ok(commit("h", "t", p, int64(p)))
	}
	const want = "b2a653e71428c9a8670f4a221ab879e022a0935184fc5e62b78879603309abbf"
	if got := fmt.Sprintf("%x", sha256.Sum256(snapshotBytes(t, f.s).Bytes())); got != want {
		t.Errorf("the snapshot's bytes are %s, not %s", got, want)
	}
}

// The cluster-wide partition count stays correct across creations, deletions and snapshots.
func TestPartitionLimit(t *testing.T) {
	f := newFixture(t)
	f.broker(1, "a")
	topic := func(name string, n byte, limit int32, partitions int) *pb.Command {
		c := mkTopic(name, n, slices.Repeat([][]int32{{1}}, partitions)...)
		c.GetCreateTopic().Most = limit
		return c
	}
	grow := func(name string, from int32, limit int32) *pb.Command {
		return &pb.Command{Body: &pb.Command_CreatePartitions{CreatePartitions: &pb.CreatePartitions{Name: name, From: from, Most: limit,
			Assignments: []*pb.Assignment{{Replicas: []int32{1}}}}}}
	}
	f.ok(topic("a", 1, 100, 99))
	f.want(pb.Code_TOO_MANY_PARTITIONS, topic("b", 2, 100, 2))
	f.ok(grow("a", 99, 100))
	f.want(pb.Code_TOO_MANY_PARTITIONS, grow("a", 100, 100))
	f.ok(grow("a", 100, 0)) // older builds send no limit
	f.ok(topic("b", 2, 103, 2))
	f.ok(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "a"}}})
	var b bytes.Buffer
	if _, err := f.s.Snapshot().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	restored, err := Restore(&b, true)
	if err != nil {
		t.Fatal(err)
	}
	f.s = restored
	f.want(pb.Code_TOO_MANY_PARTITIONS, topic("c", 3, 3, 2))
	f.ok(topic("c", 3, 4, 2))
}

func raiseCounter(path string, creates int32) *pb.Command {
	return &pb.Command{Level: CounterLevel, Body: &pb.Command_RaiseCounter{RaiseCounter: &pb.RaiseCounter{Path: path, Creates: creates}}}
}

// The counter for sequential znodes can be raised to an imported value, but never lowered.
func TestRaisedCounter(t *testing.T) {
	f := newFixture(t)
	next := func(path, want string) {
		t.Helper()
		c := create(path, "")
		c.GetCreateZnode().Sequential = true
		if r := f.ok(c); r.Path != want {
			t.Errorf("the next node is %s, want %s", r.Path, want)
		}
	}
	f.ok(create("/q", ""))
	f.ok(create("/q/x", ""))
	f.ok(raiseCounter("/q", 2_000_000))
	next("/q/n-", "/q/n-0002000000")
	f.ok(raiseCounter("/q", 7))
	next("/q/n-", "/q/n-0002000001")
	if z, _ := f.s.View().Znode("/q"); z.Stat.Children != 3 || z.Stat.Version != 0 {
		t.Errorf("%+v", z.Stat)
	}
	f.want(pb.Code_NO_NODE, raiseCounter("/none", 7))
	f.want(pb.Code_INVALID, raiseCounter("q", 7))
	f.s.meta.Level = CounterLevel - 1
	f.want(pb.Code_LEVEL, raiseCounter("/q", 3_000_000))
}

// A registration implies that the broker's previous process is dead. A delayed one must not fence a
// later process.
func TestOvertakenRegistrationIsRefused(t *testing.T) {
	f := newFixture(t)
	f.s.meta.Level = SuccessionLevel
	next := func(nonce string) *pb.Command {
		return &pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "d", Nonce: nonce, WantedId: 1, MinLevel: MinLevel, MaxLevel: MaxLevel,
			EndsBelow: f.s.View().EndsBelow("d")}}}
	}
	var late *pb.Command
	for _, nonce := range []string{"first", "second"} {
		late = next("late")
		c := next(nonce)
		f.ok(c)
		f.want(pb.Code_STALE, late)
		f.ok(c) // a repeat
	}
	f.s.meta.Level = SuccessionLevel - 1 // older builds do not check
	f.ok(late)
}

// Broker epochs are unique, even within one entry, and each has its own command sequence.
func TestBrokerEpochsRise(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		f, newest, nonce := newFixture(t), uint64(0), 0
		for range 6 {
			var entry []*pb.Command
			for _, b := range f.s.View().LiveBrokers() {
				if rapid.Bool().Draw(r, "fenced") {
					entry = append(entry, &pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: int32(b.ID), Epoch: uint64(b.Epoch)}}})
				}
			}
			fenced := len(entry)
			for _, b := range rapid.SliceOfN(rapid.Int32Range(1, 5), 1, 5).Draw(r, "brokers") {
				nonce++
				entry = append(entry, register(b, fmt.Sprint("dir-", b), fmt.Sprint(nonce)))
			}
			for _, res := range f.do(entry...)[fenced:] {
				if res.Epoch <= newest {
					r.Fatalf("epoch %d after %d: %v", res.Epoch, newest, res)
				}
				newest = res.Epoch
			}
			for _, b := range f.s.View().LiveBrokers() {
				if _, has := f.s.SequenceLast(uint64(b.Epoch)); !has || f.s.View().Awaited(b.ID) {
					r.Fatalf("broker %d has a sequence: %v; it is awaited: %v", b.ID, has, f.s.View().Awaited(b.ID))
				}
			}
		}
	})
}

// Topic and configuration writes return a Stat at every level. Stored results are replicated state,
// so they include it only once all builds do.
func TestStoredStatsNeedTheirLevel(t *testing.T) {
	for _, level := range []uint32{KeptStatLevel - 1, KeptStatLevel} {
		f := foundedAt(t, level)
		epoch := f.broker(1, "a").Epoch
		set := &pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: "topics", Name: "t", ZnodeVersion: -1}}}
		grow := &pb.Command{Body: &pb.Command_CreatePartitions{CreatePartitions: &pb.CreatePartitions{Name: "t", From: 1, Assignments: []*pb.Assignment{{Replicas: []int32{1}}}}}}
		both := &pb.Command{Body: &pb.Command_Multi{Multi: &pb.Multi{Parts: []*pb.Command{create("/x", ""), mkTopic("u", 2, []int32{1})}}}}
		for i, c := range []*pb.Command{mkTopic("t", 1, []int32{1}), grow, set, both} {
			c.BrokerEpoch, c.Seq = epoch, uint64(i+1)
			returned := f.ok(c)
			kept, _, _ := roundTrip(t, f.s).SequenceResult(epoch, c.Seq)
			if c == both {
				if kept.Parts[0].Stat == nil {
					t.Errorf("level %d: the Stat of a stored znode is not kept", level)
				}
				returned, kept = returned.Parts[1], kept.Parts[1]
			}
			if returned.Stat == nil || (kept.Stat != nil) != (level >= KeptStatLevel) {
				t.Errorf("level %d, %v: returned %v, stored %v", level, c, returned, kept)
			}
		}
	}
}
