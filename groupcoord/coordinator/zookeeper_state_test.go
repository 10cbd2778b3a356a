package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// These tests cover the rules for ZooKeeper-based consumers that the metadata state machine
// enforces without the coordinator.
//
// twoMembers sets up group g, with members a and b on host 10.0.0.1, and topic t. In scripts:
//
//	claim a of=t/0                       session a creates the owner znode of partition 0 of t
//	delete a of=t/0                      a deletes that znode, which releases the partition
//	write a of=t/0 offset=9              a commits by writing the offset znode
//	commit k of=t/0 offset=9 by=ID@HOST  a client sends OffsetCommit without a member ID
//	gates g off=commit                   disables only the named gate

// owner creates an owner znode, which is persistent if session is "".
func (p *zkScript) owner(session, of, data string) {
	p.t.Helper()
	topic, name, _ := strings.Cut(of, "/")
	p.apply(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/owners/" + topic, Null: true}}})
	c := &pb.Command{Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{Group: "g", Topic: topic, Name: name, Data: []byte(data), Ephemeral: session != ""}}}
	if session != "" {
		c.Origin = p.origin(session)
	}
	p.must(c)
}

// A member may delete an ephemeral owner znode only if its session or name matches. Tools may delete any.
func TestWhoMayDeleteAnOwner(t *testing.T) {
	for _, c := range []struct {
		owner, data, by, off string
		gone                 bool
	}{
		{"a", "a-0", "b", "", false}, {"a", "a-0", "b", "delete", true}, {"a", "a-0", "a", "", true}, {"a", "a-0", "tool", "", true}, {"a", "a-0", "", "", true},
		{"a", "b-0", "b", "", true}, {"a", "b", "b", "", true}, {"a", "bb-0", "b", "", false}, {"a", "x", "a", "", true}, {"", "a-0", "b", "", true},
	} {
		p := twoMembers(t)
		p.execAll("session tool", "gates g off="+c.off)
		p.owner(c.owner, "t/0", c.data)
		remove := &pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: "/consumers/g/owners/t/0", Version: -1}}}
		if c.by != "" {
			remove.Origin = p.origin(c.by)
		}
		res := p.apply(remove)
		_, exists := p.s.View().Owner("g", "t", "0")
		if exists == c.gone || (res.Code == pb.Code_OK) != c.gone || !c.gone && res.Code != pb.Code_NO_NODE {
			t.Errorf("%+v: %s, owner znode exists: %v", c, res.Code, exists)
		}
	}
	p := twoMembers(t)
	if res := p.apply(&pb.Command{Origin: p.origin("b"), Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: "/consumers/g/ids/a", Version: -1}}}); res.Code != pb.Code_OK {
		t.Errorf("deleting another member's registration: %s", res.Code)
	}
}

