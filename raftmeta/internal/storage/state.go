package storage

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	boltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/internal/recovery"
)

const (
	stateFile      = "vote"
	legacyBoltFile = "raft.db" // term and vote in the first format, without checksums
)

// Keys that Raft uses in its StableStore.
const (
	keyTerm     = "CurrentTerm"
	keyVotedIn  = "LastVoteTerm"
	keyVotedFor = "LastVoteCand"
)

// errNoKey must have this text, which Raft compares.
var errNoKey = errors.New("not found")

// HardState is the term and vote of the Raft paper.
type HardState struct {
	Term     uint64 `json:"term"`
	VotedIn  uint64 `json:"votedIn,omitempty"`
	VotedFor []byte `json:"votedFor,omitempty"` // as Raft encodes the candidate
}

// Abstain advances to at least term, and records a vote in it that matches no candidate. The node
// may have cast a vote in that term and forgotten it.
func (h *HardState) Abstain(term uint64) {
	h.Term = max(h.Term, term)
	h.VotedIn = h.Term
	h.VotedFor = []byte("unknown")
}

// RecoveryState is stored with HardState, so that one write can change both.
type RecoveryState = recovery.State

// Record is the content of a StateStore.
type Record struct {
	HardState
	RecoveryState

	InStable bool   `json:"inStable,omitempty"` // stableFile is authoritative for term and vote; the file's copy may lag
	Revision uint64 `json:"revision,omitempty"` // lower bound for the revision in stableFile
}

func (p Record) vote() voteRecord { return voteRecord{p.Revision, p.Term, p.VotedIn, p.VotedFor} }

func (p Record) withVote(r voteRecord) Record {
	p.Revision = r.Revision
	p.HardState = HardState{r.Term, r.VotedIn, r.VotedFor}
	return p
}

// hasVote reports whether term and vote equal those of r, whatever the revision.
func (p Record) hasVote(r voteRecord) bool {
	return p.Term == r.Term && p.VotedIn == r.VotedIn && bytes.Equal(p.VotedFor, r.VotedFor)
}

// StateStore is Raft's StableStore, and holds the node's recovery state.
//
// From state.BoltStableStoreLevel on, term and vote are in raft-boltdb (stableFile). stateFile holds the
// rest, and follows the store's revision in the background. That exposes a store that was rolled
// back, as bolt does silently when its newest meta page is corrupt. While the store is not open,
// stateFile holds everything in the format of version 0.1.0.
//
// Record.InStable, in stateFile, says which of the two files has the valid term and vote. A change is
// durable before Load returns it, except for the first half of a vote (see SetUint64).
type StateStore struct {
	fs      vfs.FS
	dir     string
	current atomic.Pointer[Record] // readers never wait for a disk

	mu        sync.Mutex   // orders changes
	stable    *stableStore // nil until openStable, and after a failed write
	postponed bool         // a failure of openStable was already returned

	fileMu       sync.Mutex // taken after mu
	file         *DualCopyFile
	fileRevision uint64 // the Revision in file
}

var _ raft.StableStore = (*StateStore)(nil)

// openStateStore reads term and vote in any released format. If they are corrupt or rolled back,
// Lost says so.
func openStateStore(fs vfs.FS, dir string) (*StateStore, error) {
	b := &StateStore{fs: fs, dir: dir}
	name := filepath.Join(dir, stateFile)
	legacy := filepath.Join(dir, legacyBoltFile)
	_, err := fs.Stat(name)
	missing := errors.Is(err, vfs.ErrNotExist)
	_, err = fs.Stat(legacy)
	hasLegacy := err == nil

	p := &Record{} // the initial content of a missing stateFile
	switch {
	case !missing:
	case hasLegacy:
		err := withoutPanic(func() error { return p.readFirstFormat(legacy) })
		if err != nil {
			p.Lost = fmt.Sprintf("the file of term and vote cannot be read: %v", err)
		}
	case Exists(fs, dir):
		p.Lost = "the file of term and vote is missing" // it is created before the log
	}
	var value []byte
	b.file, value, err = openDualCopy(fs, name, mustJSON(p))
	if err == nil {
		err = json.Unmarshal(value, p)
	}
	if errors.Is(err, errBothCopiesCorrupt) {
		p.Lost = "the file of term and vote is corrupt"
	} else if err != nil {
		return nil, err
	}
	b.fileRevision = p.Revision
	if p.InStable {
		err = p.readStable(fs, filepath.Join(dir, stableFile))
		if err != nil {
			return nil, errors.Join(err, b.close())
		}
	}
	err = fs.Remove(legacy) // its content is durable in stateFile by now
	if err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return nil, fmt.Errorf("raftmeta: remove the older build's term store: %w", err)
	}
	b.current.Store(p)
	return b, nil
}

