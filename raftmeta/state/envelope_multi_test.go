package state

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// partKinds are the commands that a ZooKeeper multi may contain.
var partKinds = []protoreflect.Name{"create_znode", "delete_znode", "set_znode", "check_znode", "claim_owner", "create_topic", "delete_topic",
	"create_partitions", "set_config", "reassign_partitions", "elect_leaders"}

func init() { // avoids an initialization cycle, since a multi draws its operations from kinds
	kinds["check_znode"] = func(d drawer) *pb.Command {
		return &pb.Command{Body: &pb.Command_CheckZnode{CheckZnode: &pb.CheckZnode{Path: d.path(), Version: d.n("version", -1, 1)}}}
	}
	kinds["multi"] = func(d drawer) *pb.Command { return d.inSession(multi(d.multiParts()...)) }
}

func multi(parts ...*pb.Command) *pb.Command {
	return &pb.Command{Level: MultiLevel, Body: &pb.Command_Multi{Multi: &pb.Multi{Parts: parts}}}
}

func (d drawer) multiParts() (parts []*pb.Command) {
	for range d.n("parts", 0, 4) {
		c := kinds[rapid.SampledFrom(partKinds).Draw(d.T, "part")](d)
		parts = append(parts, &pb.Command{Body: c.Body})
	}
	return parts
}

// A multi either equals its operations applied in order under one zxid, or has no effect. A
// rehearsal (dry run) predicts the result without changing the state.
func TestMultiIsAllOrNothing(t *testing.T) {
	succeeded, refused := 0, 0
	rapid.Check(t, func(rt *rapid.T) {
		together, alone := newFixture(t), newFixture(t)
		together.begin()
		alone.begin()
		for range rapid.IntRange(1, 10).Draw(rt, "transactions") {
			before := together.s.View()
			parts := drawer{rt, before}.multiParts()
			rehearsal, predicted := before.Rehearse(), []pb.Code(nil)
			for _, p := range parts {
				predicted = append(predicted, rehearsal.Do(0, proto.Clone(p).(*pb.Command)).Code)
				if predicted[len(predicted)-1] != pb.Code_OK {
					break
				}
			}
			r := together.do(multi(parts...))[0]
			if r.Code != pb.Code_OK {
				refused++
				alone.do(&pb.Command{Body: &pb.Command_Tick{Tick: &pb.Tick{}}})
				if together.s.Hash() != alone.s.Hash() || len(together.last.Changes) > 0 {
					rt.Fatalf("a rejected multi changed the state: %v, %v", r, together.last.Changes)
				}
				if int(r.Value) != len(predicted)-1 || predicted[r.Value] != r.Code {
					rt.Fatalf("operation %d failed with %v, but the dry run predicted %v", r.Value, r.Code, predicted)
				}
				continue
			}
			succeeded++
			if slices.ContainsFunc(predicted, func(c pb.Code) bool { return c != pb.Code_OK }) {
				rt.Fatalf("the multi succeeded, but the dry run predicted %v", predicted)
			}
			for i, one := range alone.do(parts...) {
				if one.Code != pb.Code_OK || one.Path != r.Parts[i].Path {
					rt.Fatalf("part %d alone: %v, in the transaction: %v", i, one, r.Parts[i])
				}
			}
			for _, c := range together.last.Changes {
				hasZxid := c.Kind != GroupChanged // which concerns no znode
				if hasZxid && c.ZXID != id.ZXID(r.Zxid) {
					rt.Fatalf("a change has zxid %x, the transaction %x", c.ZXID, r.Zxid)
				}
			}
			if a, b := contents(together.s), contents(alone.s); a != b {
				rt.Fatalf("together:\n%s\none by one:\n%s", a, b)
			}
			alone.s = roundTrip(t, together.s) // zxids differ
			alone.index = together.index
			checkCounts(rt, together.s)
		}
	})
	if succeeded == 0 || refused == 0 {
		t.Errorf("%d multis succeeded and %d failed, want some of each", succeeded, refused)
	}
}

// contents dumps the stored znodes without their zxids.
func contents(s *State) (out string) {
	s.znodes.rows.Scan(func(key string, z *Znode) bool {
		out += fmt.Sprintf("%q %q version %d, %d creates, %d children, of %x\n", key, z.Data, z.Stat.Version, z.Stat.Creates, z.Stat.Children, z.Stat.EphemeralOwner)
		return true
	})
	return out
}

