package raftmeta

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/storage"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// If only one copy were durable, a power cut and one corrupt byte would restore the previous vote.
func TestVoteIsSyncedToBothCopies(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(cfg *Config) { cfg.FS = vfs.WithHeldWrites(vfs.OS(), nil) })
	n := c.leader()
	rafttest.Eventually(t, "both copies have the vote", func() bool {
		synced, err := os.ReadFile(filepath.Join(c.dirs[n.id], "vote"))
		rafttest.Must(t, err)
		record, err := json.Marshal(n.stores.State.Load())
		rafttest.Must(t, err)
		return bytes.Count(synced, record) == 2
	})
}

// corruptFile applies a random kind of corruption to a file.
func corruptFile(t testing.TB, rng *rand.Rand, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	rafttest.Must(t, err)
	used := len(bytes.TrimRight(b, "\x00"))
	at := rng.IntN(max(used, 1))
	if rng.IntN(10) > 0 { // usually pick a non-zero byte rather than preallocated space
		for range rng.IntN(max(used-bytes.Count(b[:used], []byte{0}), 1)) + 1 {
			at++
			for at %= max(used, 1); used > 0 && b[at] == 0; at = (at + 1) % used {
			}
		}
	}
	var what string
	switch k := rng.IntN(10); {
	case k < 7 && used > 0:
		bit := byte(1) << rng.IntN(8)
		b[at] ^= bit
		what = fmt.Sprintf("byte %d changed by %#x", at, bit)
	case k == 7:
		clear(b[at:min(at+512, len(b))])
		what = fmt.Sprintf("512 bytes zeroed at %d", at)
	case k == 8:
		b = b[:at]
		what = fmt.Sprintf("truncation to %d bytes", at)
	default:
		rafttest.Must(t, os.Remove(name))
		return "removal"
	}
	rafttest.Must(t, os.WriteFile(name, b, 0o600))
	return what
}

// damagedCluster is a test cluster that tracks acknowledged writes across disk corruption.
type damagedCluster struct {
	*testCluster
	rng   *rand.Rand
	acked []string
	trace []string // printed on failure
}

// revive restarts nodes that stopped after detecting corruption.
func (c *damagedCluster) revive() {
	for _, n := range c.up() {
		select {
		case <-n.Failed():
			c.note("%s stopped: %v", n.id, n.Err())
			c.stop(n.id)
			c.start(n.id, nil)
		default:
		}
	}
}

func (c *damagedCluster) note(format string, args ...any) {
	c.trace = append(c.trace, fmt.Sprintf(format, args...))
}

// write creates znodes, and records those that were acknowledged.
func (c *damagedCluster) write(count int) {
	c.t.Helper()
	for range count {
		path := fmt.Sprintf("/w%d", len(c.acked))
		c.until("an acknowledged write", func() bool {
			for _, n := range c.up() {
				term := n.leaderTerm()
				if term == 0 {
					continue
				}
				ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Second)
				r, err := n.Proposer.ProposeInTerm(ctx, id.Term(term), createZnode(path, false))
				cancel()
				if err == nil && (r.Code == statepb.Code_OK || r.Code == statepb.Code_NODE_EXISTS) {
					return true
				} else if err == nil {
					c.t.Fatalf("%s: %v", path, r)
				}
			}
			return false
		})
		c.acked = append(c.acked, path)
	}
}

func (c *damagedCluster) until(what string, f func() bool) {
	c.t.Helper()
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(5 * time.Millisecond) {
		c.revive()
		if f() {
			return
		}
		if time.Now().After(end) {
			for _, n := range c.up() {
				c.note("%s: %v, phase %d, state loss %q, leader %v", n.id, n.EarlyElection.raftStatus(), n.Recovery.permissions().Phase, n.Recovery.Hole(), n.Leader())
			}
			c.t.Fatalf("timed out waiting for: %s; %s", what, strings.Join(c.trace, "\n"))
		}
	}
}

// check verifies that all nodes converge and have every acknowledged write.
func (c *damagedCluster) check() {
	c.t.Helper()
	c.write(1)
	c.until("three intact nodes with equal states", func() bool {
		ns := c.up()
		return len(ns) == 3 && !slices.ContainsFunc(ns, func(n *testNode) bool { return !n.Recovery.active() || n.View().Index() != ns[0].View().Index() })
	})
	c.converge()
	for _, n := range c.up() {
		for _, path := range c.acked {
			if _, ok := n.View().Znode(path); !ok {
				c.t.Fatalf("%s was acknowledged, and is gone from %s;\n%s", path, n.id, strings.Join(c.trace, "\n"))
			}
		}
	}
}