// readStable takes term and vote from the stable store.
func (p *Record) readStable(fs vfs.FS, name string) error {
	switch r, err := readStable(fs, name); {
	case err != nil && !isCorruption(err):
		return fmt.Errorf("raftmeta: read term and vote: %w", err)
	case err != nil:
		p.Lost = cmp.Or(p.Lost, fmt.Sprintf("term and vote cannot be read from %s: %v", stableFile, err))
	case r.Revision < p.Revision:
		p.Lost = cmp.Or(p.Lost, fmt.Sprintf("term and vote in %s were rolled back from revision %d to %d",
			stableFile, p.Revision, r.Revision))
	default:
		*p = p.withVote(r)
	}
	return nil
}

// readFirstFormat takes term and vote from legacyBoltFile.
func (p *Record) readFirstFormat(name string) (err error) {
	s, err := boltdb.NewBoltStore(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	for key, to := range map[string]*uint64{keyTerm: &p.Term, keyVotedIn: &p.VotedIn} {
		*to, err = s.GetUint64([]byte(key))
		if err != nil && !errors.Is(err, boltdb.ErrKeyNotFound) {
			return err
		}
	}
	p.VotedFor, err = s.Get([]byte(keyVotedFor))
	if err != nil && !errors.Is(err, boltdb.ErrKeyNotFound) {
		return err
	}
	return nil
}

func mustJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // our own plain structs
	}
	return b
}

// Update applies fn to the record and makes the result durable.
func (b *StateStore) Update(fn func(*Record)) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	was := b.Load()
	next := was
	fn(&next)
	next.InStable = b.stable != nil
	if !next.InStable {
		return b.writeFile(next)
	}
	// stableFile is written first. A higher revision in stateFile would look like its rollback.
	if !next.hasVote(b.stable.saved) {
		next.Revision++
		err := b.stable.save(next.vote())
		if err != nil {
			// bolt now reads a transaction from the page cache that may not be on disk, and would reuse
			// the pages of the one that is. The next Update goes to stateFile, and Maintain then
			// creates a new store.
			err = errors.Join(err, b.stable.db.Close())
			b.stable = nil
			return err
		}
		was = was.withVote(next.vote())
		b.current.Store(&was)
	}
	if reflect.DeepEqual(next, was) {
		return nil // an election does not wait for stateFile; flush updates its revision later
	}
	return b.writeFile(next)
}

// writeFile makes p durable in stateFile, and then current. The caller holds mu.
func (b *StateStore) writeFile(p Record) error {
	b.fileMu.Lock()
	defer b.fileMu.Unlock()
	err := b.file.write(mustJSON(p), true)
	if err != nil {
		return err
	}
	b.fileRevision = p.Revision
	b.current.Store(&p)
	return nil
}

// openStable moves term and vote into raft-boltdb, unless they are there. The write of stateFile
// commits the move. A failure, such as a full disk, leaves them in stateFile; only the first one is
// returned.
func (b *StateStore) openStable() (err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stable != nil {
		return nil
	}
	p := b.Load()
	p.InStable = true
	p.Revision++
	s, err := createStable(b.fs, filepath.Join(b.dir, stableFile), p.vote())
	if err == nil {
		err = b.writeFile(p)
		if err == nil {
			b.stable = s
			return nil
		}
		err = errors.Join(err, s.db.Close())
	}
	if b.postponed {
		return nil
	}
	b.postponed = true
	return err
}

