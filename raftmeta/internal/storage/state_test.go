package storage

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	boltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/rafttest"
)

func castVote(t *testing.T, b *StateStore, term uint64, candidate string) {
	t.Helper()
	rafttest.Must(t, b.SetUint64([]byte(keyTerm), term))
	rafttest.Must(t, b.SetUint64([]byte(keyVotedIn), term))
	rafttest.Must(t, b.Set([]byte(keyVotedFor), []byte(candidate)))
}

func storedVote(t *testing.T, dir string) Record {
	t.Helper()
	b, err := openStateStore(vfs.OS(), dir)
	rafttest.Must(t, err)
	rafttest.Must(t, b.close())
	return b.Load()
}

func isVote(p Record, term uint64, candidate string) bool {
	return p.Lost == "" && p.Term == term && p.VotedIn == term && string(p.VotedFor) == candidate
}

// afterKill copies dir in the state that killing the process would leave.
func afterKill(t *testing.T, dir string) string {
	t.Helper()
	to := t.TempDir()
	rafttest.Must(t, os.CopyFS(to, os.DirFS(dir)))
	return to
}

func TestVoteMigratesToBolt(t *testing.T) {
	dir := t.TempDir()
	b, err := openStateStore(vfs.OS(), dir)
	rafttest.Must(t, err)
	defer func() { rafttest.Must(t, b.close()) }()
	castVote(t, b, 6, "A")
	if _, value, _ := b.file.read(0); string(value) != `{"term":6,"votedIn":6,"votedFor":"QQ==","starts":0}` {
		t.Errorf("before the migration the file is not that of version 0.1.0: %s", value)
	}
	rafttest.Must(t, b.openStable())
	castVote(t, b, 7, "B")
	var filed Record
	_, value, _ := b.file.read(0)
	rafttest.Must(t, json.Unmarshal(value, &filed))
	if filed.Term != 6 {
		t.Errorf("the election waited for the vote file: %+v", filed)
	}
	if p := storedVote(t, afterKill(t, dir)); !isVote(p, 7, "B") {
		t.Errorf("after a kill: %+v", p)
	}
}

// The power fails before each disk operation in turn. Only the vote in progress may be missing.
func TestVoteInBoltSurvivesPowerCuts(t *testing.T) {
	scratch := t.TempDir()
	t.Setenv("TMPDIR", scratch)
	mem, rng := vfs.NewMem(nil), rand.New(rand.NewPCG(1, 0))
	var durable uint64
	cutPower := func(op vfs.Op) error {
		for i := 0; durable > 0 && i < 10; i++ {
			b, err := openStateStore(mem.CrashClone(rng, vfs.Crash{Keep: float64(i) / 10, Torn: true}), "/")
			rafttest.Must(t, err)
			rafttest.Must(t, b.close())
			if p := b.Load(); !isVote(p, durable, "A") && !isVote(p, durable+1, "A") {
				t.Fatalf("before %v of %s, after the vote in term %d: %+v", op.Kind, op.Name, durable, p)
			}
		}
		return nil
	}
	b, err := openStateStore(vfs.WithFaults(mem, cutPower), "/")
	rafttest.Must(t, err)
	defer func() { rafttest.Must(t, b.close()) }()
	for term := uint64(1); term <= 4; term++ {
		rafttest.Must(t, b.Update(func(p *Record) { p.HardState = HardState{term, term, []byte("A")} }))
		durable = term
		rafttest.Must(t, b.openStable())
	}
	if r, err := readStable(mem.CrashClone(rng, vfs.Crash{}), "/"+stableFile); err != nil || r.Term != durable {
		t.Errorf("%s holds %+v, %v", stableFile, r, err)
	}
	if left, err := os.ReadDir(scratch); err != nil || len(left) > 0 {
		t.Errorf("scratch files: %v, %v", left, err)
	}
}

func TestVoteSurvivesFailedMigration(t *testing.T) {
	for step := 1; ; step++ {
		dir, left := t.TempDir(), 0
		b, err := openStateStore(vfs.WithFaults(vfs.OS(), func(vfs.Op) error {
			left--
			if left == 0 {
				return syscall.ENOSPC
			}
			return nil
		}), dir)
		rafttest.Must(t, err)
		castVote(t, b, 6, "A")
		left = step
		failed := b.openStable()
		left = 0
		if p := storedVote(t, afterKill(t, dir)); !isVote(p, 6, "A") {
			t.Errorf("killed at step %d: %+v", step, p)
		}
		castVote(t, b, 7, "B")
		if p := storedVote(t, afterKill(t, dir)); !isVote(p, 7, "B") {
			t.Errorf("a vote after a failure at step %d: %+v", step, p)
		}
		rafttest.Must(t, b.openStable())
		rafttest.Must(t, b.close())
		if p := storedVote(t, dir); !isVote(p, 7, "B") || !p.InStable {
			t.Errorf("the retry after step %d: %+v", step, p)
		}
		if failed == nil {
			return
		}
	}
}