// remembers reports whether n's record of a peer is ahead of a copy of that peer's directory.
func (n *testNode) remembers(of string, copied recovery.Progress) bool {
	r := n.stores.Peers.Progress(id.DirectoryID(of))
	return r.Starts > copied.Starts || r.Index > copied.Index
}

// Acknowledged writes survive any corruption of one disk, and the cluster resumes once all nodes
// run. One of the two intact nodes lacks the newest entries.
func TestCorruptionOfOneNodeLosesNothing(t *testing.T) {
	t.Parallel()
	rounds := 8
	if v := os.Getenv("BARNABAS_WOUNDS"); v != "" {
		var err error
		rounds, err = strconv.Atoi(v)
		rafttest.Must(t, err)
	}
	c := &damagedCluster{rng: rand.New(rand.NewPCG(testtool.Seed(t), 1))}
	c.testCluster = newCluster(t, 3, func(k *Config) {
		k.HeartbeatTimeout, k.SnapshotBytes, k.TrailingBytes, k.SegmentBytes = 200*time.Millisecond, 4<<10, 2<<10, 8<<10
		k.TickEvery = 50 * time.Millisecond
	})
	c.bootstrapState()
	for round := range rounds {
		c.trace = nil
		order := c.rng.Perm(3)
		victim, behind := c.ids[order[0]], c.ids[order[1]]
		c.note("round %d: %s is damaged, %s behind", round, victim, behind)
		c.write(1 + c.rng.IntN(10))
		back := ""
		if c.rng.IntN(2) == 0 {
			back = filepath.Join(t.TempDir(), "copy")
			copied := c.copyOf(victim, back)
			if c.rng.IntN(2) == 0 {
				c.stop(victim)
				c.start(victim, nil)
			}
			c.write(1)
			c.until("the peers record progress beyond the backup", func() bool {
				return !slices.ContainsFunc(c.up(), func(n *testNode) bool { return n.id != victim && !n.remembers(victim, copied) })
			})
			c.note("its directory is rolled back to at most %+v", copied)
		}
		if c.rng.IntN(3) > 0 {
			c.m.isolate(behind, c.ids)
		}
		c.write(1 + c.rng.IntN(5))
		for _, i := range c.rng.Perm(3) {
			if c.ids[i] == victim || c.rng.IntN(4) > 0 {
				c.stop(c.ids[i])
			}
		}
		c.m.heal()
		if back != "" {
			rafttest.Must(t, os.RemoveAll(c.dirs[victim]))
			rafttest.Must(t, os.Rename(back, c.dirs[victim]))
		} else {
			c.damage(victim)
		}
		start := []string{victim, behind, c.ids[order[2]]}
		if c.rng.IntN(2) == 0 {
			c.rng.Shuffle(3, func(i, j int) { start[i], start[j] = start[j], start[i] })
		}
		for _, x := range start {
			if c.node(x) == nil {
				c.start(x, nil)
				time.Sleep(time.Duration(c.rng.IntN(3)*c.rng.IntN(400)) * time.Millisecond) // allow time for an unsafe election
			}
		}
		c.check()
		t.Log(strings.Join(c.trace, "; "))
	}
}

// A leader that finds a corrupt entry stops and refetches it. A corrupt snapshot is replaced.
func TestCorruptionIsNotReplicated(t *testing.T) {
	t.Parallel()
	type place struct {
		files string
		at    func(b []byte) int
	}
	for what, p := range map[string]place{
		"a log entry":          {"wal/*.wal", func(b []byte) int { return bytes.Index(b, []byte("/w5")) + 1 }},
		"a snapshot's header":  {"snapshots/*.snap", func([]byte) int { return 3 }},
		"a snapshot's content": {"snapshots/*.snap", func(b []byte) int { return len(b) - 10 }},
	} {
		t.Run(what, func(t *testing.T) {
			c := &damagedCluster{rng: rand.New(rand.NewPCG(testtool.Seed(t), 1))}
			c.testCluster = newCluster(t, 3, func(k *Config) { k.TrailingBytes, k.TickEvery = 1, 50*time.Millisecond })
			c.bootstrapState()
			c.write(1)
			away := c.follower().id
			c.stop(away)
			c.write(storage.CachedEntries + 10) // so that the first entries must be read from disk
			leader := c.leader()
			term := leader.leaderTerm()
			snapshot := what != "a log entry"
			if snapshot {
				rafttest.Must(t, leader.snapshots.take())
			}
			files, err := filepath.Glob(filepath.Join(c.dirs[leader.id], p.files))
			rafttest.Must(t, err)
			f, err := os.OpenFile(files[len(files)-1], os.O_RDWR, 0)
			rafttest.Must(t, err)
			b, err := os.ReadFile(f.Name())
			rafttest.Must(t, err)
			at := p.at(b)
			_, err = f.WriteAt([]byte{b[at] ^ 1}, int64(at))
			rafttest.Must(t, errors.Join(err, f.Close()))
			c.start(away, nil)
			c.check()
			kept, err := filepath.Glob(f.Name() + ".damaged")
			rafttest.Must(t, err)
			unnoticed := snapshot && len(kept) == 0 || !snapshot && len(c.trace) == 0
			if unnoticed && term != 0 && leader.leaderTerm() == term { // otherwise another leader may have sent intact data
				t.Error("the corruption was not detected")
			}
		})
	}
}

