package storage

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

// The library keeps stale entries below an installed snapshot, and replicates them once it leads.
func TestStaleEntriesBelowSnapshot(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kind  string
		wrong int
	}{{"bolt", 16}, {"ours", 0}} {
		t.Run(c.kind, func(t *testing.T) {
			fl, dl := rafttest.NewTCPLayer(t), rafttest.NewTCPLayer(t)
			conf := raft.Configuration{Servers: []raft.Server{
				{ID: "F", Address: raft.ServerAddress(fl.Addr().String())},
				{ID: "D", Address: raft.ServerAddress(dl.Addr().String())},
				{ID: "L", Address: "127.0.0.1:1"},
			}}
			g := newFakeLeader(t, "L", conf)
			f := startFollower(t, followerOptions{kind: c.kind, dir: t.TempDir(), id: "F", layer: fl, timeout: 5 * time.Second,
				seed: entries(conf, span{2, 74, 1}, span{75, 90, 2}), term: 2})
			ok, err := g.install(f.addr, 3, 100, 3, body(span{2, 74, 1}, span{75, 100, 3}))
			if err != nil || !ok {
				t.Fatalf("install: %v %v", ok, err)
			}
			if stale := f.entry(80) == data(80, 2); stale != (c.wrong > 0) {
				t.Fatalf("entry 80 after the install: %q", f.entry(80))
			}
			if r := g.append(f.addr, 3, 100, 3, 100, span{101, 101, 3}); !r.Success {
				t.Fatalf("append of 101 refused: %+v", r)
			}
			d := startFollower(t, followerOptions{kind: c.kind, dir: t.TempDir(), id: "D", layer: dl, timeout: 5 * time.Second,
				seed: entries(conf, span{2, 74, 1}), term: 3})
			var tr raft.TimeoutNowResponse
			rafttest.Must(t, g.TimeoutNow("F", f.addr, &raft.TimeoutNowRequest{RPCHeader: g.header()}, &tr))
			rafttest.Eventually(t, "D applies 101", func() bool { return d.f.copy()[101] != "" })
			wrong := 0
			d.f.mu.Lock()
			for _, v := range d.f.ever {
				if strings.HasPrefix(v, "t2-") {
					wrong++
				}
			}
			d.f.mu.Unlock()
			if wrong != c.wrong {
				t.Errorf("D applied %d stale entries, want %d", wrong, c.wrong)
			}
		})
	}
}

// After a kill between storing a snapshot and deleting the old log, raft-wal rejects every append.
func TestLogEndsBelowSnapshot(t *testing.T) {
	for _, kind := range []string{"wal", "ours"} {
		t.Run(kind, func(t *testing.T) {
			conf := servers("F", "D", "L")
			dir := t.TempDir()
			seedSnapshot(t, dir, conf, 100, 3, body(span{2, 74, 1}, span{75, 100, 3}))
			seedWAL(t, dir, entries(conf, span{2, 90, 1}))
			f := startFollower(t, followerOptions{kind: kind, dir: dir, id: "F"})
			g := newFakeLeader(t, "L", conf)
			var ok bool
			for range 3 { // retries do not help
				ok = g.append(f.addr, 3, 100, 3, 100, span{101, 101, 3}).Success
			}
			if want := kind == "ours"; ok != want {
				t.Fatalf("append accepted: %v, want %v", ok, want)
			}
		})
	}
}

