package state

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Equal logs give equal hashes, with or without snapshots in between. Child counts are correct, and
// a partition has one owner per group.
func TestEqualLogsEqualStates(t *testing.T) {
	done := map[protoreflect.Name]int{}
	missing := func() (names []protoreflect.Name) { // commands that never succeeded
		for name := range kinds {
			if done[name] == 0 && name != "bootstrap" && name != "await_offsets" { // which are always refused
				names = append(names, name)
			}
		}
		return names
	}
	check := func(rt *rapid.T) {
		a := newFixture(t)
		b := newFixture(t)
		a.begin()
		b.begin()
		a.beginMirror()
		b.beginMirror()
		a.beginTransaction()
		b.beginTransaction()
		a.beginSalvage()
		b.beginSalvage()
		for range rapid.IntRange(1, 60).Draw(rt, "entries") {
			var cmds []*pb.Command
			for range rapid.IntRange(1, 4).Draw(rt, "commands") {
				cmds = append(cmds, drawer{rt, a.s.View()}.command())
			}
			a.term += id.Term(rapid.IntRange(0, 1).Draw(rt, "term"))
			b.term = a.term
			for i, r := range a.do(cmds...) {
				if r.Code == pb.Code_OK {
					done[kindOf(cmds[i])]++
				}
			}
			b.do(cmds...)
			if rapid.IntRange(0, 3).Draw(rt, "snapshot") == 0 {
				b.s = roundTrip(t, b.s)
			}
			if a.s.Hash() != b.s.Hash() {
				rt.Fatalf("hashes differ at index %d", a.index)
			}
			if x, y := a.s.View(), b.s.View(); x.ClientBytes() != y.ClientBytes() || x.ZnodeBytes() != y.ZnodeBytes() {
				rt.Fatalf("sizes are %d and %d, but %d and %d via snapshots", x.ClientBytes(), x.ZnodeBytes(), y.ClientBytes(), y.ZnodeBytes())
			}
		}
		checkCounts(rt, a.s)
	}
	rapid.Check(t, check)
	for round := range 20 { // some succeed in only a few percent of draws
		if len(missing()) > 0 && !t.Failed() {
			rapid.Check(t, func(rt *rapid.T) {
				for range round + 1 { // with a fixed seed, every round would otherwise draw the same commands
					rapid.Bool().Draw(rt, "shift")
				}
				check(rt)
			})
		}
	}
	if names := missing(); len(names) > 0 {
		t.Errorf("commands %v never succeeded: %v", names, done)
	}
}

// A group's znode survives with a correct count while it has children, whichever session creates or
// deletes it.
func TestGroupZnodesWithChildrenSurvive(t *testing.T) {
	paths := []string{"/consumers/g", "/consumers/g/ids", "/consumers/g/ids/m", "/consumers/g/owners", "/consumers/g/owners/t", "/consumers/g/owners/t/0",
		"/consumers/g/offsets", "/consumers/g/offsets/t", "/consumers/g/offsets/t/0", "/consumers/g/x", "/consumers/g/offsets/t/q", "/consumers/g/offsets/t/0/x"}
	data := rapid.SampledFrom([]string{"1", "01", "", "x"})
	rapid.Check(t, func(rt *rapid.T) {
		f := foundedAt(t, rapid.Uint32Range(Release02Level-1, newestLevel).Draw(rt, "level"))
		f.broker(1, "a")
		f.ok(mkTopic("t", 1, []int32{1}))
		ses := []int64{f.ok(session()).Value, f.ok(session()).Value}
		for range rapid.IntRange(3, 25).Draw(rt, "steps") {
			path, of := rapid.SampledFrom(paths).Draw(rt, "path"), rapid.SampledFrom(ses).Draw(rt, "session")
			c := del(path, -1)
			switch rapid.IntRange(0, 16).Draw(rt, "kind") {
			case 14, 15:
				c = setSides(rapid.SampledFrom([]string{"separate", "shared"}).Draw(rt, "sides"), 3, 3)
			case 16:
				c = commitOf("", -1, pb.OffsetOrigin_ORIGIN_ZNODE, "c@h", 7, 0)
			case 0, 1:
				c = create(path, data.Draw(rt, "data"))
			case 12, 13:
				c = &pb.Command{Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: "/consumers/g/offsets/t/0", Data: []byte(data.Draw(rt, "data")), Version: -1}}}
			case 2, 3:
				c = ephemeral(of, 1, path)
			case 4, 5:
				c = commit("g", "t", rapid.Int32Range(0, 1).Draw(rt, "partition"), 5)
			case 6:
				c = &pb.Command{Body: &pb.Command_ExpireSessions{ExpireSessions: &pb.ExpireSessions{Sessions: []*pb.CloseSession{{Session: of, AttachEpoch: 1}}}}}
			case 7:
				c = &pb.Command{Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: "g"}}}
			case 8:
				c = &pb.Command{Body: &pb.Command_DeleteOffsets{DeleteOffsets: &pb.DeleteOffsets{Group: "g"}}}
			case 9:
				g, _ := f.s.View().Group("g")
				if o, ok := f.s.View().Offset("g", "t", 0); ok && g != nil {
					c = &pb.Command{Body: &pb.Command_ExpireOffsets{ExpireOffsets: &pb.ExpireOffsets{Group: "g", GroupVersion: g.Version,
						Items: []*pb.ExpiredOffset{{Topic: "t", Mzxid: int64(o.Mzxid)}}}}}
				}
			}
			f.do(c)
			checkCounts(rt, f.s)
			f.s.View().znodes.rows.Scan(func(k string, _ *Znode) bool {
				parent, _, _ := strings.Cut(k, "\x00")
				if _, ok := f.s.View().Znode(parent); !ok && parent != "" {
					rt.Fatalf("%q has no parent", k)
				}
				return true
			})
		}
	})
}

