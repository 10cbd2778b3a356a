package raftmeta

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
)

func TestInvalidConfigIsRejected(t *testing.T) {
	for _, c := range []struct {
		change func(*Config)
		want   string
	}{
		{func(k *Config) { k.SnapshotBytes = -1 }, "a size is negative"},
		{func(k *Config) { k.TrailingBytes = -1 }, "a size is negative"},
		{func(k *Config) { k.SegmentBytes = -1 }, "a size is negative"},
		{func(k *Config) { k.Bootstrap = []Server{{ID: "a"}} }, "Bootstrap[0]"},
		{func(k *Config) { k.Bootstrap = []Server{{Addr: "a:1"}} }, "Bootstrap[0]"},
	} {
		cfg := unstartedConfig()
		c.change(&cfg)
		_, err := New(cfg)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want an error about %q", err, c.want)
		}
	}
}

func unstartedConfig() Config {
	return Config{Dir: "/raft", ID: "a", Stream: rafttest.TCPLayer{}, Peers: mutePeers{}, FS: vfs.NewMem(nil)}
}

// unstarted returns a node without stores, a Raft instance or goroutines.
func unstarted(t *testing.T) *Node {
	n, err := New(unstartedConfig())
	rafttest.Must(t, err)
	return n
}

// openStores opens the stores of an unstarted node.
func openStores(t *testing.T, n *Node) {
	var err error
	options := storage.Options{Dir: n.cfg.Dir, FS: n.cfg.FS, SegmentBytes: 64 << 10, Stopped: n.stopped}
	n.stores, err = storage.Open(options)
	rafttest.Must(t, err)
	stores := n.stores
	t.Cleanup(func() { _ = stores.Close() }) // the test may have closed them
}