func TestCorruptOrRolledBackStableStoreIsDetected(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	name := filepath.Join(dir, stableFile)
	b, err := openStateStore(vfs.OS(), dir)
	rafttest.Must(t, err)
	rafttest.Must(t, b.openStable())
	castVote(t, b, 6, "A")
	older, err := os.ReadFile(name)
	rafttest.Must(t, err)
	castVote(t, b, 7, "B")
	rafttest.Must(t, b.close())
	intact, err := os.ReadFile(name)
	rafttest.Must(t, err)

	detected := ""
	try := func(content []byte) {
		t.Helper()
		rafttest.Must(t, os.WriteFile(name, content, 0o600))
		p := storedVote(t, dir)
		detected += p.Lost
		if p.Lost == "" && !isVote(p, 7, "B") {
			t.Fatalf("undetected: %+v", p)
		}
	}
	for at, c := range intact {
		if c != 0 {
			changed := bytes.Clone(intact)
			changed[at] ^= 1 << (at % 8)
			try(changed)
		}
	}
	if !strings.Contains(detected, "checksum mismatch") || !strings.Contains(detected, "rolled back") {
		t.Error("the flipped bits should have hit both the value and the newest meta page")
	}
	for size := 0; size < len(intact); size += 2048 {
		try(intact[:size])
	}
	try(older)
	rafttest.Must(t, os.Remove(name))
	if p := storedVote(t, dir); p.Lost == "" {
		t.Errorf("a deleted store is not detected: %+v", p)
	}
}

// A vote for another candidate changes neither the term nor the term of the vote.
func TestAbstentionReplacesTheVoteInBolt(t *testing.T) {
	dir := t.TempDir()
	b, err := openStateStore(vfs.OS(), dir)
	rafttest.Must(t, err)
	rafttest.Must(t, b.openStable())
	castVote(t, b, 6, "A")
	rafttest.Must(t, b.Update(func(p *Record) { p.Abstain(5) }))
	rafttest.Must(t, b.close())
	if p := storedVote(t, dir); !isVote(p, 6, "unknown") {
		t.Errorf("%+v", p)
	}
}

// The revision in the vote file is what exposes a rollback of the stable store.
func TestFailedRevisionUpdateIsRetried(t *testing.T) {
	fs, broken := failingSyncs(vfs.OS(), stateFile)
	b, err := openStateStore(fs, t.TempDir())
	rafttest.Must(t, err)
	defer b.close()
	rafttest.Must(t, b.Maintain(true))
	castVote(t, b, 6, "A")
	for _, fails := range []bool{true, false} {
		broken.Store(fails)
		rafttest.Must(t, b.Maintain(true))
	}
	var filed Record
	_, value, _ := b.file.read(0)
	rafttest.Must(t, json.Unmarshal(value, &filed))
	if want := b.Load().Revision; filed.Revision != want {
		t.Errorf("the vote file has revision %d, want %d", filed.Revision, want)
	}
}

func TestFailedMigrationIsReportedOnce(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	d.failing(vfs.OpRename, ".tmp", func() error {
		first := s.State.Maintain(true)
		rafttest.Must(t, s.State.Maintain(true))
		return first
	})
}

func TestValueShorterThanItsChecksumIsCorrupt(t *testing.T) {
	name := filepath.Join(t.TempDir(), stableFile)
	s, err := createStable(vfs.OS(), name, voteRecord{})
	rafttest.Must(t, err)
	rafttest.Must(t, errors.Join(s.db.Set(keyVote, []byte{1}), s.db.Close()))
	_, err = readStable(vfs.OS(), name)
	if err == nil || err.Error() != "checksum mismatch" {
		t.Errorf("the read returned %v", err)
	}
}

