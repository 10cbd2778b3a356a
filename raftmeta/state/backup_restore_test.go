package state

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func restoredTo(t *Topic, end int64) *pb.RestoredTopic {
	p := &pb.RestoredPartition{Replicas: []int32{1, 2}, End: end, Bytes: 10 * end}
	return &pb.RestoredTopic{Source: t.Name, Name: t.Name, TopicId: t.ID[:], Partitions: slices.Repeat([]*pb.RestoredPartition{p}, int(t.Partitions))}
}

func restoreCluster(v *View, end int64) *pb.Command {
	c := &pb.RestoreBackup{Point: "p", Snapshot: v.BackupSnapshot(), Cluster: true}
	v.Topics(func(t *Topic) bool { c.Topics = append(c.Topics, restoredTo(t, end)); return true })
	return &pb.Command{Body: &pb.Command_RestoreBackup{RestoreBackup: c}}
}

func restoreTopic(v *View, t *Topic, name string, n byte, end int64) *pb.Command {
	item := restoredTo(t, end)
	item.Name, item.TopicId = name, topicID(n)
	return &pb.Command{Body: &pb.Command_RestoreBackup{RestoreBackup: &pb.RestoreBackup{Point: "p", Snapshot: v.TopicSnapshot(t), Topics: []*pb.RestoredTopic{item}}}}
}

func backupState(b *pb.BackupState) *pb.Command {
	return &pb.Command{Body: &pb.Command_SetBackupState{SetBackupState: &pb.SetBackupState{State: b}}}
}

func init() {
	kinds["backup_barrier"] = func(drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_BackupBarrier{BackupBarrier: &pb.BackupBarrier{}}}
	}
	kinds["set_backup_state"] = func(d drawer) *pb.Command { return backupState(d.v.Backup()) }
	kinds["restore_backup"] = func(d drawer) *pb.Command {
		_, t := d.topic()
		return restoreTopic(d.v, t, d.name("t", 2), byte(d.n("id", 10, 19)), int64(d.n("end", 0, 9)))
	}
	kinds["allow_restore_gaps"] = func(d drawer) *pb.Command {
		c := &pb.AllowRestoreGaps{}
		for t := range d.v.Topics {
			c.TopicIds = append(c.TopicIds, t.ID[:])
		}
		return &pb.Command{Body: &pb.Command_AllowRestoreGaps{AllowRestoreGaps: c}}
	}
	kinds["record_restore_gap"] = func(d drawer) *pb.Command {
		from := int64(d.n("from", 0, 8))
		c := &pb.RecordRestoreGap{TopicId: topicID(salvagedTopic), From: from, To: from + int64(d.n("size", 0, 2))}
		return &pb.Command{Body: &pb.Command_RecordRestoreGap{RecordRestoreGap: c}}
	}
	kinds["replicas_restored"] = func(d drawer) *pb.Command {
		c := &pb.ReplicasRestored{Partitions: d.partitions()}
		c.Broker, c.BrokerEpoch = d.broker()
		return &pb.Command{Body: &pb.Command_ReplicasRestored{ReplicasRestored: c}}
	}
}

const salvagedTopic = 120

// beginSalvage starts a restore that may skip offsets. Random commands seldom get that far.
func (f *fixture) beginSalvage() {
	t, _ := f.s.View().Topic("t0")
	f.ok(restoreTopic(f.s.View(), t, "salvaged", salvagedTopic, 9))
	f.ok(&pb.Command{Body: &pb.Command_AllowRestoreGaps{AllowRestoreGaps: &pb.AllowRestoreGaps{TopicIds: [][]byte{topicID(salvagedTopic)}}}})
}

func emptyCluster(t testing.TB) *fixture {
	f := newFixture(t)
	f.broker(1, "a")
	f.broker(2, "a")
	return f
}

func (f *fixture) downloaded(broker id.BrokerID, topic byte, partitions ...int32) {
	b, _ := f.s.View().Broker(broker)
	f.ok(&pb.Command{Body: &pb.Command_ReplicasRestored{ReplicasRestored: &pb.ReplicasRestored{Broker: int32(broker), BrokerEpoch: uint64(b.Epoch),
		Partitions: []*pb.TopicPartitions{{TopicId: topicID(topic), Partitions: partitions}}}}})
	f.s = roundTrip(f.t, f.s)
}