// Random client writes to Kafka's paths never remove a znode that the cluster needs.
func TestClientsCannotRemoveClusterZnodes(t *testing.T) {
	var paths []string
	f := newFixture(t)
	keys, _ := f.s.znodes.collect("")
	for _, k := range keys[1:] { // the root is first
		path, _ := znodePath(k)
		paths = append(paths, path)
	}
	paths = append(paths, "/brokers/topics/t", "/brokers/topics/t/partitions", "/brokers/topics/t/partitions/0", "/brokers/topics/t/partitions/0/state",
		"/config/topics/t", "/brokers/ids/1", "/controller", "/admin/delete_topics/t", "/config/changes/c", "/consumers/g")
	types := []string{"topics", "brokers", "clients", "users"}
	rapid.Check(t, func(rt *rapid.T) {
		f := newFixture(t)
		ses := f.ok(session()).Value
		for range rapid.IntRange(3, 40).Draw(rt, "steps") {
			path := rapid.SampledFrom(paths).Draw(rt, "path")
			c, yes := del(path, -1), rapid.Bool().Draw(rt, "yes")
			switch rapid.IntRange(0, 14).Draw(rt, "kind") {
			case 0:
				c = create(path, "1")
			case 1:
				c = ephemeral(ses, 1, path)
			case 2:
				c = register(1, "a", "a")
			case 3:
				c = mkTopic("t", 1, []int32{1})
			case 4:
				c = &pb.Command{Body: &pb.Command_DeleteTopic{DeleteTopic: &pb.DeleteTopic{Name: "t"}}}
			case 5:
				c = &pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: rapid.SampledFrom(types).Draw(rt, "type"), Name: "t", ZnodeVersion: -1,
					RemoveRow: yes, Entries: []*pb.ConfigEntry{{Name: "k", Value: "v"}}}}}
			case 6:
				c = commit("g", "t", 0, 5)
			case 7:
				c = &pb.Command{Body: &pb.Command_TermStarted{TermStarted: &pb.TermStarted{Broker: 1}}}
			case 8:
				c = &pb.Command{Body: &pb.Command_SetBrokerVisible{SetBrokerVisible: &pb.SetBrokerVisible{Broker: 1, Visible: yes}}}
			case 9:
				c = &pb.Command{Body: &pb.Command_CloseSession{CloseSession: &pb.CloseSession{Session: ses, AttachEpoch: 1}}}
			case 10:
				c = &pb.Command{Body: &pb.Command_AllocateProducerIds{AllocateProducerIds: &pb.AllocateProducerIds{Broker: 1, Count: 10}}}
			case 11:
				c = &pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: &pb.FenceBroker{Broker: 1, Epoch: 5}}}
			}
			f.do(c)
			checkCounts(rt, f.s)
		}
	})
}

