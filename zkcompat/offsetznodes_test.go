package zkcompat_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// An offset znode keeps any data and stays the same znode. Only a number is a committed offset.
func TestOffsetZnodeKeepsAnyData(t *testing.T) {
	const dir, path = "/consumers/g/offsets/t", "/consumers/g/offsets/t/0"
	f := newFakeLog(t, 1)
	_, addr := serve(t, f.backend(t), nil)
	c := session(t, addr)
	for _, p := range []string{"/consumers/g", "/consumers/g/offsets", dir} {
		c.create(p, "", 0)
	}
	c.must(jute.OpCreate, createReq(path, []byte{}, 0))
	created, version := int64(f.view().ZXID()), int32(0)
	const none id.Offset = -99
	check := func(data []byte, want id.Offset) {
		t.Helper()
		tree, got := ztree.New(f.view()), none
		if o, ok := f.view().Offset("g", "t", 0); ok {
			got = o.Offset
		}
		n, _ := tree.Node(path, ztree.Observer{})
		if got != want || !bytes.Equal(n.Data, data) || (n.Data == nil) != (data == nil) || n.Stat.Version != version || n.Stat.Czxid != created {
			t.Fatalf("after writing %q: offset %d, want %d; znode %+v", data, got, want, n)
		}
		if names, stat, _ := tree.Children(dir, ztree.Observer{}, nil); !slices.Equal(names, []string{"0"}) || stat.Cversion != 1 {
			t.Fatalf("after writing %q: children %v, %+v", data, names, stat)
		}
	}
	check([]byte{}, none)
	for _, w := range []struct {
		data   []byte
		offset id.Offset
	}{{[]byte("7"), 7}, {nil, none}, {[]byte("127.0.0.1"), none}, {[]byte("+007"), 7}, {[]byte("0"), 0}, {[]byte("5\n"), none}, {[]byte("9223372036854775808"), none}} {
		c.must(jute.OpGetData, &jute.PathWatch{Path: path, Watch: true})
		m, events := c.call(jute.OpSetData, &jute.SetDataRequest{Path: path, Data: w.data, Version: version})
		if m.Err != jute.OK || len(events) != 1 || events[0].Type != jute.NodeDataChanged {
			t.Fatalf("writing %q: %v, events %v", w.data, m, events)
		}
		version++
		check(w.data, w.offset)
	}
	f.apply(&statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: &statepb.CommitOffsets{Group: "g", Generation: -1,
		From:  statepb.OffsetOrigin_ORIGIN_ZNODE,
		Items: []*statepb.OffsetItem{{Topic: "t", Offset: 42, LeaderEpoch: -1, RetentionMs: -1}}}}})
	version++
	check([]byte("42"), 42)
	c.must(jute.OpSetData, &jute.SetDataRequest{Path: path, Version: -1})
	c.must(jute.OpDelete, &jute.PathVersion{Path: path, Version: version + 1})
	c.must(jute.OpDelete, &jute.PathVersion{Path: dir, Version: -1})
}