// Raft caches the end of a deleted log that reached the snapshot, so it must be reopened.
func TestTailPastSnapshot(t *testing.T) {
	t.Parallel()
	conf := servers("F", "D", "L")
	snap := body(span{2, 74, 1}, span{75, 100, 3})
	for _, kind := range []string{"bolt", "wal", "ours"} {
		t.Run(kind, func(t *testing.T) {
			dir, g := t.TempDir(), newFakeLeader(t, "L", conf)
			f := startFollower(t, followerOptions{kind: kind, dir: dir, id: "F", term: 2, seed: entries(conf, span{2, 74, 1}, span{75, 300, 2})})
			if ok, err := g.install(f.addr, 3, 100, 3, snap); err != nil || !ok {
				t.Fatalf("install: %v %v", ok, err)
			}
			if kind != "ours" {
				for range 3 {
					if r := g.append(f.addr, 3, 100, 3, 100, span{101, 101, 3}); r.Success || r.LastLog != 300 {
						t.Fatalf("the library's bug is fixed, so the workaround may be obsolete: %+v", r)
					}
					if ok, err := g.install(f.addr, 3, 100, 3, snap); kind == "bolt" && err == nil && !ok {
						t.Fatalf("install refused")
					}
				}
				return
			}
			if !f.reopen.Load() {
				t.Fatal("the store did not request that Raft be reopened")
			}
			var r raft.AppendEntriesResponse
			if err := g.AppendEntries("F", f.addr, &raft.AppendEntriesRequest{RPCHeader: g.header(), Term: 3}, &r); err == nil {
				t.Fatal("a request reached raft before it was opened again")
			}
			f.stop()
			f = startFollower(t, followerOptions{kind: kind, dir: dir, id: "F"})
			if r := g.append(f.addr, 3, 100, 3, 100, span{101, 101, 3}); !r.Success {
				t.Fatalf("after reopening: %+v", r)
			}
		})
	}
}

// The library looks for the previous entry only in the log, even if it ends the snapshot.
func TestConflictRightAfterSnapshot(t *testing.T) {
	conf := servers("F", "D", "L")
	for _, kind := range []string{"bolt", "ours"} {
		t.Run(kind, func(t *testing.T) {
			f := startFollower(t, followerOptions{kind: kind, dir: t.TempDir(), id: "F", term: 1, seed: entries(conf)})
			g := newFakeLeader(t, "L", conf)
			if ok, err := g.install(f.addr, 3, 100, 3, body(span{2, 100, 3})); err != nil || !ok {
				t.Fatalf("install: %v %v", ok, err)
			}
			if r := g.append(f.addr, 3, 100, 3, 100, span{101, 105, 3}); !r.Success {
				t.Fatalf("append: %+v", r)
			}
			r := g.append(f.addr, 4, 100, 3, 100, span{101, 102, 4})
			if want := kind == "ours"; r.Success != want {
				t.Fatalf("append over a conflicting tail: %v, want %v", r.Success, want)
			}
		})
	}
}

// An InstallSnapshot at or below the applied index is not installed; the leader learns that this
// node has it.
func TestInstallAtOrBelowApplied(t *testing.T) {
	conf := servers("F", "D", "L")
	f := startFollower(t, followerOptions{kind: "ours", dir: t.TempDir(), id: "F", term: 1, seed: entries(conf)})
	g := newFakeLeader(t, "L", conf)
	if r := g.append(f.addr, 1, 1, 1, 60, span{2, 60, 1}); !r.Success {
		t.Fatalf("append: %+v", r)
	}
	rafttest.Eventually(t, "60 applied", func() bool { return f.f.copy()[60] != "" })
	for _, index := range []uint64{30, 60} {
		ok, err := g.install(f.addr, 1, index, 1, body(span{2, index, 9})) // distinct content, so that an install would be detected
		if err != nil || !ok {
			t.Fatalf("install at %d: %v %v", index, ok, err)
		}
		if m := f.f.copy(); len(m) != 59 || m[20] != data(20, 1) {
			t.Fatalf("install at %d changed the state", index)
		}
		if metas, _ := f.stores.Snapshots.List(); len(metas) != 0 {
			t.Fatal("a snapshot was stored")
		}
	}
	// Replication continues.
	if r := g.append(f.addr, 1, 60, 1, 61, span{61, 61, 1}); !r.Success {
		t.Fatalf("append after: %+v", r)
	}
	// The store covers entries applied after the transport's check.
	f.stores.Snapshots.opts.Installing = func() uint64 { return 50 }
	if _, err := f.stores.Snapshots.Create(1, 50, 1, conf, 1, nil); err == nil {
		t.Fatal("the store accepts a received snapshot below the applied index")
	}
}

