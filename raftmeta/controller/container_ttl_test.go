package controller

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The controller removes unused container and TTL znodes, also after a leader change, but never
// before the TTL expires.
func TestUnusedZnodesAreRemoved(t *testing.T) {
	f := newFixture(t, 1)
	do := func(c *statepb.Command) {
		t.Helper()
		if r := f.apply(c); r.Code != statepb.Code_OK {
			t.Fatal(c, r)
		}
	}
	create := func(z *statepb.CreateZnode) {
		t.Helper()
		do(&statepb.Command{Body: &statepb.Command_CreateZnode{CreateZnode: z}})
	}
	wantExists := func(path string, want bool) {
		t.Helper()
		if _, ok := f.v.Znode(path); ok != want {
			t.Errorf("%s exists: %v, want the opposite", path, ok)
		}
	}
	advance := func(d time.Duration) { // Tick entries advance the cluster clock
		t.Helper()
		for range d / (10 * time.Second) {
			f.run(10*time.Second, 1)
			do(&statepb.Command{Body: &statepb.Command_Tick{Tick: &statepb.Tick{}}})
		}
	}
	create(&statepb.CreateZnode{Path: "/locks", Container: true})
	create(&statepb.CreateZnode{Path: "/locks/a"})
	create(&statepb.CreateZnode{Path: "/new", Container: true})
	create(&statepb.CreateZnode{Path: "/lease", TtlMs: (10 * time.Minute).Milliseconds()})
	f.begin(0)
	advance(9 * time.Minute)
	wantExists("/locks", true)
	wantExists("/lease", true)
	do(&statepb.Command{Body: &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{Path: "/locks/a", Version: -1}}})
	advance(3 * LookForUnused)
	wantExists("/locks", false)
	wantExists("/new", true)
	wantExists("/lease", false)
}