func TestUnknownKeysAreRejected(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	castVote(t, s.State, 6, "A")
	key := []byte("LastVoteReason")
	value, err := s.Stable().Get(key)
	if !errors.Is(err, errNoKey) {
		t.Errorf("Get returned %q, %v", value, err)
	}
	var errs [2]error
	var call sync.WaitGroup
	call.Go(func() { // a fatal error would end this goroutine
		errs[0] = s.Stable().Set(key, []byte("B"))
		errs[1] = s.Stable().SetUint64(key, 7)
	})
	call.Wait()
	if errs[0] == nil || errs[1] == nil || d.fatal != nil || !isVote(s.State.Load(), 6, "A") {
		t.Errorf("errors %v, fatal error %v, record %+v", errs, d.fatal, s.State.Load())
	}
}

func TestVoteIsDurableOnReturn(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	castVote(t, s.State, 6, "A")
	rafttest.Must(t, s.State.SetUint64([]byte(keyTerm), 5))
	d.failing(vfs.OpWriteAt, stateFile, func() error { return s.State.SetUint64([]byte(keyTerm), 7) })
	for _, p := range []Record{s.State.Load(), d.powerCut().State.Load()} {
		if !isVote(p, 6, "A") {
			t.Errorf("%+v", p)
		}
	}
}

func TestLegacyStoreWithoutAVoteIsNoLoss(t *testing.T) {
	dir := t.TempDir()
	legacy, err := boltdb.NewBoltStore(filepath.Join(dir, legacyBoltFile))
	rafttest.Must(t, err)
	rafttest.Must(t, errors.Join(legacy.SetUint64([]byte(keyTerm), 7), legacy.Close()))
	if p := storedVote(t, dir); p.Lost != "" || p.Term != 7 {
		t.Errorf("%+v", p)
	}
}

func TestCorruptLegacyStoreIsALossOnlyBeforeItsMigration(t *testing.T) {
	for _, migrated := range []bool{false, true} {
		dir := t.TempDir()
		if migrated {
			seedState(t, dir)
		}
		rafttest.Must(t, os.WriteFile(filepath.Join(dir, legacyBoltFile), []byte("corrupt"), 0o600))
		if p := storedVote(t, dir); (p.Lost == "") != migrated {
			t.Errorf("migrated %t: %+v", migrated, p)
		}
	}
}

func TestRecordedVotersFollowTheLog(t *testing.T) {
	s := newDisk(t).open()
	for _, step := range []struct {
		name             string
		lost             bool
		index            uint64
		voters           []string
		wantIndex        uint64
		wantPreviousSize int
	}{
		{"first", false, 1, []string{"a"}, 1, 0},
		{"second", false, 7, []string{"a", "b"}, 7, 1},
		{"the same voters", false, 8, []string{"a", "b"}, 7, 1},
		{"after a truncation", false, 6, []string{"a", "b", "c"}, 6, 2},
		{"refetched, earlier", true, 5, []string{"a"}, 6, 2},
		{"refetched, at the same index", true, 6, []string{"a"}, 6, 3},
	} {
		if step.lost {
			rafttest.Must(t, s.State.recordLoss("test", true))
		}
		rafttest.Must(t, s.State.recordVoters(Configuration{servers(step.voters...), step.index}.IDs()))
		if r := s.State.Load(); r.VotersIndex != step.wantIndex || len(r.PreviousVoters) != step.wantPreviousSize {
			t.Errorf("%s: %+v", step.name, r)
		}
	}
}

func TestLaterLossDoesNotHideAnEarlierOne(t *testing.T) {
	s := newDisk(t).open()
	rafttest.Must(t, errors.Join(s.State.recordLoss("entries", true), s.State.recordLoss("vote", false)))
	if r := s.State.Load(); r.Lost != "entries" || !r.EntriesLost {
		t.Errorf("%+v", r)
	}
}

// A second bootstrap would found another cluster.
func TestNodeThatHasLostItsStateIsNotBootstrapped(t *testing.T) {
	s := newDisk(t).open()
	rafttest.Must(t, errors.Join(s.State.recordLoss("test", true), s.Bootstrap(servers("a"))))
	if end := s.Log.End(); end.Index != 0 {
		t.Errorf("the log ends at %v", end)
	}
}

func TestRepeatedVoteInBoltHasTheNewTerm(t *testing.T) {
	dir := t.TempDir()
	b, err := openStateStore(vfs.OS(), dir)
	rafttest.Must(t, err)
	rafttest.Must(t, b.openStable())
	castVote(t, b, 6, "A")
	castVote(t, b, 7, "A")
	rafttest.Must(t, b.close())
	if p := storedVote(t, dir); !isVote(p, 7, "A") {
		t.Errorf("%+v", p)
	}
}

