package state

import (
	"testing"

	"pgregory.net/rapid"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A quota's usage always matches its subtree, excluding subtrees with their own quota.
func TestZnodeQuotasCount(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		f := newFixture(t)
		f.begin()
		for _, path := range []string{"/zookeeper/quota/a", "/zookeeper/quota/a/zookeeper_limits", "/zookeeper/quota/a/zookeeper_stats"} {
			f.ok(create(path, "count=1,bytes=1"))
		}
		for range rapid.IntRange(1, 30).Draw(rt, "commands") {
			d := drawer{rt, f.s.View()}
			f.do(d.command())
			stats, ok := f.s.znodes.get(znodeKey("/zookeeper/quota/a/zookeeper_stats"))
			if want := f.s.znodesOwner.usage("/a", nil); !ok || string(stats.Data) != string(want.data()) {
				rt.Fatalf("%s, want %s", stats.Data, want.data())
			}
		}
	})
}

// Usage is not updated until the feature level guarantees that all nodes track it.
func TestZnodeQuotasNeedTheirLevel(t *testing.T) {
	f := foundedAt(t, 1)
	for _, path := range []string{"/a", "/zookeeper/quota/a", "/zookeeper/quota/a/zookeeper_limits", "/zookeeper/quota/a/zookeeper_stats", "/a/b"} {
		f.ok(create(path, "mine"))
	}
	if z, _ := f.s.View().Znode("/zookeeper/quota/a/zookeeper_stats"); string(z.Data) != "mine" {
		t.Errorf("%s", z.Data)
	}
	if _, there := f.s.View().Znode(ServersPath); there {
		t.Errorf("%s exists below its feature level", ServersPath)
	}
	f.ok(&pb.Command{Body: &pb.Command_RaiseLevel{RaiseLevel: &pb.RaiseLevel{Level: ZnodeQuotasLevel}}})
	if _, there := f.s.View().Znode(ServersPath); !there {
		t.Errorf("%s is missing", ServersPath)
	}
	if z, _ := f.s.View().Znode("/zookeeper/quota/a/zookeeper_stats"); string(z.Data) != "count=2,bytes=8" {
		t.Errorf("usage after raising the feature level: %s", z.Data)
	}
}

// Only the deepest quota counts a znode. Data that a client writes over the usage is kept.
func TestNestedZnodeQuotas(t *testing.T) {
	f := newFixture(t)
	for _, path := range []string{"/a", "/a/b", "/zookeeper/quota/a", "/zookeeper/quota/a/b", "/zookeeper/quotas", "/zookeeper/quotas/zookeeper_stats"} {
		f.ok(create(path, "1"))
	}
	for _, of := range []string{"/a", "/a/b"} {
		f.ok(create("/zookeeper/quota"+of+"/zookeeper_limits", "count=1,bytes=1"))
		f.ok(create("/zookeeper/quota"+of+"/zookeeper_stats", ""))
	}
	f.ok(create("/a/b/c", "123"))
	f.ok(create("/a/bb", "12"))
	f.ok(create("/aa", "12"))
	want := func(path, data string) {
		t.Helper()
		if z, _ := f.s.View().Znode(path); string(z.Data) != data {
			t.Errorf("%s: %s, want %s", path, z.Data, data)
		}
	}
	want("/zookeeper/quota/a/zookeeper_stats", "count=3,bytes=4")
	want("/zookeeper/quota/a/b/zookeeper_stats", "count=2,bytes=4")
	want("/zookeeper/quotas/zookeeper_stats", "1")
	f.ok(&pb.Command{Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: "/zookeeper/quota/a/zookeeper_stats", Data: []byte("count=,"), Version: -1}}})
	f.ok(create("/a/more", "1"))
	want("/zookeeper/quota/a/zookeeper_stats", "count=,")
}