// Any state can be restored into any cluster without topics, even one that clients already use.
func TestRandomClustersAreRestored(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		from, to := newFixture(t), newFixture(t)
		from.begin()
		from.beginMirror()
		from.beginTransaction()
		for range 40 {
			from.do(drawer{rt, from.s.View()}.command())
		}
		to.broker(1, "a")
		to.broker(2, "a")
		to.ok(session())
		for range rapid.IntRange(0, 10).Draw(rt, "own znodes") {
			to.do(kinds["create_znode"](drawer{rt, to.s.View()}))
		}
		src := from.s.View()
		to.ok(restoreCluster(src, 1000))
		checkCounts(rt, to.s)
		v := roundTrip(t, to.s).View()
		src.znodes.rows.Scan(func(key string, want *Znode) bool {
			path, _ := znodePath(key)
			if want.Stat.Session() != 0 || ParsePath(path).Kind == PathController || path == "/admin/reassign_partitions" {
				return true
			}
			if got, ok := v.Znode(path); !ok || !bytes.Equal(got.Data, want.Data) || got.Stat.Creates < want.Stat.Creates {
				rt.Fatalf("%s is %+v, want %+v", path, got, want)
			}
			return true
		})
		for _, g := range []string{"g0", "g1"} {
			src.Offsets(g, func(topic string, want *Offset) bool {
				got, ok := v.Offset(g, topic, want.Partition)
				if src.Purging(topic) { // a new topic with that name would inherit the offset
					if ok {
						rt.Fatalf("offset of %s in the deleted topic %s was restored", g, topic)
					}
				} else if !ok || got.Offset != want.Offset {
					rt.Fatalf("offset of %s in %s is %+v, want %+v", g, topic, got, want)
				}
				return true
			})
		}
	})
}

func TestClusterRestoreImportsMetadata(t *testing.T) {
	from, to := consumedTopic(t, newestLevel), emptyCluster(t)
	from.term = 50
	from.ok(ephemeral(from.ok(session()).Value, 1, "/lock"))
	for _, c := range []*pb.Command{create("/kafka-acl", ""), create("/kafka-acl/Topic", ""), set("/kafka-acl/Topic", "x", -1), newMirror(false),
		setKey("users", "admin", "SCRAM-SHA-256", "old"), setKey("users", "app", "SCRAM-SHA-256", "app"), setKey("brokers", "1", "k", "v")} {
		from.ok(c)
	}
	to.ok(setKey("users", "admin", "SCRAM-SHA-256", "new"))
	src := from.s.View()
	to.ok(restoreCluster(src, 5))
	to.wantPositions(5) // they were at 7
	v := to.s.View()
	was, _ := src.Znode("/kafka-acl/Topic")
	if z, ok := v.Znode("/kafka-acl/Topic"); !ok || z.Stat != was.Stat || v.ACLs() != v.Index() {
		t.Errorf("ACL znode %+v, want %+v; ACLs changed at %d", z, was, v.ACLs())
	}
	for user, want := range map[string]string{"admin": "new", "app": "app"} {
		if c, _ := v.Config("users", user); c.Entries[0].Value != want {
			t.Errorf("user %s: %v", user, c.Entries)
		}
	}
	if to.s.exists("/lock") || to.s.hasConfig("brokers", "1") {
		t.Error("an ephemeral znode or a broker's own settings were restored")
	}
	if m, _ := v.Mirror("m"); !m.Paused || m.Credentials != RemovedCredentials {
		t.Errorf("mirror %+v", m)
	}
	if !v.RetentionPaused() || v.topicValue("t", "retention.ms") != "-1" || v.ZXID() < 100<<32 {
		t.Errorf("paused %v, retention.ms %q, zxid %#x", v.RetentionPaused(), v.topicValue("t", "retention.ms"), v.ZXID())
	}
	to.want(pb.Code_NOT_EMPTY, restoreCluster(src, 5))
}

// A commit marker written after the restore would commit the producer's next transaction.
func TestRestoreEndsTransactionsAndFencesProducers(t *testing.T) {
	from, to := transactionalFixture(t), emptyCluster(t)
	decided, open := from.start("decided"), from.start("open")
	for _, c := range []*pb.Command{decided.add(0), decided.stage("g", 0, 3), decided.end(true, false), open.add(0), open.stage("g", 0, 4)} {
		from.ok(c)
	}
	to.ok(restoreCluster(from.s.View(), 9))
	if o, _ := to.s.offset("g", "t", 0); o.Offset != 3 || to.s.markers.size()+to.s.staged.size() > 0 {
		t.Errorf("offset %d, %d markers due, %d pending offsets", o.Offset, to.s.markers.size(), to.s.staged.size())
	}
	to.want(pb.Code_UNKNOWN_PRODUCER, open.end(true, false))
	if p := to.start("open"); p.pid < from.s.meta.NextProducer+PromotionProducerMargin {
		t.Errorf("producer ID %d may have been issued before", p.pid)
	}
}

func TestRefusedRestoreChangesNothing(t *testing.T) {
	f, untouched := emptyCluster(t), emptyCluster(t)
	c := restoreCluster(consumedTopic(t, newestLevel).s.View(), 9)
	c.GetRestoreBackup().Most = 69
	f.want(pb.Code_TOO_MANY_PARTITIONS, c)
	untouched.do()
	if roundTrip(t, f.s).Hash() != untouched.s.Hash() || len(f.last.Changes) > 0 {
		t.Errorf("the state has changed: %v", f.last.Changes)
	}
	c.GetRestoreBackup().Snapshot[40]++
	f.want(pb.Code_INVALID, c)
}