// The feature level is unknown until the log is replayed.
func TestStableStoreIsUsedAgainAfterARestart(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, s.State.Maintain(true))
	s = d.restart(s)
	castVote(t, s.State, 6, "A")
	rafttest.Must(t, s.State.Maintain(false))
	if r := s.State.Load(); !r.InStable || !isVote(r, 6, "A") {
		t.Errorf("%+v", r)
	}
}

func TestMissingOrCorruptVoteFileIsALoss(t *testing.T) {
	const name = "/raft/" + stateFile
	removeWith := func(dir string) func(*vfs.Mem) error {
		return func(mem *vfs.Mem) error { return errors.Join(mem.Remove(name), vfs.RemoveAll(mem, dir)) }
	}
	for what, change := range map[string]func(*vfs.Mem) error{
		"corrupt":                  func(mem *vfs.Mem) error { return vfs.WriteFileAtomic(mem, name, nil) },
		"missing, with a log":      removeWith("/raft/snapshots"),
		"missing, with a snapshot": removeWith("/raft/wal"),
	} {
		d := newDisk(t)
		s := d.open()
		rafttest.Must(t, errors.Join(d.receive(s, 10, 1), s.Close(), change(d.mem)))
		for start := range 2 {
			b, err := openStateStore(d.mem, "/raft")
			rafttest.Must(t, err)
			if b.Load().Lost == "" {
				t.Errorf("%s: start %d finds no loss", what, start)
			}
			rafttest.Must(t, b.close())
		}
	}
}

func TestStableStoreThatLacksOneWriteIsALoss(t *testing.T) {
	const name = "/raft/" + stableFile
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, s.State.Maintain(true))
	older, err := vfs.ReadFile(d.mem, name)
	rafttest.Must(t, errors.Join(err, s.State.SetUint64([]byte(keyTerm), 7), s.Close()))
	rafttest.Must(t, vfs.WriteFileAtomic(d.mem, name, older))
	if r := d.open().State.Load(); !strings.Contains(r.Lost, "rolled back") {
		t.Errorf("%+v", r)
	}
}

func TestUpdateOfVoteAndRecoveryStateIsDurableInBolt(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	rafttest.Must(t, s.State.Maintain(true))
	rafttest.Must(t, s.State.Update(func(r *Record) {
		r.Abstain(7)
		r.Starts = 3
	}))
	if r := d.powerCut().State.Load(); !isVote(r, 7, "unknown") || r.Starts != 3 {
		t.Errorf("%+v", r)
	}
}

// Raft writes the term of a vote first, and reads both parts to decide whether it has voted.
func TestCandidateBelongsToTheTermOfItsVote(t *testing.T) {
	s := newDisk(t).open()
	castVote(t, s.State, 6, "A")
	for _, c := range []struct {
		term    uint64
		want    string
		wantErr error
	}{{6, "A", nil}, {7, "", errNoKey}} {
		rafttest.Must(t, s.State.SetUint64([]byte(keyVotedIn), c.term))
		term, err := s.State.GetUint64([]byte(keyVotedIn))
		rafttest.Must(t, err)
		candidate, err := s.State.Get([]byte(keyVotedFor))
		if term != c.term || string(candidate) != c.want || !errors.Is(err, c.wantErr) {
			t.Errorf("%+v: the vote is for %q in term %d, %v", c, candidate, term, err)
		}
	}
}

func TestBootstrapStoresItsTermFirstAndHappensOnce(t *testing.T) {
	d := newDisk(t)
	s := d.open()
	failed := false
	d.fail = func(op vfs.Op) error {
		if failed || op.Kind != vfs.OpSync {
			return nil
		}
		failed = true
		return syscall.EIO
	}
	err := s.Bootstrap(servers("a"))
	if !errors.Is(err, syscall.EIO) {
		t.Errorf("Bootstrap returned %v, want the disk's error", err)
	}
	rafttest.Must(t, errors.Join(s.Bootstrap(servers("a")), s.Bootstrap(servers("a", "b"))))
	s = d.powerCut()
	if term, c := s.State.Load().Term, s.Log.Configuration(); term != 1 || len(c.Servers) != 1 {
		t.Errorf("term %d, configuration %+v", term, c)
	}
}

// Otherwise a vote that bolt failed to write would count as durable.
func TestPanicOfBoltIsAnError(t *testing.T) {
	err := withoutPanic(func() error { panic("invalid page") })
	if err == nil || !isCorruption(err) {
		t.Errorf("got %v, want an error that counts as corruption", err)
	}
}