// copyOf copies a running node's directory, and returns an upper bound of the copy's progress.
func (c *damagedCluster) copyOf(x, to string) recovery.Progress {
	c.t.Helper()
	rafttest.Eventually(c.t, "a copy of "+x, func() bool { // retried, since files may be deleted during the copy
		// The record of the log end must not be newer than the segments, or the copy is corrupt.
		end, err := os.ReadFile(filepath.Join(c.dirs[x], "wal", "end"))
		return errors.Join(err, os.RemoveAll(to), os.CopyFS(to, os.DirFS(c.dirs[x])), os.WriteFile(filepath.Join(to, "wal", "end"), end, 0o600)) == nil
	})
	copied := c.node(x).Recovery.report().Sender
	copied.Index = c.node(x).inst.Load().r.LastIndex()
	return copied
}

// corruptEntry changes a byte of the named command in a stopped node's log.
func (c *damagedCluster) corruptEntry(x, path string) {
	c.t.Helper()
	files, err := filepath.Glob(filepath.Join(c.dirs[x], "wal", "*.wal"))
	rafttest.Must(c.t, err)
	for _, f := range files {
		b, err := os.ReadFile(f)
		rafttest.Must(c.t, err)
		if at := bytes.Index(b, []byte(path)); at >= 0 {
			b[at+1] ^= 1
			rafttest.Must(c.t, os.WriteFile(f, b, 0o600))
			return
		}
	}
	c.t.Fatalf("%s is not in the log", path)
}

func smallDamagedCluster(t *testing.T, nodes int) *damagedCluster {
	c := &damagedCluster{rng: rand.New(rand.NewPCG(testtool.Seed(t), 1))}
	c.testCluster = newCluster(t, nodes, func(k *Config) { k.HeartbeatTimeout, k.TickEvery = 200*time.Millisecond, 50*time.Millisecond })
	c.bootstrapState()
	return c
}

// A voter whose log is lost, or rolled back to fewer voters, learns the voter set from its peers.
func TestVotersAreLearntFromOthers(t *testing.T) {
	t.Parallel()
	c := smallDamagedCluster(t, 3)
	c.write(3)
	x := c.ids[0]
	c.stop(x)
	files, err := filepath.Glob(filepath.Join(c.dirs[x], "wal", "*.wal"))
	rafttest.Must(t, err)
	for _, f := range files {
		rafttest.Must(t, os.Remove(f))
	}
	c.tune = func(k *Config) { k.Bootstrap = nil }
	c.m.isolate(x, c.ids) // keep it from catching up before the check below
	n := c.start(x, nil)
	if own := n.Recovery.local().Config; len(own.Voters) != 0 {
		t.Fatalf("the node has the configuration %v despite losing its log", own)
	}
	c.m.heal()
	c.check()
	if own := n.Recovery.local().Config; own.Index != 1 || len(own.Voters) != 3 {
		t.Errorf("configuration after catching up: %+v", own)
	}
}

// A rolled-back node participates until the only peer with a record of its progress returns, and
// then stops and recovers. That peer has committed entries that the others lack, but must converge
// with them.
func TestRollbackDetectedLate(t *testing.T) {
	t.Parallel()
	for _, runs := range []bool{false, true} {
		t.Run(fmt.Sprintf("witness keeps running: %v", runs), func(t *testing.T) {
			c := smallDamagedCluster(t, 3)
			c.write(2)
			c.converge()
			back, witness, unaware := c.ids[0], c.ids[1], c.ids[2]
			c.stop(unaware)
			older := filepath.Join(t.TempDir(), "copy")
			copied := c.copyOf(back, older)
			c.write(4)
			c.acked = c.acked[:2] // the two running nodes lack the later writes
			c.until("the witness records progress beyond the backup", func() bool { return c.node(witness).remembers(back, copied) })
			if runs {
				c.m.isolate(witness, c.ids)
			} else {
				c.stop(witness)
			}
			c.stop(back)
			rafttest.Must(t, os.RemoveAll(c.dirs[back]))
			rafttest.Must(t, os.Rename(older, c.dirs[back]))
			n := c.start(back, nil)
			c.start(unaware, nil)
			c.until("the two nodes make progress", func() bool { return n.leaderTerm() > 0 && n.View().Index() > 0 || c.node(unaware).leaderTerm() > 0 })
			if n.Recovery.RolledBack() {
				t.Fatal("the rollback was detected without the witness, so the test proves nothing")
			}
			if runs {
				c.m.heal()
			} else {
				c.start(witness, nil)
			}
			<-n.Failed()
			if !n.Recovery.RolledBack() || !strings.Contains(n.Err().Error(), "restart this node") {
				t.Errorf("the node stopped for the wrong reason: %v", n.Err())
			}
			c.check()
			rafttest.Must(t, c.node(back).Recovery.RollbackSettled())
		})
	}
}