func (p *zkScript) reserved() string {
	g, _ := p.s.View().ZooKeeperGroup("g")
	var all []string
	for _, r := range g.Reserved {
		all = append(all, fmt.Sprintf("%s/%d for %s", r.Topic, r.Partition, r.Member))
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// Below feature level 7, an expired member's partitions are reserved until they are released or the
// same consumer claims them again. Other sessions cannot claim a reserved partition.
func TestWhatIsReserved(t *testing.T) {
	p := twoMembersAt(t, state.Release02Level)
	p.topic("u", 1)
	p.coordinator = nil // it would release the reservations
	p.owner("a", "t/0", "a-0")
	p.owner("a", "t/1", "a-0")
	p.owner("a", "u/0", "a-0")
	p.owner("a", "t/x", "a-0")
	p.owner("b", "u/1", "b-0")
	p.execAll("session stray", "expire a", "expire b")
	want := func(when, want string) {
		t.Helper()
		if got := p.reserved(); got != want {
			t.Errorf("%s: %s, want %s", when, got, want)
		}
	}
	want("after the expiry", "t/0 for a, t/1 for a, u/0 for a, u/1 for b")
	claim := func(session, of string) pb.Code {
		topic, name, _ := strings.Cut(of, "/")
		return p.apply(&pb.Command{Origin: p.origin(session), Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{Group: "g", Topic: topic, Name: name,
			Data: []byte("x-0"), Ephemeral: true}}}).Code
	}
	if code := claim("stray", "t/0"); code != pb.Code_NODE_EXISTS {
		t.Errorf("a non-member's claim of a reserved partition: %s", code)
	}
	release := func(of ...*pb.OwnedPartition) {
		p.must(&pb.Command{Body: &pb.Command_ReleaseOwners{ReleaseOwners: &pb.ReleaseOwners{Group: "g", Session: p.raw["a"], Owned: of}}})
	}
	release(&pb.OwnedPartition{Topic: "t", Partition: 1}, &pb.OwnedPartition{Topic: "u", Partition: 1})
	want("after the release of t/1", "t/0 for a, u/0 for a, u/1 for b")
	first := p.raw["a"]
	p.execAll("session a")
	p.must(&pb.Command{Origin: p.origin("a"), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/ids/a", Data: []byte(readsT), Ephemeral: true}}})
	if code := claim("a", "t/0"); code != pb.Code_OK {
		t.Errorf("the same consumer's claim from a new session: %s", code)
	}
	want("after the claim of t/0", "u/0 for a, u/1 for b")
	p.raw["a"] = first
	release(&pb.OwnedPartition{Topic: "t", Partition: 0})
	want("after releasing an unreserved partition", "u/0 for a, u/1 for b")
	p.execAll("gates g off=reservation")
	if code := claim("stray", "u/0"); code != pb.Code_OK {
		t.Errorf("claim with the reservation gate off: %s", code)
	}
	p.owner("stray", "t/1", "x-0")
	p.execAll("gates g off=", "expire stray")
	want("after a non-member expired", "u/1 for b")
	p.execAll("session a")
	p.must(&pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: "/consumers/g/ids/a", Version: -1}}})
	p.must(&pb.Command{Origin: p.origin("a"), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/ids/a", Data: []byte(readsT), Ephemeral: true}}})
	p.owner("a", "t/1", "a-0")
	g, _ := p.s.View().ZooKeeperGroup("g")
	for of, exists := range map[string]bool{"u/1": true, "t/1": false, "u/0": false} {
		if topic, n := partitionOf(of); (g.Reservation(topic, n) != nil) != exists {
			t.Errorf("%s is reserved: %v", of, !exists)
		}
	}
	p.execAll("gates g off=reservation", "expire a")
	want("after the expiry of a member, with the gate off", "u/1 for b")
}

// A session that was a member of several groups gets reservations in each.
func TestReservationsOfTwoGroups(t *testing.T) {
	p := twoMembersAt(t, state.Release02Level)
	p.coordinator = nil
	for _, dir := range []string{"", "/ids", "/owners", "/owners/t"} {
		p.must(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/h" + dir, Null: true}}})
	}
	p.must(&pb.Command{Origin: p.origin("a"), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/h/ids/z", Data: []byte(readsT), Ephemeral: true}}})
	p.owner("a", "t/0", "a-0")
	p.must(&pb.Command{Origin: p.origin("a"), Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{Group: "h", Topic: "t", Name: "1", Data: []byte("z-0"), Ephemeral: true}}})
	p.execAll("expire a")
	h, ok := p.s.View().ZooKeeperGroup("h")
	if got := p.reserved(); got != "t/0 for a" || !ok || len(h.Reserved) != 1 || h.Reserved[0].Partition != 1 || h.Reserved[0].Member != "z" {
		t.Errorf("reserved in g: %s, in h: %v", got, h)
	}
}

// Version 0.2.0 stored fetch blocks, each barring a connection from a partition. A claim removes
// only the block of the same group, member and partition.
func TestWhichFetchBlockIsLifted(t *testing.T) {
	p := twoMembers(t)
	p.topic("u", 1)
	p.coordinator = nil
	for i, f := range []struct {
		group, member, topic string
		partition            int32
	}{{"g", "a", "t", 0}, {"g", "a", "t", 1}, {"g", "a", "u", 0}, {"g", "b", "t", 0}, {"h", "a", "t", 0}} {
		p.must(&pb.Command{Body: &pb.Command_FenceFetches{FenceFetches: &pb.FenceFetches{Group: f.group, Member: f.member, Fetches: []*pb.FencedFetch{
			{Broker: 1, Epoch: 1, Conn: uint64(i + 1), Topic: f.topic, Partition: f.partition}}}}})
	}
	blocked := func() (conns []uint64) {
		p.s.View().FetchBlocks(func(f *state.FetchBlock) bool { conns = append(conns, f.Conn); return true })
		slices.Sort(conns)
		return conns
	}
	p.owner("a", "t/0", "a-0")
	if got := blocked(); !slices.Equal(got, []uint64{2, 3, 4, 5}) {
		t.Errorf("after a claimed t/0, the blocked connections are %v", got)
	}
}

// A former owner's offset write is dropped only if another client has committed since the current
// owner's claim. In each case, a claims and releases t/0, the listed steps run, and a writes offset
// 7. A final offset of 9 means that this write was dropped.
func TestWhichWriteIsLate(t *testing.T) {
	for _, c := range []struct {
		name, off string
		steps     []string
		want      id.Offset // after a has written 7
	}{
		{"the new owner has committed", "", []string{"claim b of=t/0", "write b of=t/0 offset=9"}, 9},
		{"the gate is off", "commit", []string{"claim b of=t/0", "write b of=t/0 offset=9"}, 7},
		{"the new owner has not committed", "", []string{"claim b of=t/0"}, 7},
		{"the new owner committed only before its claim", "", []string{"write b of=t/0 offset=9", "claim b of=t/0"}, 7},
		{"the former owner made the last commit", "", []string{"claim b of=t/0", "write a of=t/0 offset=9"}, 7},
		{"the partition has no owner", "", []string{"claim b of=t/0", "write b of=t/0 offset=9", "delete b of=t/0"}, 7},
		{"the former owner has reclaimed the partition", "", []string{"claim b of=t/0", "write b of=t/0 offset=9", "delete b of=t/0", "claim a of=t/0"}, 7},
	} {
		p := twoMembers(t)
		p.execAll("gates g off=" + c.off)
		for _, step := range append([]string{"claim a of=t/0", "delete a of=t/0"}, c.steps...) {
			p.exec(parse(step))
		}
		p.exec(parse("write a of=t/0 offset=7"))
		if o, _ := p.s.View().Offset("g", "t", 0); o.Offset != c.want {
			t.Errorf("%s: the offset is %d, want %d", c.name, o.Offset, c.want)
		}
	}
}

// The same applies to an OffsetCommit without a member ID from a host other than the owner's. In
// each case, the listed steps run and then that host commits offset 7.
func TestWhichCommitIsLate(t *testing.T) {
	const owner, other = "by=c@10.0.0.1", "by=c@10.0.0.2"
	for _, c := range []struct {
		name, off string
		steps     []string
		want      id.Offset // after the other has committed 7
	}{
		{"the owner has committed", "", []string{"claim b of=t/0", "commit k of=t/0 offset=9 " + owner}, 9},
		{"the gate is off", "commit", []string{"claim b of=t/0", "commit k of=t/0 offset=9 " + owner}, 7},
		{"the owner committed only before its claim", "", []string{"commit k of=t/0 offset=9 " + owner, "claim b of=t/0"}, 7},
		{"the other host made the last commit", "", []string{"claim b of=t/0", "commit k of=t/0 offset=9 " + other}, 7},
		{"the owner has written the znode", "", []string{"claim b of=t/0", "write b of=t/0 offset=9"}, 9},
		{"the partition has no owner", "", []string{"claim b of=t/0", "commit k of=t/0 offset=9 " + owner, "delete b of=t/0"}, 7},
	} {
		p := twoMembersOnTwoHosts(t)
		p.execAll("gates g off=" + c.off)
		for _, step := range append(c.steps, "commit k of=t/0 offset=7 "+other) {
			p.exec(parse(step))
		}
		if o, _ := p.s.View().Offset("g", "t", 0); o.Offset != c.want {
			t.Errorf("%s: the offset is %d, want %d", c.name, o.Offset, c.want)
		}
	}
}

// A commit from the owner's host is never dropped, whatever its client ID.
func TestCommitFromTheOwnersHost(t *testing.T) {
	p := twoMembers(t)
	p.execAll("claim b of=t/0", "commit k of=t/0 offset=9 by=c@10.0.0.1", "commit k of=t/0 offset=7 by=d@10.0.0.1")
	if o, _ := p.s.View().Offset("g", "t", 0); o.Offset != 7 {
		t.Errorf("the offset is %d", o.Offset)
	}
}

// A ZooKeeper-based consumer may write the offset of a Kafka-protocol member's partition until that
// member commits.
func TestOffsetWriteToKafkaMembersPartition(t *testing.T) {
	w := newMixedGroup(t)
	w.unreadTopic("t", 4)
	a := w.add("g_a", state.DialectJVM, "t:1")
	a.start()
	w.pass(time.Second)
	m := w.consumer("M1", "t")
	m.start()
	w.pass(10 * time.Second)
	w.want(t, "shared", "M1 t[2 3]; g_a t[0 1]")
	writes := func(offset, want string) {
		t.Helper()
		const path = "/consumers/g/offsets/t/2"
		w.apply(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/offsets/t", Null: true}}})
		r := w.apply(&pb.Command{Origin: a.origin(), Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: path, Data: []byte(offset), Version: -1}}})
		if r.Code == pb.Code_NO_NODE {
			r = w.apply(&pb.Command{Origin: a.origin(), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Data: []byte(offset)}}})
		}
		if o, _ := w.s.View().Offset("g", "t", 2); r.Code != pb.Code_OK || fmt.Sprint(o.Offset) != want {
			t.Errorf("a write of %s: %s, the offset is %d, want %s", offset, r.Code, o.Offset, want)
		}
	}
	writes("5", "5")
	writes("7", "7")
	r := w.must(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: &pb.CommitOffsets{Group: "g", Member: m.id, Generation: m.epoch, By: "c@h",
		From: pb.OffsetOrigin_ORIGIN_KAFKA, Items: []*pb.OffsetItem{{Topic: "t", Partition: 2, Offset: 9}}}}})
	if len(r.Parts) > 0 {
		t.Fatal(r)
	}
	writes("8", "9")
}