// After a kill at any write of an InstallSnapshot, the directory opens and follows the leader.
func TestKillAtEveryStepOfInstall(t *testing.T) {
	t.Parallel()
	conf := servers("F", "D", "L")
	truth := []span{{2, 74, 1}, {75, 100, 3}}
	for name, seed := range map[string][]*raft.Log{
		"behind":         entries(conf, span{2, 60, 1}),
		"stale-below":    entries(conf, span{2, 74, 1}, span{75, 90, 2}),
		"stale-exact":    entries(conf, span{2, 74, 1}, span{75, 100, 2}),
		"stale-past":     entries(conf, span{2, 74, 1}, span{75, 130, 2}),
		"match-and-past": entries(conf, append(truth, span{101, 104, 3})...),
		"empty":          entries(conf)[:1],
	} {
		t.Run(name, func(t *testing.T) {
			dir, g := t.TempDir(), newFakeLeader(t, "L", conf)
			var kills []string
			step := func(s string) {
				to := filepath.Join(t.TempDir(), fmt.Sprintf("%02d-%s", len(kills), s))
				rafttest.Must(t, os.CopyFS(to, os.DirFS(dir)))
				kills = append(kills, to)
			}
			var opened atomic.Bool
			disk := vfs.WithFaults(vfs.OS(), func(op vfs.Op) error {
				if opened.Load() && slices.Contains([]vfs.OpKind{vfs.OpCreate, vfs.OpWriteAt, vfs.OpSync, vfs.OpSyncDir, vfs.OpRename}, op.Kind) {
					step(op.Kind.String())
				}
				return nil
			})
			f := startFollower(t, followerOptions{kind: "ours", dir: dir, id: "F", term: 2, seed: seed, fs: disk})
			opened.Store(true)
			if ok, err := g.install(f.addr, 3, 100, 3, body(truth...)); err != nil || !ok {
				t.Fatalf("install: %v %v", ok, err)
			}
			step("end")
			if !f.reopen.Load() {
				g.append(f.addr, 3, 100, 3, 100, span{101, 101, 3}) // kills at the steps of the next append too
				step("appended")
			}
			f.stop()
			if len(kills) < 7 {
				t.Fatalf("only %d steps: %v", len(kills), kills)
			}
			for _, k := range kills {
				checkAfterKill(t, k, g, truth, name == "match-and-past")
			}
		})
	}
}

func checkAfterKill(t *testing.T, dir string, g *fakeLeader, truth []span, tail bool) {
	t.Helper()
	f, err := openFollower(t, followerOptions{kind: "ours", dir: dir, id: "F"})
	if err != nil {
		t.Fatalf("%s: %v", dir, err)
	}
	defer func() { f.stop() }()
	if tail && f.entry(104) != data(104, 3) {
		t.Errorf("%s: lost acknowledged entry 104: %s", dir, f.entry(104))
	}
	for try := 0; ; try++ { // as a leader does: append after 100, else send the snapshot
		if g.append(f.addr, 3, 100, 3, 101, span{101, 101, 3}).Success {
			break
		}
		if try == 3 {
			t.Fatalf("%s: append refused for ever", dir)
		}
		if ok, err := g.install(f.addr, 3, 100, 3, body(truth...)); err != nil || !ok {
			t.Fatalf("%s: install: %v %v", dir, ok, err)
		}
		if f.reopen.Load() {
			f.stop()
			f = startFollower(t, followerOptions{kind: "ours", dir: dir, id: "F"})
		}
	}
	rafttest.Eventually(t, dir+": 101 applied", func() bool { return f.f.copy()[101] != "" })
	want := map[uint64]string{}
	for _, s := range append(truth, span{101, 101, 3}) {
		for i := s.from; i <= s.to; i++ {
			want[i] = data(i, s.term)
		}
	}
	if got := f.f.copy(); !maps.Equal(got, want) {
		t.Errorf("%s: state differs from the leader's: %d entries, want %d", dir, len(got), len(want))
	}
}