// checkCounts recomputes the state's cached counts and sizes, and checks the partition invariants.
func checkCounts(t *rapid.T, s *State) {
	v := s.View()
	count := map[string]int32{}
	keys, zs := s.znodes.collect("")
	for _, k := range keys {
		if path, _ := znodePath(k); path != "/" {
			parent, _ := SplitPath(path)
			count[parent]++
		}
	}
	v.Brokers(func(b *Broker) bool {
		if b.Visible {
			count["/brokers/ids"]++
		}
		return true
	})
	v.Topics(func(*Topic) bool { count["/brokers/topics"]++; return true })
	for _, typ := range []string{"topics", "brokers", "clients", "users"} {
		v.Configs(typ, func(*Config) bool { count["/config/"+typ]++; return true })
	}
	for _, g := range []string{"g", "g0", "g1"} {
		v.Offsets(g, func(topic string, o *Offset) bool {
			if _, ok := v.Group(g); !ok {
				t.Fatalf("group %s has offsets and no row", g)
			}
			if o.HasZnode() && v.SidesSeparate(g) {
				t.Fatalf("the Kafka side of group %s has a znode", g)
			}
			if o.HasZnode() {
				count["/consumers/"+g+"/offsets/"+topic]++
			}
			return true
		})
	}
	for i, z := range zs {
		path, _ := znodePath(keys[i])
		if z.Stat.Children != count[path] {
			t.Fatalf("%s has a child count of %d, want %d", path, z.Stat.Children, count[path])
		}
	}
	total := 0
	v.Topics(func(tp *Topic) bool { total += int(tp.Partitions); return true })
	moving := 0
	v.Topics(func(tp *Topic) bool {
		v.Partitions(tp.Name, func(n int32, p *Partition) bool {
			if p.Reassigned() {
				moving++
			}
			for _, part := range [][]id.BrokerID{p.ISR, p.Adding, p.Removing, p.Eligible, p.LastKnown} {
				if len(without(part, p.Replicas)) > 0 {
					t.Fatalf("%s-%d lists a broker that is not a replica: %+v", tp.Name, n, p)
				}
			}
			if all := slices.Concat(p.ISR, p.Eligible, p.LastKnown); len(slices.Compact(slices.Sorted(slices.Values(all)))) != len(all) {
				t.Fatalf("%s-%d: ISR, Eligible and LastKnown overlap: %+v", tp.Name, n, p)
			}
			if p.Leader == id.NoBroker && slices.ContainsFunc(p.Eligible, s.liveBroker) {
				t.Fatalf("%s-%d: no leader despite a live eligible replica: %+v", tp.Name, n, p)
			}
			if len(p.Target()) == 0 || len(p.ISR) == 0 && p.Leader != id.NoBroker || len(slices.Compact(slices.Sorted(slices.Values(p.Replicas)))) != len(p.Replicas) {
				t.Fatalf("%s-%d: %+v", tp.Name, n, p)
			}
			return true
		})
		return true
	})
	assigned := 0
	v.Brokers(func(b *Broker) bool {
		v.Topics(func(tp *Topic) bool {
			v.Partitions(tp.Name, func(n int32, p *Partition) bool {
				if dir := v.DirOf(b.ID, tp.ID, n); dir > 0 {
					assigned++
					if dir >= len(b.Dirs) || !slices.Contains(p.Replicas, b.ID) {
						t.Fatalf("%s-%d lies in directory %d of broker %d, which has %d; its replicas are on %v", tp.Name, n, dir, b.ID, len(b.Dirs), p.Replicas)
					}
				}
				return true
			})
			return true
		})
		return true
	})
	_, placed := s.dirs.collect("")
	for _, r := range placed {
		assigned -= len(slices.DeleteFunc(slices.Clone(r.of), func(dir int32) bool { return dir == 0 }))
		if len(r.of) == 0 || r.of[len(r.of)-1] == 0 {
			t.Fatalf("a log directory row is empty or has trailing zeros: %v", r.of)
		}
	}
	if assigned != 0 {
		t.Fatalf("log directories are recorded for %d nonexistent replicas", -assigned)
	}
	if s.moving != moving {
		t.Fatalf("%d reassigned partitions are counted, there are %d", s.moving, moving)
	}
	bytes := 0
	s.znodes.rows.Scan(func(key string, z *Znode) bool { bytes += len(key) + z.Size(); return true })
	if v.ZnodeBytes() != bytes {
		t.Fatalf("%d bytes of znodes are counted, there are %d", v.ZnodeBytes(), bytes)
	}
	bytes = 0
	s.offsets.rows.Scan(func(key string, c *offsets) bool { bytes += len(key) + c.size(); return true })
	s.staged.rows.Scan(func(key string, c *staged) bool { bytes += c.size(key); return true })
	s.transactions.rows.Scan(func(_ string, r *Transaction) bool { bytes += r.size(); return true })
	s.groups.rows.Scan(func(_ string, g *Group) bool {
		for _, m := range g.Members {
			if m.bytes != m.size() {
				t.Fatalf("member %s of group %s has a cached size of %d bytes, want %d", m.ID, g.Name, m.bytes, m.size())
			}
		}
		bytes += g.size()
		return true
	})
	s.zooKeeperGroups.rows.Scan(func(_ string, g *ZooKeeperGroup) bool { bytes += g.size(); return true })
	s.configs.rows.Scan(func(_ string, c *Config) bool { bytes += c.size(); return true })
	s.shares.rows.Scan(func(key string, p *SharePartition) bool { bytes += len(key) + p.size(); return true })
	bytes += keptMarkerSize * s.keptMarkers.size()
	for _, d := range v.DeletedTopics() {
		bytes += d.ownSize()
		for i := range d.groups {
			bytes += d.groups[i].size()
		}
	}
	charged := 0
	walk(v.accounts.rows, metadataAccounts, func(a *account) bool { charged += a.bytes; return true })
	if charged != bytes {
		t.Fatalf("%d bytes are charged to accounts, there are %d", charged, bytes)
	}
	if v.ClientBytes() != bytes {
		t.Fatalf("%d bytes of offsets, groups, transactional ids and settings are counted, there are %d", v.ClientBytes(), bytes)
	}
	if s.total != total {
		t.Fatalf("%d partitions are counted, there are %d", s.total, total)
	}
	v.Topics(func(tp *Topic) bool {
		n := int32(0)
		v.Partitions(tp.Name, func(p int32, row *Partition) bool { n++; return true })
		if n != tp.Partitions {
			t.Fatalf("topic %s says %d partitions, there are %d", tp.Name, tp.Partitions, n)
		}
		return true
	})
}

