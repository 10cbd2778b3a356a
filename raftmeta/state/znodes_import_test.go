package state

import (
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// writeVersions creates a znode and writes its data and its ACL until both are at version.
func (f *fixture) writeVersions(path, data string, version int32) {
	f.ok(create(path, data))
	acl := []*pb.Acl{{Perms: 31, Scheme: "world", Id: "anyone"}}
	for range version {
		f.ok(set(path, data, -1))
		f.ok(&pb.Command{Body: &pb.Command_SetAcl{SetAcl: &pb.SetAcl{Path: path, Version: -1, Acl: acl}}})
	}
}

func TestRestoreRaisesVersionsOfExistingZnodes(t *testing.T) {
	for _, c := range []struct{ current, saved, want int32 }{
		{current: 0, saved: 3, want: 3},
		{current: 3, saved: 3, want: 4},
		{current: 3, saved: 0, want: 4},
	} {
		source, f := newFixture(t), newFixture(t)
		source.writeVersions("/app", "saved", c.saved)
		f.writeVersions("/app", "current", c.current)
		f.ok(restoreCluster(source.s.View(), 0))
		z, _ := f.s.View().Znode("/app")
		if string(z.Data) != "saved" || z.Stat.Version != c.want || z.Stat.Aversion != c.want {
			t.Errorf("%+v: data %q at version %d, ACL version %d", c, z.Data, z.Stat.Version, z.Stat.Aversion)
		}
	}
}

func TestRestoredZnodeOutlivesSessionThatHadItsPath(t *testing.T) {
	source, f := newFixture(t), newFixture(t)
	source.ok(create("/app", "saved"))
	ses := f.ok(session())
	f.ok(ephemeral(ses.Value, ses.Epoch, "/app"))
	f.ok(restoreCluster(source.s.View(), 0))
	f.ok(expireSession(&pb.Origin{Session: ses.Value, AttachEpoch: ses.Epoch}))
	if z, ok := f.s.View().Znode("/app"); !ok || string(z.Data) != "saved" {
		t.Errorf("after the session's end the znode is %+v, want the saved one", z)
	}
}

func TestRestoredContainerIsIndexedForCleanup(t *testing.T) {
	source, f := newFixture(t), newFixture(t)
	container := create("/locks", "")
	container.GetCreateZnode().Container = true
	source.ok(container)
	saved, _ := source.s.View().Znode("/locks")
	f.ok(restoreCluster(source.s.View(), 0))
	if _, ok := f.s.ephemerals.get(ephemeralKey(saved.Stat.EphemeralOwner, "/locks")); !ok {
		t.Error("the restored container is missing from the index of ephemeral owners")
	}
}