// seedState creates the state file, whose absence would count as a loss.
func seedState(t *testing.T, dir string) {
	t.Helper()
	rafttest.Must(t, vfs.EnsureDir(vfs.OS(), dir))
	b, err := openStateStore(vfs.OS(), dir)
	rafttest.Must(t, err)
	rafttest.Must(t, b.close())
}

func seedSnapshot(t *testing.T, dir string, conf raft.Configuration, index, term uint64, body []byte) {
	t.Helper()
	seedState(t, dir)
	s, err := bareSnapshots(vfs.OS(), dir)
	rafttest.Must(t, err)
	k, err := s.Create(1, index, term, conf, 1, nil)
	rafttest.Must(t, err)
	_, err = k.Write(body)
	rafttest.Must(t, err)
	rafttest.Must(t, k.Close())
}

func seedWAL(t *testing.T, dir string, logs []*raft.Log) {
	t.Helper()
	seedState(t, dir)
	rafttest.Must(t, vfs.EnsureDir(vfs.OS(), filepath.Join(dir, "wal")))
	l, err := openWAL(vfs.OS(), filepath.Join(dir, "wal"), 64<<10, rafttest.DiscardLogger())
	rafttest.Must(t, err)
	rafttest.Must(t, l.StoreLogs(logs))
	rafttest.Must(t, l.Close())
}

// Commit notifications may be early, late, repeated, of another term, or meet a conflicting tail.
func TestPushAtFollower(t *testing.T) {
	conf := servers("F", "D", "L")
	applied := func(f *follower) (n int) { return len(f.f.copy()) }
	f := startFollower(t, followerOptions{kind: "ours", dir: t.TempDir(), id: "F", term: 2, seed: entries(conf, span{2, 5, 1}, span{6, 10, 2})})
	g := newFakeLeader(t, "L", conf)
	push := func(index, term uint64) raft.AppendEntriesResponse { return g.append(f.addr, term, index, term, index) }

	if r := push(20, 2); r.Success || r.Term != 2 {
		t.Fatalf("early: %+v", r)
	}
	if r := push(8, 3); r.Success { // the follower's entry 8 is an uncommitted one of term 2
		t.Fatalf("over a conflicting tail: %+v", r)
	}
	if n := applied(f); n != 0 {
		t.Fatalf("%d entries applied by refused pushes", n)
	}
	if r := g.append(f.addr, 3, 5, 1, 5, span{6, 8, 3}); !r.Success {
		t.Fatalf("append: %+v", r)
	}
	if r := push(8, 3); !r.Success {
		t.Fatalf("push: %+v", r)
	}
	rafttest.Eventually(t, "8 applied", func() bool { return f.f.copy()[8] == data(8, 3) })
	n := applied(f)
	for range 3 { // duplicates
		if r := push(8, 3); !r.Success {
			t.Fatalf("repeated: %+v", r)
		}
	}
	if r := push(5, 1); r.Success || r.Term != 3 {
		t.Fatalf("notification from an earlier term: %+v", r)
	}
	if applied(f) != n || f.r.CommitIndex() != 8 {
		t.Fatalf("applied %d, commit %d", applied(f), f.r.CommitIndex())
	}
}

func TestStaleTailIsNotCommitted(t *testing.T) {
	conf := servers("F", "D", "L")
	f := startFollower(t, followerOptions{kind: "ours", dir: t.TempDir(), id: "F", term: 2, seed: entries(conf, span{2, 30, 1}, span{31, 31, 2})})
	if r := newFakeLeader(t, "L", conf).append(f.addr, 3, 10, 1, 40, span{11, 26, 1}); !r.Success || f.r.CommitIndex() != 26 {
		t.Errorf("response %+v, commit index %d; want 26", r, f.r.CommitIndex())
	}
}