// An offset read waits only for another owner that is about to release the partition. Here c
// joins, so a must release t/0. A reader without a ZooKeeper session ("") waits only until the new
// generation is complete.
func TestWhichReadWaits(t *testing.T) {
	p := twoMembers(t)
	p.execAll("claim a of=t/0", "session c", "register c")
	for p.generationNumber() == 1 {
		p.advance(10 * time.Millisecond)
	}
	waits := func(session string, want bool, when string) {
		t.Helper()
		if _, got := p.s.View().OffsetWaits(id.SessionID(p.raw[session]), "g", "t", 0); got != want {
			t.Errorf("%s: a read by %q waits: %v", when, session, got)
		}
	}
	waits("b", true, "a has yet to release t/0")
	waits("a", false, "the reader is the owner")
	waits("", true, "reader without a session, incomplete generation")
	if v := p.s.View(); v.OffsetAwaited(id.SessionID(p.raw["none"]), "g", "t", 0) || !v.OffsetAwaited(id.SessionID(p.raw["b"]), "g", "t", 0) {
		t.Error("OffsetAwaited must be true for members only")
	}
	if v := p.s.View(); !v.GivesUp("g", "10.0.0.1", "t", 0) || v.GivesUp("g", "10.0.0.1", "t", 1) || v.GivesUp("h", "10.0.0.1", "t", 0) {
		t.Error("GivesUp must be true only for t/0 of group g")
	}
	p.execAll("gates g off=offset")
	waits("b", false, "the gate is off")
	p.execAll("gates g off=", "delete a of=t/0", "claim a of=t/0")
	waits("b", false, "t/0 was claimed in the new generation")
	p.execAll("expire a")
	waits("b", false, "the owner has expired")
	p.execAll("claim b of=t/1")
	p.advance(12 * time.Second)
	waits("", false, "the generation is complete, and nothing is reserved")
}

