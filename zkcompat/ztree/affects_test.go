package ztree_test

import (
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// A read waits for a command only if MayChange selects it, so it must select every znode that changes.
func TestMayChangeCoversEveryChangedZnode(t *testing.T) {
	nodes := func(v ztree.Tree) map[string]ztree.Node {
		all := map[string]ztree.Node{}
		walk(v, "/", func(path string, n ztree.Node) { all[path] = n })
		return all
	}
	rapid.Check(t, func(r *rapid.T) {
		m := newMachine(t)
		old := nodes(m.tree())
		for range 60 {
			c, before := draw(r, m, rapid.SampledFrom([]string{"a", "b"})), m.tree()
			m.apply(c)
			now := nodes(m.tree())
			isWrite := c.GetCommitOffsets() == nil && c.GetFenceBroker() == nil && c.GetRegisterBroker() == nil
			for _, paths := range []map[string]ztree.Node{old, now} {
				for path := range paths {
					if isWrite && !reflect.DeepEqual(old[path], now[path]) && !(before.MayChange(c, path) && before.MayChangeSubtree(c, ztree.Parent(path))) {
						r.Fatalf("%v changes %s", c, path)
					}
				}
			}
			old = now
		}
	})
}

func TestMayChangeSparesOtherZnodes(t *testing.T) {
	v := newMachine(t).tree()
	for _, c := range []struct {
		write  ztree.Write
		spared []string
	}{
		{ztree.Write{Op: jute.OpCreate, Path: "/a/b"}, []string{"/", "/a/bc", "/a/c"}},
		{ztree.Write{Op: jute.OpSetData, Path: "/consumers/g/offsets/t/0"}, []string{"/consumers/g/offsets/t", "/consumers/g/offsets/t/1", "/consumers/g/ids"}},
		{ztree.Write{Op: jute.OpCreate, Path: "/config/topics/t"}, []string{"/config/topics/u", "/brokers/topics"}},
	} {
		command := v.Plan(c.write, nil).Command
		for _, path := range c.spared {
			if v.MayChange(&statepb.Command{Body: &statepb.Command_Multi{Multi: &statepb.Multi{Parts: []*statepb.Command{command}}}}, path) {
				t.Errorf("a write to %s holds reads of %s", c.write.Path, path)
			}
		}
	}
}

func TestOffsetCommitMayChangeOnlyItsZnodes(t *testing.T) {
	v := newMachine(t).tree()
	offsets := &statepb.CommitOffsets{Group: "g", Items: []*statepb.OffsetItem{{Topic: "t", Partition: 3}}}
	commit := &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: offsets}}
	for path, want := range map[string]bool{
		"/consumers/g/offsets/t/3":     true,
		"/consumers/g/offsets/t/0":     false,
		"/consumers/other/offsets/t/3": false,
	} {
		if v.MayChange(commit, path) != want {
			t.Errorf("it holds reads of %s: %t", path, !want)
		}
	}
}
