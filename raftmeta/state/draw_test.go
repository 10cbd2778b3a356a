package state

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// drawer generates random commands that are likely to interact: it uses few names, and usually the
// current versions.
type drawer struct {
	*rapid.T
	v *View
}

// begin populates the state, so that random commands have targets.
func (f *fixture) begin() {
	for n := range int32(3) {
		f.broker(n+1, "nonce0")
	}
	f.ok(mkTopic("t1", 101, []int32{1, 2}))
	f.ok(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t1", DefaultDelayMs: 1000}}})
	f.ok(mkTopic("t0", 100, []int32{1, 2, 3}, []int32{2, 3}, []int32{3}))
	f.ok(setKey("topics", "t0", "remote.storage.enable", "true"))
	f.ok(session())
	for _, path := range []string{"/a", "/a/b", "/consumers/g0", "/consumers/g0/ids", "/consumers/g0/owners", "/consumers/g0/owners/t0", "/consumers/g0/owners/t1"} {
		f.ok(create(path, ""))
	}
	f.ok(create("/consumers/g0/ids/g0_a", `{"version":1,"subscription":{"t0":1},"pattern":"static","timestamp":"1"}`))
}

// beginTransaction opens a transaction. Random commands seldom get far enough to end one otherwise.
func (f *fixture) beginTransaction() {
	f.ok(&pb.Command{Body: &pb.Command_InitTransactionalId{InitTransactionalId: &pb.InitTransactionalId{Id: "x0", Producer: -1, Epoch: -1, TimeoutMs: 1000}}})
	t, _ := f.s.View().Transaction("x0")
	f.ok(&pb.Command{Body: &pb.Command_AddToTransaction{AddToTransaction: &pb.AddToTransaction{Id: t.ID, Producer: t.Producer.ID, Epoch: int32(t.Producer.Epoch),
		Partitions: []*pb.TopicPartitions{{TopicId: topicID(100), Partitions: []int32{0}}}}}})
}

func (d drawer) n(label string, lo, hi int) int32 {
	return int32(rapid.IntRange(lo, hi).Draw(d.T, label))
}
func (d drawer) yes(label string) bool { return rapid.Bool().Draw(d.T, label) }
func (d drawer) name(prefix string, n int) string {
	return fmt.Sprintf("%s%d", prefix, d.n(prefix, 0, n))
}

func (d drawer) path() string {
	return rapid.SampledFrom([]string{"/a/b", "/a/c", "/a/d", "/a", "/consumers/g0", "/consumers/g0/ids", "/consumers/g0/ids/g0_a", "/consumers/g0/ids/g0_b",
		"/consumers/g0/owners", "/consumers/g0/owners/t0", "/consumers/g0/owners/t0/0", "/consumers/g0/offsets/t0/1", "/consumers/g0/offsets/t0",
		"/brokers/ids/1"}).Draw(d.T, "path")
}

// session draws an open session, occasionally with a wrong ID or attach epoch. It returns nil if
// none is open.
func (d drawer) session() *pb.CloseSession {
	var open []*pb.CloseSession
	d.v.Sessions(func(s *Session) bool {
		open = append(open, &pb.CloseSession{Session: int64(s.ID), AttachEpoch: s.AttachEpoch})
		return true
	})
	if len(open) == 0 {
		return nil
	}
	s := rapid.SampledFrom(open).Draw(d.T, "session")
	switch d.n("stale session", 0, 15) {
	case 0:
		s.AttachEpoch++
	case 1:
		s.Session--
	}
	return s
}

// group draws a group name and version, usually the current one.
func (d drawer) group() (name string, version uint64) {
	name = d.name("g", 1)
	if g, ok := d.v.Group(name); ok && d.n("stale version", 0, 9) > 0 {
		return name, g.Version
	}
	return name, uint64(d.n("version", 0, 1))
}

func (d drawer) topic() (name string, row *Topic) {
	name = d.name("t", 2)
	row, ok := d.v.Topic(name)
	if !ok {
		row = &Topic{Name: name, Partitions: 1}
	}
	return name, row
}

func (d drawer) deletedTopic() []byte {
	return rapid.SampledFrom(append(d.v.DeletedTopics(), &DeletedTopic{})).Draw(d.T, "deleted topic").Topic.ID[:]
}

// parts draws an assignment for a group member.
func (d drawer) parts(label string) (out []*pb.TopicPartitions) {
	_, t := d.topic()
	tp := &pb.TopicPartitions{TopicId: t.ID[:]}
	for n := range int32(3) {
		if d.yes(label) {
			tp.Partitions, tp.Epochs = append(tp.Partitions, n), append(tp.Epochs, 1)
		}
	}
	if len(tp.Partitions) == 0 {
		return nil
	}
	return append(out, tp)
}

func (d drawer) putGroup() *pb.Command {
	name, version := d.group()
	members := []string{"a", "b"}[:d.n("members", 0, 2)]
	st := pb.GroupState_GROUP_STABLE
	if len(members) == 0 {
		st = pb.GroupState_GROUP_EMPTY
	}
	generation := d.n("generation", 1, 3)
	if old, ok := d.v.Group(name); ok {
		generation = max(old.Generation, 1) + d.n("more", 0, 1)
	}
	c := put(name, version, generation, st, members...)
	p := c.GetPutGroup()
	p.Consumer = d.yes("consumer")
	if p.Consumer {
		for _, m := range p.Members {
			m.Consumer = &pb.ConsumerMember{Epoch: generation, Topics: []string{"t0"}, Assigned: d.parts("assigned"), Revoking: d.parts("revoking"), Target: d.parts("target")}
		}
		if old, ok := d.v.Group(name); ok && old.Consumer && len(old.Members) > 0 && d.yes("delta") {
			p.Delta, p.State = true, pb.GroupState_GROUP_STABLE
			if len(members) == 1 && len(old.Members) == 2 {
				p.Gone = []string{"b"}
			}
		}
	}
	p.Share = !p.Consumer && d.n("share", 0, 2) == 0
	if p.Share {
		for _, m := range p.Members {
			m.Share = &pb.ShareMember{Topics: []string{"t0"}, Assigned: d.parts("assigned")}
		}
	}
	return c
}

// sharePartition draws a share partition write, usually from the current leader and not invalidated
// by an offset reset.
func (d drawer) sharePartition() *pb.WriteSharePartition {
	name, t := d.topic()
	c := &pb.WriteSharePartition{Group: d.name("g", 1), TopicId: t.ID[:], Partition: d.n("partition", 0, 3), Start: int64(d.n("start", 0, 100)), Records: []byte{1, 2}, Done: 1}
	if p, ok := d.v.Partition(name, c.Partition); ok {
		c.LeaderEpoch = int32(p.LeaderEpoch) - d.n("stale leader", 0, 9)/9
	}
	if p, ok := d.v.SharePartition(c.Group, t.ID, c.Partition); ok {
		c.Began = p.Began - uint64(d.n("stale", 0, 9)/9)
	}
	return c
}

func (d drawer) publish() *pb.PublishGeneration {
	name, version := d.group()
	p := &pb.PublishGeneration{Group: name, Generation: 1, GroupVersion: version, Members: []string{"g0_a", "g0_b"}[:2-d.n("hidden", 0, 2)], Topics: []string{d.name("t", 2)},
		AllTopics: d.yes("all"), Withdraw: d.n("withdraw", 0, 4) == 0, Rebalance: &pb.Rebalance{Cause: "join", Text: "a joined",
			Moves: []*pb.Move{{Partitions: "t-0", To: "g0_a"}}, Routine: d.yes("routine")}, Strategy: d.n("strategy", 0, 7)}
	if old, ok := d.v.ZooKeeperGroup(name); ok {
		p.Generation = old.Number + 1
	}
	if d.yes("placeholders") {
		p.Placeholders = []*pb.Placeholder{{Id: name + "_~barnabas-000", Topics: []string{"t0"}}}
	}
	return p
}

// kinds draws a command of each kind, by the name of its body.
var kinds = map[protoreflect.Name]func(d drawer) *pb.Command{
	"bootstrap": func(drawer) *pb.Command { // a repeat
		return &pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "anotheranotheranothera", Level: 1}}}
	},
	"record_changes": func(d drawer) *pb.Command { return byAdmin(reported(d.name("t", 2))) },
	"undelete_topic": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_UndeleteTopic{UndeleteTopic: &pb.UndeleteTopic{TopicId: d.deletedTopic(), Replace: d.yes("replace")}}}
	},
	"prepare_undelete": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_PrepareUndelete{PrepareUndelete: &pb.UndeleteTopic{TopicId: d.deletedTopic(), Replace: d.yes("replace")}}}
	},
	"forget_deleted_topics": func(d drawer) *pb.Command {
		return &pb.Command{Level: Release05Level, Body: &pb.Command_ForgetDeletedTopics{ForgetDeletedTopics: &pb.ForgetDeletedTopics{
			TopicIds: [][]byte{d.deletedTopic()}, Group: rapid.SampledFrom([]string{"g0", "g1", ""}).Draw(d.T, "group")}}}
	},
	"release_deleted_replicas": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_ReleaseDeletedReplicas{ReleaseDeletedReplicas: &pb.ReleaseDeletedReplicas{
			TopicId: d.deletedTopic(), Broker: d.n("broker", 1, 3), Partitions: []int32{d.n("partition", 0, 3)}}}}
	},
	"record_loss": func(d drawer) *pb.Command {
		at := d.sharePartition()
		return &pb.Command{Body: &pb.Command_RecordLoss{RecordLoss: &pb.RecordLoss{TopicId: at.TopicId, Partition: at.Partition, LeaderEpoch: at.LeaderEpoch, To: 5}}}
	},
	"accept_loss": func(d drawer) *pb.Command {
		at := d.sharePartition()
		return &pb.Command{Body: &pb.Command_AcceptLoss{AcceptLoss: &pb.AcceptLoss{TopicId: at.TopicId, Partition: at.Partition, To: 5}}}
	},
	"lower_offsets": func(d drawer) *pb.Command {
		at := d.sharePartition()
		return &pb.Command{Body: &pb.Command_LowerOffsets{LowerOffsets: &pb.LowerOffsets{TopicId: at.TopicId, Partition: at.Partition, LeaderEpoch: at.LeaderEpoch, LogEnd: at.Start}}}
	},
	"tick": func(drawer) *pb.Command { return &pb.Command{Body: &pb.Command_Tick{Tick: &pb.Tick{}}} },
	"raise_level": func(drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_RaiseLevel{RaiseLevel: &pb.RaiseLevel{Level: 1}}}
	},
	"raise_zxid": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_RaiseZxid{RaiseZxid: &pb.RaiseZxid{Zxid: int64(d.v.ZXID()) + int64(d.n("zxid", -3, 3))}}}
	},
	"term_started": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_TermStarted{TermStarted: &pb.TermStarted{Broker: d.n("broker", 1, 3)}}}
	},
	"register_broker": func(d drawer) *pb.Command {
		return register(d.n("broker", -1, 4), d.name("dir-", 4), d.name("nonce", 2))
	},
	"fence_broker": func(d drawer) *pb.Command {
		b, epoch := d.broker()
		return &pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: b, Epoch: epoch, Left: d.yes("left"), Proven: d.yes("proven")}}}
	},
	"unregister_broker": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_UnregisterBroker{UnregisterBroker: &pb.UnregisterBroker{Broker: int32(d.n("broker", 1, 3))}}}
	},
	"set_broker_demoted": func(d drawer) *pb.Command {
		b, epoch := d.broker()
		return &pb.Command{Body: &pb.Command_SetBrokerDemoted{SetBrokerDemoted: &pb.SetBrokerDemoted{Broker: b, Epoch: epoch, Demoted: d.yes("demoted")}}}
	},
	"set_broker_visible": func(d drawer) *pb.Command {
		b, epoch := d.broker()
		return &pb.Command{Body: &pb.Command_SetBrokerVisible{SetBrokerVisible: &pb.SetBrokerVisible{Broker: b, Epoch: epoch, Visible: d.yes("visible")}}}
	},
	"create_topic": func(d drawer) *pb.Command {
		return mkTopic(d.name("t", 2), byte(d.n("id", 0, 9)), []int32{d.n("r1", 1, 3), d.n("r2", 1, 3)}, []int32{d.n("r3", 1, 3)})
	},
	"delete_topic": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{DefaultDelayMs: int64(d.n("delay", 0, 3)) * 200, Name: d.name("t", 2)}}}
	},
	"create_partitions": func(d drawer) *pb.Command {
		name, t := d.topic()
		return &pb.Command{Body: &pb.Command_CreatePartitions{CreatePartitions: &pb.CreatePartitions{Name: name, From: t.Partitions + d.n("stale", 0, 1),
			Assignments: []*pb.Assignment{{Replicas: []int32{d.n("r1", 1, 3)}}}}}}
	},
	"alter_partition": func(d drawer) *pb.Command {
		name, t := d.topic()
		c := &pb.AlterPartition{TopicId: t.ID[:], Waited: d.yes("waited"), Begun: d.yes("begun"), Alone: d.yes("alone")}
		if p, ok := d.v.Partition(name, 0); ok {
			c.Broker, c.LeaderEpoch, c.PartitionEpoch = int32(p.Leader), int32(p.LeaderEpoch), int32(p.Epoch)
			for _, r := range p.Replicas {
				if r == p.Leader || d.yes("in sync") {
					c.Isr, c.IsrEpochs = append(c.Isr, int32(r)), append(c.IsrEpochs, 0)
				}
			}
			if b, ok := d.v.Broker(p.Leader); ok {
				c.BrokerEpoch = uint64(b.Epoch)
			}
		}
		return &pb.Command{Body: &pb.Command_AlterPartition{AlterPartition: c}}
	},
	"elect_leaders": func(d drawer) *pb.Command {
		name, t := d.topic()
		e := &pb.Election{TopicId: t.ID[:], Leader: d.n("leader", 1, 3), Unclean: d.yes("unclean"), Resigned: d.yes("resigned")}
		if p, ok := d.v.Partition(name, 0); ok {
			e.PartitionEpoch = int32(p.Epoch)
			for _, r := range p.ISR {
				e.Isr = append(e.Isr, int32(r))
			}
		}
		return &pb.Command{Body: &pb.Command_ElectLeaders{ElectLeaders: &pb.ElectLeaders{Elections: []*pb.Election{e}}}}
	},
	"reassign_partitions": func(d drawer) *pb.Command {
		_, t := d.topic()
		r := &pb.Reassignment{TopicId: t.ID[:]}
		for _, b := range []int32{d.n("r1", 1, 3), d.n("r2", 1, 3), d.n("r3", 1, 3)}[:d.n("replicas", 0, 3)] {
			if !slices.Contains(r.Replicas, b) {
				r.Replicas = append(r.Replicas, b)
			}
		}
		return &pb.Command{Body: &pb.Command_ReassignPartitions{ReassignPartitions: &pb.ReassignPartitions{Reassignments: []*pb.Reassignment{r}}}}
	},
	"complete_reassignments": func(d drawer) *pb.Command {
		name, t := d.topic()
		r := &pb.Reassigned{TopicId: t.ID[:]}
		if p, ok := d.v.Partition(name, 0); ok {
			r.PartitionEpoch = int32(p.Epoch)
		}
		return &pb.Command{Body: &pb.Command_CompleteReassignments{CompleteReassignments: &pb.CompleteReassignments{Reassigned: []*pb.Reassigned{r}}}}
	},
	"assign_replicas_to_dirs": func(d drawer) *pb.Command {
		_, t := d.topic()
		c := &pb.AssignReplicasToDirs{}
		c.Broker, c.BrokerEpoch = d.broker()
		for i := range d.n("dirs", 0, 3) {
			c.Dirs = append(c.Dirs, &pb.LogDir{Path: fmt.Append(nil, "/disk", i), Lost: i > 0 && d.yes("lost")})
		}
		if dir := d.n("dir", 0, 3); dir < int32(len(c.Dirs)) {
			c.Replicas = []*pb.ReplicasInDir{{Dir: dir, Partitions: []*pb.TopicPartitions{{TopicId: t.ID[:], Partitions: []int32{0, d.n("partition", 0, 99)}}}}}
		}
		return &pb.Command{Body: &pb.Command_AssignReplicasToDirs{AssignReplicasToDirs: c}}
	},
	"set_config": func(d drawer) *pb.Command {
		c := &pb.SetConfig{Type: "topics", Name: d.name("t", 2), ZnodeVersion: -1, RemoveRow: d.yes("remove"),
			Entries: []*pb.ConfigEntry{{Name: d.name("k", 2), Value: "v"}, {Name: d.name("k", 2), Remove: true}}}
		if d.yes("of a group") {
			c.Type, c.Name = GroupConfigs, d.name("g", 1)
			c.Entries = []*pb.ConfigEntry{{Name: GatesOff, Value: string(rapid.SampledFrom(Gates).Draw(d.T, "gate"))}}
			if d.yes("separate") {
				c.Entries = append(c.Entries, &pb.ConfigEntry{Name: "legacy.sides", Value: "separate"})
			}
		}
		return &pb.Command{Body: &pb.Command_SetConfig{SetConfig: c}}
	},
	"allocate_producer_ids": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_AllocateProducerIds{AllocateProducerIds: &pb.AllocateProducerIds{Broker: 1, Count: d.n("count", 0, 1000)}}}
	},
	"create_session": func(drawer) *pb.Command { return session() },
	"attach_session": func(d drawer) *pb.Command {
		a := &pb.AttachSession{Password: topicID(7), Broker: 1, Host: "h", TimeoutMs: d.n("timeout", 0, 1) * 8000}
		if s := d.session(); s != nil {
			a.Session = s.Session
		}
		return &pb.Command{Body: &pb.Command_AttachSession{AttachSession: a}}
	},
	"close_session": func(d drawer) *pb.Command {
		s := d.session()
		if s == nil {
			s = &pb.CloseSession{Session: 1}
		}
		return &pb.Command{Body: &pb.Command_CloseSession{CloseSession: s}}
	},
	"expire_sessions": func(d drawer) *pb.Command {
		e := &pb.ExpireSessions{}
		if s := d.session(); s != nil {
			e.Sessions = append(e.Sessions, s)
		}
		return &pb.Command{Body: &pb.Command_ExpireSessions{ExpireSessions: e}}
	},
	"create_znode": func(d drawer) *pb.Command {
		c := create(d.path(), fmt.Sprint(d.n("data", 0, 99)))
		z := c.GetCreateZnode()
		z.Sequential, z.Ephemeral = d.n("sequential", 0, 4) == 0, d.yes("ephemeral")
		z.Container, z.TtlMs = d.n("container", 0, 4) == 0, int64(10*d.n("ttl", 0, 2))
		return d.inSession(c)
	},
	"delete_znode": func(d drawer) *pb.Command { return d.inSession(del(d.path(), d.n("version", -1, 0))) },
	"set_znode": func(d drawer) *pb.Command {
		return d.inSession(set(d.path(), fmt.Sprint(d.n("data", 0, 99)), d.n("version", -1, 1)))
	},
	"set_acl": func(d drawer) *pb.Command {
		return d.inSession(&pb.Command{Body: &pb.Command_SetAcl{SetAcl: &pb.SetAcl{Path: d.path(), Version: d.n("version", -1, 1),
			Acl: []*pb.Acl{{Perms: 31, Scheme: "world", Id: "anyone"}}}}})
	},
	"raise_counter": func(d drawer) *pb.Command { return d.inSession(raiseCounter(d.path(), d.n("creates", 0, 9))) },
	"claim_owner": func(d drawer) *pb.Command {
		n := d.n("partition", 0, 2)
		name := fmt.Sprint(n)
		if d.n("pykafka", 0, 3) == 0 {
			name = "1-" + name
		}
		return d.inSession(&pb.Command{Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{Group: "g0", Topic: d.name("t", 1), Name: name, Partition: n,
			Data: []byte("g0_a-0"), Ephemeral: d.n("persistent", 0, 4) > 0}}})
	},
	"commit_offsets": drawer.commit,
	"delete_offsets": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_DeleteOffsets{DeleteOffsets: &pb.DeleteOffsets{Group: d.name("g", 1)}}}
	},
	"expire_offsets": func(d drawer) *pb.Command {
		name, version := d.group()
		c := &pb.ExpireOffsets{Group: name, GroupVersion: version}
		d.v.Offsets(name, func(topic string, o *Offset) bool {
			c.Items = append(c.Items, &pb.ExpiredOffset{Topic: topic, Partition: o.Partition, Mzxid: int64(o.Mzxid)})
			return len(c.Items) < 2
		})
		return &pb.Command{Body: &pb.Command_ExpireOffsets{ExpireOffsets: c}}
	},
	"put_group":    drawer.putGroup,
	"delete_group": func(d drawer) *pb.Command { return dropGroup(d.name("g", 1), d.yes("unused")) },
	"publish_generation": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_PublishGeneration{PublishGeneration: d.publish()}}
	},
	"publish_views": func(d drawer) *pb.Command {
		next := d.publish()
		assigned := []*pb.TopicPartitions{{TopicId: topicID(100), Partitions: []int32{d.n("partition", 0, 2)}}}
		c := &pb.PublishViews{Group: next.Group, Views: []*pb.MemberView{{Id: "g0_a", Assigned: assigned, Target: assigned, Stalled: d.yes("stalled"), Rebalances: d.yes("rebalances")}}}
		c.KafkaDecidesAssignor = d.yes("Kafka decides")
		old, ok := d.v.ZooKeeperGroup(c.Group)
		if ok {
			c.Generation, c.Revision = old.Number, old.Revision
		}
		if !old.HasMemberViews() || d.yes("next generation") {
			c.Next = next
		}
		return &pb.Command{Body: &pb.Command_PublishViews{PublishViews: c}}
	},
	"purge_offsets": func(drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_PurgeOffsets{PurgeOffsets: &pb.PurgeOffsets{}}}
	},
	"explain_shared_view": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_ExplainSharedView{ExplainSharedView: &pb.ExplainSharedView{Group: d.name("g", 1), Reason: "a reason", Nonconforming: "g0_a", Nonconformity: uint32(d.n("nonconformity", 0, 2))}}}
	},
	"report_rebalance": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_ReportRebalance{ReportRebalance: &pb.ReportRebalance{Group: d.name("g", 1), Member: "g0_a", Progress: uint32(d.n("progress", 0, 4))}}}
	},
	"complete_generation": func(d drawer) *pb.Command {
		c := &pb.CompleteGeneration{Group: d.name("g", 1), Rebalance: &pb.Rebalance{WaitedMs: 5}}
		if g, ok := d.v.ZooKeeperGroup(c.Group); ok {
			c.Generation = g.Number
		}
		return &pb.Command{Body: &pb.Command_CompleteGeneration{CompleteGeneration: c}}
	},
	"release_owners": func(d drawer) *pb.Command {
		c := &pb.ReleaseOwners{Group: "g0"}
		if g, ok := d.v.ZooKeeperGroup("g0"); ok && len(g.Reserved) > 0 {
			r := g.Reserved[0]
			c.Session, c.Owned = int64(r.Session), []*pb.OwnedPartition{{Topic: r.Topic, Partition: r.Partition}}
		}
		return &pb.Command{Body: &pb.Command_ReleaseOwners{ReleaseOwners: c}}
	},
	"await_offsets": func(drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_AwaitOffsets{AwaitOffsets: &pb.AwaitOffsets{Group: "g0"}}}
	},
	"fence_fetches": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_FenceFetches{FenceFetches: &pb.FenceFetches{Group: "g0", Member: "g0_a", Lift: d.yes("lift"),
			Fetches: []*pb.FencedFetch{{Broker: 1, Epoch: 2, Conn: uint64(d.n("conn", 1, 2)), Topic: "t0"}}}}}
	},
	"init_transactional_id": func(d drawer) *pb.Command {
		c := &pb.InitTransactionalId{TimeoutMs: 1000}
		c.Id, c.Producer, c.Epoch = d.producer()
		if d.yes("new process") {
			c.Producer, c.Epoch = -1, -1
		}
		return &pb.Command{Body: &pb.Command_InitTransactionalId{InitTransactionalId: c}}
	},
	"add_to_transaction": func(d drawer) *pb.Command {
		c := &pb.AddToTransaction{Partitions: d.partitions()}
		c.Id, c.Producer, c.Epoch = d.producer()
		return &pb.Command{Body: &pb.Command_AddToTransaction{AddToTransaction: c}}
	},
	"stage_offsets": func(d drawer) *pb.Command {
		c := &pb.StageOffsets{Offsets: d.commit().GetCommitOffsets()}
		c.Id, c.Producer, c.Epoch = d.producer()
		return &pb.Command{Body: &pb.Command_StageOffsets{StageOffsets: c}}
	},
	"end_transaction": func(d drawer) *pb.Command {
		c := &pb.EndTransaction{Commit: d.yes("commit"), NextEpoch: d.yes("next epoch")}
		c.Id, c.Producer, c.Epoch = d.producer()
		return &pb.Command{Body: &pb.Command_EndTransaction{EndTransaction: c}}
	},
	"markers_written": func(d drawer) *pb.Command {
		w := &pb.WrittenMarkers{Partitions: d.partitions()}
		w.Id, w.Producer, w.Epoch = d.producer()
		if t, ok := d.v.Transaction(w.Id); ok {
			w.Producer, w.Epoch = t.Marker.ID, int32(t.Marker.Epoch)
			for _, p := range t.Partitions {
				w.Partitions = append(w.Partitions, &pb.TopicPartitions{TopicId: p.TopicID[:], Partitions: p.Partitions[:1]})
			}
		}
		return &pb.Command{Body: &pb.Command_MarkersWritten{MarkersWritten: &pb.MarkersWritten{Transactions: []*pb.WrittenMarkers{w}}}}
	},
	"forget_transactional_ids": func(d drawer) *pb.Command {
		f := &pb.ForgottenId{Id: d.name("x", 2)}
		if t, ok := d.v.Transaction(f.Id); ok {
			f.UsedMs = t.UsedMs
		}
		return &pb.Command{Body: &pb.Command_ForgetTransactionalIds{ForgetTransactionalIds: &pb.ForgetTransactionalIds{Ids: []*pb.ForgottenId{f}}}}
	},
	"write_share_partition": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_WriteSharePartition{WriteSharePartition: d.sharePartition()}}
	},
	"set_share_offsets": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_SetShareOffsets{SetShareOffsets: &pb.SetShareOffsets{Group: d.name("g", 1), Forget: []string{d.name("t", 2)}[:d.n("forget", 0, 1)],
			Offsets: []*pb.ShareOffset{{Topic: d.name("t", 2), Partition: d.n("partition", 0, 3), Offset: 7}}}}}
	},
	"part": func(d drawer) *pb.Command { // one half of a command
		raw, _ := proto.Marshal(&pb.Command{Version: CommandVersion, Body: &pb.Command_Tick{Tick: &pb.Tick{}}})
		p := &pb.Part{Command: 1, Number: uint32(d.n("part", 0, 1)), Data: raw[:1]}
		if p.Number == 1 {
			p.Data, p.Last = raw[1:], true
		}
		return &pb.Command{Body: &pb.Command_Part{Part: p}}
	},
	"explain_refusal": func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_ExplainRefusal{ExplainRefusal: &pb.ExplainRefusal{Group: d.name("g", 1), Rebalance: &pb.Rebalance{Cause: "refused", Text: "no"}}}}
	},
}