// Whether a release is expected depends on the owner's library, the time of its claim and the
// barrier gate, which enables generations. In the table, as is the registration data, which
// identifies the library, and node is the name of the owner znode ("": a persistent one, created by
// a tool). The steps run after a third member has joined.
func TestWhenAReleaseIsExpected(t *testing.T) {
	const kafkaNode = `{"version":1,"subscription":{"t": 1},"pattern":"white_list","timestamp":"1"}`
	for _, c := range []struct {
		name, as, node, steps string
		want                  bool
	}{
		{"JVM", readsT, "0", "", true}, {"kafka-node", kafkaNode, "0", "", true}, {"pykafka", "t", "1-0", "", false},
		{"wvanbergen", strings.ReplaceAll(readsT, `"1"`, `1`), "0", "", false},
		{"claimed again", readsT, "0", "delete a of=t/0,claim a of=t/0", false}, {"released", readsT, "0", "delete a of=t/0", false},
		{"barrier off", readsT, "0", "gates g off=barrier", false}, {"persistent owner znode", readsT, "", "", false},
	} {
		p := &zkScript{zkGroup: newZKGroup(t), raw: map[string]int64{}}
		p.topic("t", 2)
		p.execAll("session a", "session b", "session c")
		for _, dir := range []string{"", "/ids", "/owners", "/owners/t"} {
			p.apply(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g" + dir, Null: true}}})
		}
		p.joinsAs("a", "a", c.as, false)
		p.joinsAs("b", "b", c.as, false)
		p.advance(12 * time.Second)
		if c.node == "" {
			p.owner("", "t/0", "tool")
		} else {
			p.owner("a", "t/"+c.node, "a")
		}
		p.joinsAs("c", "c", c.as, false)
		for p.generationNumber() == 1 {
			p.advance(10 * time.Millisecond)
		}
		for step := range strings.SplitSeq(c.steps, ",") {
			if step != "" {
				p.exec(parse(step))
				p.advance(500 * time.Millisecond)
			}
		}
		v := p.s.View()
		_, waits := v.OffsetWaits(id.SessionID(p.raw["b"]), "g", "t", 0)
		if releases := v.GivesUp("g", "10.0.0.1", "t", 0); releases != c.want || waits != c.want {
			t.Errorf("%s: release expected: %v, offset read waits: %v", c.name, releases, waits)
		}
		p.advance(15 * time.Second)
		_, waits = p.s.View().OffsetWaits(0, "g", "t", 0)
		if releases := p.s.View().GivesUp("g", "10.0.0.1", "t", 0); releases || waits {
			t.Errorf("%s, the generation is complete: release expected: %v, offset read waits: %v", c.name, releases, waits)
		}
	}
}

// Each partition of a commit to a mixed group is validated against its owner.
func TestItemsOfACommitToAMixedGroup(t *testing.T) {
	w := newMixedGroup(t)
	w.unreadTopic("t", 4)
	w.add("g_a", state.DialectJVM, "t:1").start()
	w.pass(time.Second)
	m, c := w.consumer("M1", "t"), w.consumer("C1", "t")
	c.classic = true
	m.start()
	c.start()
	w.pass(15 * time.Second)
	w.want(t, "shared", "C1 t[2]; M1 t[3]; g_a t[0 1]")
	commits := func(when string, from pb.OffsetOrigin, by string, member *kafkaMember, at int64, partitions []int32, want ...pb.Code) {
		t.Helper()
		cmd := &pb.CommitOffsets{Group: "g", Generation: -1, By: by, From: from}
		if member != nil {
			cmd.Member, cmd.Generation = member.id, member.epoch
		}
		for _, n := range partitions {
			cmd.Items = append(cmd.Items, &pb.OffsetItem{Topic: "t", Partition: n, Offset: at})
		}
		res := w.apply(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: cmd}})
		for i, n := range partitions {
			code := res.Code
			if code == pb.Code_OK && res.Parts != nil {
				code = res.Parts[i].Code
			}
			o, _ := w.s.View().Offset("g", "t", n)
			if code != want[i] || (code == pb.Code_OK) != (o != nil && int64(o.Offset) == at) {
				t.Errorf("%s: partition %d: %s, want %s; the offset is %v", when, n, code, want[i], o)
			}
		}
	}
	const v0, kafka = pb.OffsetOrigin_ORIGIN_ZNODE, pb.OffsetOrigin_ORIGIN_KAFKA
	commits("before the owner's first commit", v0, "n@10.0.0.9", nil, 1, []int32{3}, pb.Code_OK)
	commits("again before the owner's first commit", v0, "n@10.0.0.9", nil, 2, []int32{3}, pb.Code_OK)
	commits("by the owning member", kafka, "m@h", m, 3, []int32{3}, pb.Code_OK)
	commits("from outside the group, after the owner's commit", v0, "n@10.0.0.9", nil, 4, []int32{3}, pb.Code_OK)
	commits("without a member ID", kafka, "n@10.0.0.9", nil, 5, []int32{3}, pb.Code_UNKNOWN_MEMBER)
	commits("g_a's partition, OffsetCommit v0", v0, "x@10.0.0.9", nil, 6, []int32{0}, pb.Code_OK)
	commits("g_a's partition, v0 from another client", v0, "n@10.0.0.9", nil, 7, []int32{0}, pb.Code_OK)
	commits("g_a's partition, by a consumer protocol member", kafka, "m@h", m, 8, []int32{0}, pb.Code_STALE_EPOCH)
	commits("g_a's partition, by a classic member", kafka, "c@h", c, 9, []int32{0}, pb.Code_ILLEGAL_GENERATION)
	commits("g_a's partition, from its host", kafka, "a@10.0.0.1", nil, 10, []int32{0}, pb.Code_OK)
	commits("M1's and g_a's partitions, by neither owner", kafka, "d@10.0.0.9", nil, 11, []int32{3, 0}, pb.Code_UNKNOWN_MEMBER, pb.Code_OK)
}