// Despite lost, duplicated and reordered proposals and leader changes, each command of a sequence
// applies once and in order. A duplicate gets the original result.
func TestSequencesUnderDisorder(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		f := newFixture(t)
		sequences := []uint64{f.broker(1, "a").Epoch, f.broker(2, "a").Epoch}
		f.ok(create("/q", ""))
		const total = 12
		type sequence struct {
			acked uint64
			names map[uint64]string
		}
		st := map[uint64]*sequence{sequences[0]: {names: map[uint64]string{}}, sequences[1]: {names: map[uint64]string{}}}
		for range 400 {
			var cmds []*pb.Command
			for range rapid.IntRange(1, 5).Draw(rt, "batch") {
				l := rapid.SampledFrom(sequences).Draw(rt, "sequence")
				lo := int(st[l].acked) + 1
				hi := min(lo+4, total)
				if lo > total {
					continue
				}
				seq := uint64(rapid.IntRange(max(1, lo-2), hi).Draw(rt, "seq"))
				seen := uint64(0)
				if st[l].acked > 2 {
					seen = st[l].acked - 2
				}
				c := &pb.Command{Version: CommandVersion, BrokerEpoch: l, Seq: seq, Seen: min(seen, seq-1),
					Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/q/n-", Sequential: true}}}
				cmds = append(cmds, proto.Clone(c).(*pb.Command))
			}
			if len(cmds) == 0 {
				break
			}
			f.term += id.Term(rapid.IntRange(0, 1).Draw(rt, "term"))
			for i, r := range f.do(cmds...) {
				l, seq := st[cmds[i].BrokerEpoch], cmds[i].Seq
				if r.Code != pb.Code_OK {
					continue
				}
				if was, ok := l.names[seq]; ok && was != r.Path {
					rt.Fatalf("sequence %d number %d: first %s, then %s", cmds[i].BrokerEpoch, seq, was, r.Path)
				}
				l.names[seq] = r.Path
				l.acked = max(l.acked, seq)
			}
			if rapid.IntRange(0, 5).Draw(rt, "snapshot") == 0 {
				f.s = roundTrip(t, f.s)
			}
		}
		used := map[string]bool{}
		done := uint64(0)
		for _, l := range st {
			done += l.acked
			for seq, name := range l.names {
				if used[name] {
					rt.Fatalf("name %s twice", name)
				}
				used[name] = true
				if seq > 1 && l.names[seq-1] >= name {
					rt.Fatalf("number %d got %s before number %d got %s", seq, name, seq-1, l.names[seq-1])
				}
			}
		}
		if z, _ := f.s.View().Znode("/q"); uint64(z.Stat.Creates) != done {
			rt.Fatalf("%d nodes were made for %d commands", z.Stat.Creates, done)
		}
	})
}

func TestSequenceResultAfterRestore(t *testing.T) {
	f := newFixture(t)
	l := f.broker(1, "a").Epoch
	f.do(&pb.Command{BrokerEpoch: l, Seq: 1, Body: create("/x", "").Body})
	f.s = roundTrip(t, f.s)
	if r, settled, ended := f.s.SequenceResult(l, 1); !settled || ended || r.Path != "/x" {
		t.Fatalf("%v %v %v", r, settled, ended)
	}
	if _, settled, ended := f.s.SequenceResult(l, 2); settled || ended {
		t.Fatal("a command that was never applied is settled")
	}
	f.broker(1, "b")
	if _, _, ended := f.s.SequenceResult(l, 1); !ended {
		t.Fatal("the sequence of a replaced broker epoch is still open")
	}
}
