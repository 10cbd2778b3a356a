package state

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// oddGroups are valid Kafka group IDs that are invalid znode names, or resemble escaped ones.
var oddGroups = []string{"team/app", "/", "a//b/", ".", "..", "\t", "a\nb", "\u0085", "\ufffe", "%team%2Fapp", "%", "%%2E", "%2F", "é/ü", "x/ids/y"}

// Each group ID maps to a distinct valid znode name, which is the ID itself where possible.
func TestEveryGroupHasADirectory(t *testing.T) {
	ids := rapid.OneOf(rapid.SampledFrom(append(oddGroups, "g", "team-app", "a%2Fb", "...", "ü")), rapid.StringOfN(rapid.SampledFrom([]rune("a./%2F\t\u0085é")), 1, 8, -1), rapid.StringN(1, 20, -1))
	rapid.Check(t, func(t *rapid.T) {
		a, b := ids.Draw(t, "a"), ids.Draw(t, "b")
		if ValidGroupID(a) != "" || ValidGroupID(b) != "" {
			t.Skip()
		}
		dir := GroupDir(a)
		name := strings.TrimPrefix(dir, "/consumers/")
		if why := ValidPath(dir); why != "" || strings.Contains(name, "/") {
			t.Fatalf("the directory of %q is %q: %s", a, dir, why)
		}
		if p := ParsePath(dir + "/ids/m"); p.Kind != PathMember || p.Group != a {
			t.Fatalf("%q parses as group %q, want %q", dir, p.Group, a)
		}
		if (a == b) != (dir == GroupDir(b)) {
			t.Fatalf("%q and %q are both %q", a, b, dir)
		}
		if ValidPath("/consumers/"+a) == "" && !strings.Contains(a, "/") && a[0] != '%' && name != a {
			t.Fatalf("%q was needlessly escaped to %q", a, name)
		}
		if g, ok := GroupNamed(b); ok && ValidPath("/consumers/"+b) == "" && !strings.Contains(b, "/") && GroupDir(g) != "/consumers/"+b {
			t.Fatalf("%q names %q, whose directory is %q", b, g, GroupDir(g))
		}
	})
	if _, ok := GroupNamed("%x/y"); ok {
		t.Error("a znode name with a slash was accepted")
	}
	longest := strings.Repeat("/", 1<<15-1)
	if g, ok := GroupNamed(strings.TrimPrefix(GroupDir(longest), "/consumers/")); !ok || g != longest {
		t.Error("the longest group ID does not survive escaping")
	}
	if ValidGroupID(longest+"/") == "" { // one such ID would break ListGroups for older clients
		t.Error("accepted a group ID too long for older protocol versions")
	}
}

// Members, znodes and offsets belong to one group, and are deleted with it, even if its ID needs
// escaping.
func TestGroupsWithEscapedNames(t *testing.T) {
	for _, g := range oddGroups {
		f := newFixture(t)
		dir := GroupDir(g)
		f.ok(commit(g, "t", 0, 5))
		f.ok(set(dir+"/offsets/t/0", "9", -1))
		if o, ok := f.s.View().Offset(g, "t", 0); !ok || o.Offset != 9 {
			t.Fatalf("%q: the offset that was set by its znode is %+v", g, o)
		}
		row, _ := f.s.View().Group(g)
		f.ok(put(g, row.Version, 1, pb.GroupState_GROUP_STABLE, "m"))
		f.want(pb.Code_NOT_EMPTY, dropGroup(g, false))
		f.want(pb.Code_NOT_EMPTY, del(dir+"/offsets/t/0", -1)) // it has members
		row, _ = f.s.View().Group(g)
		f.ok(put(g, row.Version, 2, pb.GroupState_GROUP_EMPTY))
		f.ok(create(dir+"/ids", ""))
		r := f.ok(&pb.Command{Body: &pb.Command_CreateSession{CreateSession: &pb.CreateSession{TimeoutMs: 6000, Password: make([]byte, 16)}}})
		as := &pb.Origin{Session: r.Value, AttachEpoch: r.Epoch}
		f.ok(&pb.Command{Origin: as, Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: dir + "/ids/a", Data: jvm("t"), Ephemeral: true}}})
		if member, ok := f.s.View().MemberOf(id.SessionID(as.Session), g); !ok || member != "a" {
			t.Errorf("%q: the session is member %q", g, member)
		}
		f.want(pb.Code_NOT_EMPTY, dropGroup(g, false))
		f.s = roundTrip(t, f.s)
		f.ok(expireSession(as))
		f.ok(dropGroup(g, false))
		if _, ok := f.s.View().Group(g); ok {
			t.Errorf("%q is still there", g)
		}
		if z, _ := f.s.View().Znode("/consumers"); z.Stat.Children != 0 {
			t.Errorf("%q left its directory", g)
		}
	}
}
