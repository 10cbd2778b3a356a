package state

import (
	"slices"
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func init() {
	kinds["remove_unused"] = func(d drawer) *pb.Command {
		paths, _ := d.v.UnusedZnodes(d.v.ClockMs(), "", 2)
		return removeUnused(paths...)
	}
}

func removeUnused(paths ...string) *pb.Command {
	return &pb.Command{Level: TransientLevel, Body: &pb.Command_RemoveUnused{RemoveUnused: &pb.RemoveUnused{Paths: paths}}}
}

func container(path string) *pb.Command {
	return &pb.Command{Level: TransientLevel, Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Container: true}}}
}

func timed(path string, ttlMs int64) *pb.Command {
	return &pb.Command{Level: TransientLevel, Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, TtlMs: ttlMs}}}
}

// A container is removable only after losing its last child, and a TTL znode only after going
// unmodified for its TTL.
func TestUnusedZnodesAreRemoved(t *testing.T) {
	f := newFixture(t)
	// wantSurvivors requests the removal of all test znodes, and checks which remain.
	wantSurvivors := func(want ...string) {
		t.Helper()
		all := []string{"/c", "/c/x", "/t", "/t/x"}
		f.ok(removeUnused(all...))
		got := slices.DeleteFunc(slices.Clone(all), func(p string) bool { _, ok := f.s.View().Znode(p); return !ok })
		if !slices.Equal(got, want) {
			t.Fatalf("remaining znodes are %v, want %v", got, want)
		}
	}
	f.ok(container("/c"))
	wantSurvivors("/c") // it waits for its first child
	f.ok(create("/c/x", ""))
	wantSurvivors("/c", "/c/x")
	f.ok(del("/c/x", -1))
	if got, next := f.s.View().UnusedZnodes(0, "", 10); !slices.Equal(got, []string{"/c"}) || next != "" {
		t.Errorf("unused are %v, next is %q", got, next)
	}
	wantSurvivors()

	const ttl = 100 // each entry advances the clock by 10 ms
	f.ok(timed("/t", ttl))
	for range 8 {
		wantSurvivors("/t")
	}
	f.ok(set("/t", "again", -1))
	for range 10 {
		wantSurvivors("/t")
	}
	f.s = roundTrip(t, f.s)
	wantSurvivors()
	f.ok(timed("/t", ttl))
	f.ok(create("/t/x", ""))
	for range 20 {
		wantSurvivors("/t", "/t/x")
	}
	f.ok(del("/t/x", -1))
	wantSurvivors() // its TTL had already expired
}

// Znodes that cannot be removed do not starve the others.
func TestUnusedZnodesAreListedInBatches(t *testing.T) {
	f := newFixture(t)
	want := []string{"/a", "/b", "/c", "/d", "/e"}
	for _, path := range want {
		f.ok(timed(path, 1))
	}
	var got []string
	for from, round := "", 0; round == 0 || from != ""; round++ {
		paths, next := f.s.View().UnusedZnodes(1<<30, from, 2)
		got, from = append(got, paths...), next
	}
	if !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestDeleteOfWhatNoSessionOwns(t *testing.T) {
	f := newFixture(t)
	s := f.ok(session()).Value
	f.ok(ephemeral(s, 1, "/e"))
	f.ok(container("/c"))
	remove := func(path string) *pb.Command {
		return &pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: path, Version: -1, NoEphemeral: true}}}
	}
	f.want(pb.Code_BAD_VERSION, remove("/e"))
	f.ok(remove("/c"))
	f.want(pb.Code_NO_CHILDREN_FOR_EPHEMERALS, create("/e/x", ""))
}