// flush makes the record durable in both copies of stateFile. The next call retries a failure.
func (b *StateStore) flush() {
	b.fileMu.Lock()
	defer b.fileMu.Unlock()
	if p := b.Load(); p.Revision != b.fileRevision {
		err := b.file.write(mustJSON(p), true)
		if err == nil {
			b.fileRevision = p.Revision
		}
	}
	_ = b.file.flush()
}

// Load returns the current record without waiting for the disk.
func (b *StateStore) Load() Record { return *b.current.Load() }

// SetUint64 implements raft.StableStore. raft writes a vote in two parts, the candidate last; both
// become durable with that.
func (b *StateStore) SetUint64(key []byte, v uint64) error {
	switch string(key) {
	case keyTerm:
		if b.Load().Term >= v {
			return nil // Raft rewrites the term at each start
		}
		return b.Update(func(p *Record) { p.Term = max(p.Term, v) })
	case keyVotedIn:
		b.mu.Lock()
		defer b.mu.Unlock()
		if p := b.Load(); p.VotedIn != v {
			p.VotedIn = v
			p.VotedFor = nil
			b.current.Store(&p)
		}
		return nil
	}
	return fmt.Errorf("raftmeta: raft stores %q, which this build does not know", key)
}

// GetUint64 implements raft.StableStore.
func (b *StateStore) GetUint64(key []byte) (uint64, error) {
	p := b.Load()
	if v := map[string]uint64{keyTerm: p.Term, keyVotedIn: p.VotedIn}[string(key)]; v != 0 {
		return v, nil
	}
	return 0, errNoKey
}

// Set implements raft.StableStore.
func (b *StateStore) Set(key, v []byte) error {
	if string(key) != keyVotedFor {
		return fmt.Errorf("raftmeta: raft stores %q, which this build does not know", key)
	}
	//plant:vote-forgotten return nil
	return b.Update(func(p *Record) { p.VotedFor = v })
}

// Get implements raft.StableStore.
func (b *StateStore) Get(key []byte) ([]byte, error) {
	if p := b.Load(); string(key) == keyVotedFor && p.VotedFor != nil {
		return p.VotedFor, nil
	}
	return nil, errNoKey
}

func (b *StateStore) close() (err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stable != nil {
		b.flush()
		err = b.stable.db.Close()
	}
	return errors.Join(err, b.file.close())
}

// Maintain does the disk work that elections need not wait for. useBolt states that the cluster's
// feature level permits stableFile.
func (b *StateStore) Maintain(useBolt bool) (err error) {
	p := b.Load()
	usedBoltBefore := p.Revision > 0 // the feature level is unknown until the log is replayed
	if !p.InStable && (usedBoltBefore || useBolt) {
		err = b.openStable()
	}
	b.flush()
	return err
}

// recordLoss marks the node's state as incomplete. The first reason is kept.
func (b *StateStore) recordLoss(reason string, entries bool) error {
	return b.Update(func(p *Record) {
		p.Lost = cmp.Or(p.Lost, reason)
		p.EntriesLost = p.EntriesLost || entries
	})
}

// recordVoters makes the voters of a configuration durable in Record.Voters.
func (b *StateStore) recordVoters(c recovery.Config) error {
	switch p := b.Load(); {
	case slices.Equal(p.Voters, c.Voters):
		return nil // PreviousVoters must remain the set before the last change
	case p.Lost != "" && c.Index < p.VotersIndex:
		return nil // a node that refetches lost entries passes through outdated voter sets
	}
	return b.Update(func(p *Record) {
		p.PreviousVoters = p.Voters
		p.Voters = c.Voters
		p.VotersIndex = c.Index
	})
}