// A multi must not report a failure that its proposer predicted but that did not occur.
func TestUnfinishedMulti(t *testing.T) {
	f := newFixture(t)
	c := multi(create("/a", ""), create("/a/b", ""))
	c.GetMulti().Unfinished = true
	f.want(pb.Code_STALE, c)
	if _, exists := f.s.View().Znode("/a"); exists {
		t.Error("an unfinished multi was applied")
	}
	f.ok(create("/a", ""))
	c = multi(create("/b", ""), create("/a", ""))
	c.GetMulti().Unfinished = true
	if r := f.want(pb.Code_NODE_EXISTS, c); r.Value != 1 {
		t.Errorf("operation %d failed, want 1", r.Value)
	}
}

// ACL versions are checked against the state before the multi, even if it changes them.
func TestMultiChecksACLVersionsFirst(t *testing.T) {
	f := newFixture(t)
	f.ok(create("/a", ""))
	v := f.s.View()
	withACLCheck := func(c *pb.Command, path string) *pb.Command { c.Judged = v.Judged(path); return c }
	again := func() *pb.Command {
		return multi(withACLCheck(del("/a", -1), "/"), withACLCheck(create("/a", "2"), "/"), withACLCheck(create("/a/b", ""), "/a"))
	}
	f.ok(again())
	f.want(pb.Code_STALE, again())
}

func TestCheckZnode(t *testing.T) {
	f := newFixture(t)
	f.broker(1, "a")
	f.ok(mkTopic("t", 1, []int32{1}))
	f.ok(commit("g", "t", 0, 5))
	f.ok(create("/a", ""))
	f.ok(set("/a", "1", -1))
	f.ok(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: "topics", Name: "t", ZnodeVersion: -1, Entries: []*pb.ConfigEntry{{Name: "k", Value: "v"}}}}})
	epoch := int32(f.part("t", 0).Epoch)
	for path, version := range map[string]int32{"/a": 1, "/": 0, "/brokers": 0, "/brokers/ids/1": 0, "/brokers/topics/t": 0, "/brokers/topics/t/partitions": 0,
		"/brokers/topics/t/partitions/0": 0, "/brokers/topics/t/partitions/0/state": epoch, "/config/topics/t": 1, "/consumers/g/offsets/t/0": 0,
		"/b": -1, "/brokers/ids/2": -1, "/brokers/ids/x": -1, "/brokers/topics/u": -1, "/brokers/topics/t/other": -1, "/brokers/topics/t/partitions/1": -1,
		"/brokers/topics/t/partitions/0/other": -1, "/brokers/topics/t/partitions/0/state/x": -1, "/config/topics/u": -1, "/consumers/g/offsets/t/1": -1} {
		check := func(v int32) *pb.Command {
			return &pb.Command{Body: &pb.Command_CheckZnode{CheckZnode: &pb.CheckZnode{Path: path, Version: v}}}
		}
		if version < 0 {
			f.want(pb.Code_NO_NODE, check(-1))
			continue
		}
		f.ok(check(-1))
		f.ok(check(version))
		f.want(pb.Code_BAD_VERSION, check(version+1))
	}
}

// The znodes have changed in the multi's own entry. The offsets and their index are as in the last View.
func TestFailedMultiRestoresChangedAndUnchangedTables(t *testing.T) {
	const offset = "/consumers/g/offsets/t/0"
	failing := multi(create("/lost", ""), create(offset, "1"), create("/missing/child", ""))
	check := func(name string, v *View) {
		_, hasKept := v.Znode("/kept")
		_, hasLost := v.Znode("/lost")
		if !hasKept || hasLost || v.isOffset(offset) || len(v.offsets.index.suffixes("")) > 0 {
			t.Errorf("%s: /kept exists: %t, /lost: %t, the offset: %t", name, hasKept, hasLost, v.isOffset(offset))
		}
	}
	f := newFixture(t)
	f.do(create("/consumers/g", ""), create("/consumers/g/offsets", ""), create("/consumers/g/offsets/t", ""))
	if r := f.do(create("/kept", ""), failing)[1]; r.Value != 2 {
		t.Fatalf("the multi's result is %v", r)
	}
	check("the state", f.s.current())
	before := f.s.View()
	r := before.Rehearse()
	r.Do(0, failing)
	check("a dry run", r.View())
	f.ok(create(offset, "1"))
	check("an earlier view", before)
}