func (d drawer) commit() *pb.Command {
	c := commit(d.name("g", 1), d.name("t", 2), d.n("partition", 0, 3), int64(d.n("offset", 0, 1000)))
	o := c.GetCommitOffsets()
	o.By = rapid.SampledFrom([]string{"c@h", "d@i"}).Draw(d.T, "by")
	if d.yes("of a member") {
		o.Member, o.Generation = rapid.SampledFrom([]string{"a", "b"}).Draw(d.T, "member"), d.n("generation", 1, 4)
	} else if d.yes("as a znode") {
		o.From = pb.OffsetOrigin_ORIGIN_ZNODE
	}
	return c
}

// producer draws a transactional ID, usually with its current producer ID and epoch.
func (d drawer) producer() (name string, producer int64, epoch int32) {
	name = d.name("x", 2)
	t, ok := d.v.Transaction(name)
	if !ok {
		return name, int64(d.n("producer", 0, 3)), 0
	}
	p := t.Producer
	switch d.n("stale producer", 0, 9) {
	case 0:
		p.Epoch--
	case 1:
		p = t.Former
	}
	return name, p.ID, int32(p.Epoch)
}

// partitions draws one partition, which may not exist.
func (d drawer) partitions() []*pb.TopicPartitions {
	_, row := d.topic()
	return []*pb.TopicPartitions{{TopicId: row.ID[:], Partitions: []int32{d.n("partition", 0, int(min(row.Partitions, 3)))}}}
}