// A voter that has lost entries waits for the missing third voter and names it. After an operator
// accepts the loss, it resumes and is not treated as rolled back.
func TestLossIsAcceptedByAnOperator(t *testing.T) {
	t.Parallel()
	c := smallDamagedCluster(t, 3)
	c.write(3)
	c.converge()
	corrupted, other, gone := c.ids[0], c.ids[1], c.ids[2]
	c.stop(other)
	c.write(1) // stored only on the nodes that will be corrupted and gone
	lost := c.acked[3]
	c.acked = c.acked[:3]
	progress := c.node(corrupted).Recovery.report().Sender
	c.until("the third voter records the victim's progress", func() bool {
		return c.node(gone).stores.Peers.Progress(id.DirectoryID(corrupted)).Index >= progress.Index
	})
	c.stop(gone)
	c.stop(corrupted)
	c.corruptEntry(corrupted, lost)
	c.start(other, nil)
	n := c.start(corrupted, nil)
	c.until("the node names the missing voter", func() bool { return strings.Contains(n.Recovery.Hole(), gone+" (test: cut)") })
	time.Sleep(time.Second) // allow time for an unsafe election
	if c.node(other).leaderTerm()+n.leaderTerm() != 0 {
		t.Fatal("the cluster resumed without an acknowledged write")
	}
	c.stop(corrupted)
	rafttest.Must(t, os.WriteFile(filepath.Join(c.dirs[corrupted], storage.AcceptLossFile), nil, 0o600))
	c.start(corrupted, nil)
	c.write(3)
	c.start(gone, nil)
	c.check()
	c.stop(corrupted)
	c.start(corrupted, nil)
	c.check()
	if len(c.trace) > 0 {
		t.Errorf("%q", c.trace)
	}
}

// A sole voter that has lost entries does not start, and nothing of its directory is changed, until an operator accepts that.
func TestSoleVoterDoesNotLoseSilently(t *testing.T) {
	t.Parallel()
	c := smallDamagedCluster(t, 1)
	c.write(5)
	x := c.ids[0]
	c.stop(x)
	c.corruptEntry(x, c.acked[3])
	for range 2 {
		n, err := New(Config{Dir: c.dirs[x], ID: id.DirectoryID(x), Stream: rafttest.NewTCPLayer(t), Peers: meshPeers{c.m, x}})
		rafttest.Must(t, err)
		if err := n.Start(); err == nil || !strings.Contains(err.Error(), storage.AcceptLossFile) {
			t.Fatalf("start: %v", err)
		}
		rafttest.Must(t, n.Stop())
	}
	rafttest.Must(t, os.WriteFile(filepath.Join(c.dirs[x], storage.AcceptLossFile), nil, 0o600))
	c.start(x, nil)
	c.acked = c.acked[:3]
	c.write(1)
	n := c.leader()
	for _, path := range c.acked {
		if _, ok := n.View().Znode(path); !ok {
			t.Errorf("%s precedes the corrupt entry, but was lost", path)
		}
	}
}

// damage corrupts a random file of a node's Raft directory.
func (c *damagedCluster) damage(x string) {
	var files []string
	rafttest.Must(c.t, filepath.WalkDir(c.dirs[x], func(p string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && d.Name() != ".lock" {
			files = append(files, p)
		}
		return err
	}))
	f := files[c.rng.IntN(len(files))]
	c.note("%s of %s", corruptFile(c.t, c.rng, f), f[len(c.dirs[x])+1:])
}

// Raft must be reopened with the term of the log, or it would begin a term for the second time.
func TestSoleVoterThatLostItsVoteContinuesInALaterTerm(t *testing.T) {
	withLeader(t, "a", func(c *virtualCluster) {
		before := c.node("a").leaderTerm()
		c.stop("a")
		rafttest.Must(c.t, c.hosts["a"].disk.Remove("/raft/vote"))
		n := c.start("a")
		time.Sleep(settleTime)
		if term := c.raft("a").CurrentTerm(); term != before || n.Recovery.Hole() != "" {
			c.t.Errorf("term %d, want %d; loss: %q", term, before, n.Recovery.Hole())
		}
		c.commit(createZnode("/after", false))
	})
}