func TestOnlyRestoredReplicasJoinTheISR(t *testing.T) {
	f := emptyCluster(t)
	f.ok(restoreCluster(transactionalFixture(t).s.View(), 9))
	want := func(n int32, pending int, isr ...id.BrokerID) {
		t.Helper()
		p := f.part("t", n)
		if got := f.s.View().RestoringPartitions(); got != pending || !slices.Equal(p.ISR, isr) || p.Leader != isr[0] || p.LeaderEpoch <= p.WritableEpoch {
			t.Fatalf("%d partitions pending, %+v", got, p)
		}
	}
	f.downloaded(1, 1, 0, 1)
	f.downloaded(2, 1, 0)
	want(0, 2, 1, 2)
	f.broker(1, "restarted") // its report of partition 1 no longer counts
	f.downloaded(2, 1, 1)
	f.s.meta.ClockMs += restoreWaitMs
	f.downloaded(2, 1, 1)
	want(1, 1, 2)
}

func TestRestoredTopicPinsItsPointAndHoldsRetention(t *testing.T) {
	f := transactionalFixture(t)
	f.ok(commit("g", "t", 0, 7))
	topic, _ := f.s.View().Topic("t")
	c := restoreTopic(f.s.View(), topic, "copy", 2, 9)
	f.ok(commit("g", "t", 0, 8))
	f.broker(2, "a")
	f.ok(c)
	for name, want := range map[string]id.Offset{"t": 8, "copy": 7} {
		if o, _ := f.s.offset("g", name, 0); o.Offset != want {
			t.Errorf("offset in %s: %d, want %d", name, o.Offset, want)
		}
	}
	want := func(pins int, held bool) {
		t.Helper()
		if v := f.s.View(); len(v.PinnedPoints()) != pins || v.RetentionHeld(id.TopicID(topicID(2))) != held || v.RetentionPaused() {
			t.Fatalf("pinned %v, want %d; want held %v", v.PinnedPoints(), pins, held)
		}
	}
	f.downloaded(1, 2, 0, 1, 2)
	f.downloaded(2, 2, 0, 1, 2)
	want(1, true)
	f.ok(backupState(&pb.BackupState{CurrentIndex: uint64(f.index + 1)}))
	f.want(pb.Code_STALE, backupState(&pb.BackupState{}))
	want(0, true)
	held := roundTrip(t, f.s)
	for _, limit := range []string{"retention.ms", "retention.bytes"} {
		f.s = roundTrip(t, held)
		f.ok(setKey("topics", "copy", limit, "1"))
		want(0, false)
	}
	f.s = held
	f.s.meta.ClockMs += RetentionHold.Milliseconds()
	f.do()
	want(0, false)
}

func TestBackupDigestIgnoresIdleActivity(t *testing.T) {
	f := consumedTopic(t, newestLevel)
	changes := func(c *pb.Command) bool {
		before := f.s.View().BackupDigest()
		f.ok(c)
		return f.s.View().BackupDigest() != before
	}
	for _, c := range []*pb.Command{session(), ephemeral(firstSession+1, 1, "/lock"), commit("g", "t", 69, 7), register(1, "dir-1", "b"),
		backupState(&pb.BackupState{CurrentMs: 1}), {Body: &pb.Command_TermStarted{TermStarted: &pb.TermStarted{Broker: 1}}}} {
		if changes(c) {
			t.Errorf("%v changes the digest", c)
		}
	}
	for _, c := range []*pb.Command{commit("g", "t", 69, 8), commit("g", "t", 0, 0), create("/a", ""), set("/a", "x", -1), del("/a", -1),
		setKey("users", "u", "k", "v"), mkTopic("u", 2, []int32{1}), newMirror(false), initCommand("x", -1, -1)} {
		if !changes(c) {
			t.Errorf("%v does not change the digest", c)
		}
	}
	v := f.s.View()
	if saved := v.BackupSnapshot(); bytes.Contains(saved, []byte("hunter2")) || bytes.Contains(saved, topicID(7)) {
		t.Error("the snapshot contains the password of a mirror or a session")
	}
	if m, _ := v.Mirror("m"); m.Credentials != "hunter2" || v.SessionCount() != 1 {
		t.Error("BackupSnapshot modified the View")
	}
}

func TestRestoreSkipsShareStateOfMissingPartitions(t *testing.T) {
	f := emptyCluster(t)
	f.ok(mkTopic("t", 1, []int32{1}, []int32{1}))
	f.ok(&pb.Command{Body: &pb.Command_SetShareOffsets{SetShareOffsets: &pb.SetShareOffsets{
		Group: "g", Offsets: []*pb.ShareOffset{{Topic: "t", Partition: 1}}}}})
	g, _ := f.s.View().Group("g")
	f.ok(put("g", g.Version, 2, pb.GroupState_GROUP_EMPTY)) // no longer a share group, so the row outlives its topic
	f.ok(&pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t"}}})
	f.ok(mkTopic("t", 1, []int32{1}))
	topic, _ := f.s.View().Topic("t")
	f.ok(restoreTopic(f.s.View(), topic, "copy", 2, 0))
	if _, ok := f.s.View().SharePartition("g", id.TopicID(topicID(2)), 1); ok {
		t.Error("the restored topic has share state for a partition that it lacks")
	}
}