func (d drawer) broker() (b int32, epoch uint64) {
	b = d.n("broker", 1, 3)
	if row, ok := d.v.Broker(id.BrokerID(b)); ok && d.n("stale epoch", 0, 9) > 0 {
		return b, uint64(row.Epoch)
	}
	return b, uint64(d.n("epoch", 1, 60))
}

// inSession usually attributes c to a session, and sometimes adds an ACL version check.
func (d drawer) inSession(c *pb.Command) *pb.Command {
	if s := d.session(); s != nil && d.n("no session", 0, 3) > 0 {
		c.Origin = &pb.Origin{Session: s.Session, AttachEpoch: s.AttachEpoch}
	}
	if d.n("judged", 0, 3) == 0 {
		c.Level, c.Judged = JudgedLevel, d.v.Judged(d.path())
		c.Judged.Aversion -= d.n("stale list", 0, 9) / 9
	}
	return c
}

func (d drawer) command() *pb.Command {
	c := kinds[rapid.SampledFrom(slices.Sorted(maps.Keys(kinds))).Draw(d.T, "kind")](d)
	c.Version = CommandVersion
	return c
}

func kindOf(c *pb.Command) protoreflect.Name {
	m := c.ProtoReflect()
	return m.WhichOneof(m.Descriptor().Oneofs().ByName("body")).Name()
}

// The property tests cover only the commands in kinds.
func TestEveryKindOfCommandIsDrawn(t *testing.T) {
	fields := (&pb.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("body").Fields()
	for i := range fields.Len() {
		if name := fields.Get(i).Name(); kinds[name] == nil && name != "annotate" { // of level 2, which this build may lack
			t.Errorf("no test draws the command %s: add it to kinds", name)
		}
	}
}
