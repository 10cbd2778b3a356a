package peers

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/server/node/datadir"
)

// A successful probe replaces a stale address, which gossip would keep for most of a minute.
func TestDialUpdatesTheAddressBook(t *testing.T) {
	port := func(d id.DirectoryID) *peer.Cluster {
		c, err := peer.New(peer.Config{DialTimeout: time.Minute, Listen: "127.0.0.1:0", Directory: d, ClusterID: "c", Incarnation: 1, Logger: slog.New(slog.DiscardHandler)})
		if err == nil {
			err = c.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Stop)
		return c
	}
	a, b, c := port("a"), port("b"), port("c")
	nw := New(Deps{Cluster: a, Dir: &datadir.Dir{Directory: "a"}})
	right, other := b.Addr().String(), "localhost"+b.Addr().String()[len("127.0.0.1"):]
	for _, at := range []struct{ known, dialled, then string }{
		{"", right, right},
		{"127.0.0.1:1", right, right},
		{c.Addr().String(), right, right}, // another node is there now
		{right, other, right},
		{right, "127.0.0.1:1", right},
	} {
		a.Forget("b")
		if at.known != "" {
			a.SetAddress("b", at.known)
		}
		err := nw.Dial(t.Context(), "b", at.dialled)
		if got, _ := a.Address("b"); got != at.then || (err == nil) == (at.dialled == "127.0.0.1:1") {
			t.Errorf("known at %s, dialled at %s: now at %s, want %s (%v)", at.known, at.dialled, got, at.then, err)
		}
	}
}

func TestOversizedProbeRequestNamesTheLimit(t *testing.T) {
	_, err := new(Network).handleReach(t.Context(), peer.Peer{}, []byte("["+strings.Repeat("{},", 1000)+"{}]"))
	if err == nil || !strings.HasSuffix(err.Error(), "the limit is 1000") {
		t.Errorf("got %v", err)
	}
}
