package raftmeta

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	boltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/barnabas-mq/barnabas/internal/vfs"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	ballotFile = "vote"
	boltFile   = "raft.db" // held term and vote before; it has no checksums
)

// raft's keys.
const (
	keyTerm      = "CurrentTerm"
	keyVotedIn   = "LastVoteTerm"
	keyVotedFor  = "LastVoteCand"
	votedUnknown = "unknown" // stands for a vote that was forgotten: nobody gets another in that term
)

// errNoKey is told apart by raft by its text.
var errNoKey = errors.New("not found")

// ballotPaper is what a voter must not forget.
type ballotPaper struct {
	Term     uint64 `json:"term"`
	VotedIn  uint64 `json:"votedIn,omitempty"`
	VotedFor []byte `json:"votedFor,omitempty"` // as raft encodes it
	Lives    uint64 `json:"lives,omitempty"`    // how often a loss was accepted: see acceptLossFile and entryUndone
	Starts   uint64 `json:"starts"`             // of this node; a start counts before it takes part in anything
	Lost     string `json:"lost,omitempty"`     // why this node's memory has a hole; empty when it is whole
	Gone     bool   `json:"gone,omitempty"`     // entries that it had stored are lost with it
	Undone   bool   `json:"undone,omitempty"`   // the next start is to accept that the others have lost committed entries
	Back     bool   `json:"back,omitempty"`     // the whole directory is older than the node: see Node.RolledBack

	Recovered uint64 `json:"recovered,omitempty"` // after Recover, until it may lead: 1 + the last entry that it was recovered with
	GivenUp   bool   `json:"givenUp,omitempty"`   // the next start is to drop the log: see giveUp
	Overtaken string `json:"overtaken,omitempty"` // the node with a later recovery: see yield

	InStable bool   `json:"inStable,omitempty"` // stableFile is authoritative for term and vote; the file's copy may lag
	Revision uint64 `json:"revision,omitempty"` // that stableFile has reached at least
}

func (p ballotPaper) vote() voteRecord { return voteRecord{p.Revision, p.Term, p.VotedIn, p.VotedFor} }

func (p ballotPaper) withVote(r voteRecord) ballotPaper {
	p.Revision, p.Term, p.VotedIn, p.VotedFor = r.Revision, r.Term, r.VotedIn, r.VotedFor
	return p
}

// ballot is raft's StableStore, and holds the node's recovery state.
//
// From state.Release02Level on, term and vote are in raft-boltdb (stableFile). ballotFile holds the rest, and follows the store's
// revision in the background. That exposes a store that was rolled back, as bolt does silently when its newest meta page is corrupt.
// While the store is not open, ballotFile holds everything in the format of version 0.1.0.
type ballot struct {
	fs      vfs.FS
	dir     string
	made    bool                        // by this start: there was none
	current atomic.Pointer[ballotPaper] // readers never wait for a disk

	mu        sync.Mutex   // orders changes
	stable    *stableStore // nil until openStable
	postponed bool         // openStable has failed, and has said so

	fileMu sync.Mutex // taken after mu
	file   *twin
	filed  uint64 // the Revision in file
}

var _ raft.StableStore = (*ballot)(nil)

// openBallot reads term and vote in any released format. If they are corrupt or rolled back, Lost says so.
func openBallot(fs vfs.FS, dir string) (*ballot, error) {
	b, p := &ballot{fs: fs, dir: dir}, &ballotPaper{}
	name, old := filepath.Join(dir, ballotFile), filepath.Join(dir, boltFile)
	_, err := fs.Stat(name)
	b.made = errors.Is(err, vfs.ErrNotExist)
	if _, err := fs.Stat(old); err == nil && b.made {
		b.made = false
		if err := withoutPanic(func() error { return p.readFirstFormat(old) }); err != nil {
			p.Lost = fmt.Sprintf("the file of term and vote cannot be read: %v", err)
		}
	}
	var value []byte
	b.file, value, err = openTwin(fs, name, mustJSON(p))
	if err == nil {
		err = json.Unmarshal(value, p)
	}
	if errors.Is(err, errTwinDamaged) {
		p.Lost = "the file of term and vote is corrupt"
	} else if err != nil {
		return nil, err
	}
	b.filed = p.Revision
	if p.InStable {
		if err := p.readStable(filepath.Join(dir, stableFile)); err != nil {
			return nil, errors.Join(err, b.close())
		}
	}
	if err := fs.Remove(old); err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return nil, fmt.Errorf("raftmeta: remove the older build's term store: %w", err)
	}
	b.current.Store(p)
	return b, nil
}

// readStable takes term and vote from the stable store.
func (p *ballotPaper) readStable(name string) error {
	switch r, err := readStable(name); {
	case err != nil && !isDamage(err):
		return fmt.Errorf("raftmeta: read term and vote: %w", err)
	case err != nil:
		p.Lost = cmp.Or(p.Lost, fmt.Sprintf("term and vote cannot be read from %s: %v", stableFile, err))
	case r.Revision < p.Revision:
		p.Lost = cmp.Or(p.Lost, fmt.Sprintf("term and vote in %s were rolled back from revision %d to %d", stableFile, p.Revision, r.Revision))
	default:
		*p = p.withVote(r)
	}
	return nil
}

// readFirstFormat takes term and vote from boltFile.
func (p *ballotPaper) readFirstFormat(name string) (err error) {
	s, err := boltdb.NewBoltStore(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	for key, to := range map[string]*uint64{keyTerm: &p.Term, keyVotedIn: &p.VotedIn} {
		if *to, err = s.GetUint64([]byte(key)); err != nil && !errors.Is(err, boltdb.ErrKeyNotFound) {
			return err
		}
	}
	if p.VotedFor, err = s.Get([]byte(keyVotedFor)); err != nil && !errors.Is(err, boltdb.ErrKeyNotFound) {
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

// update changes the paper and makes it durable.
func (b *ballot) update(fn func(*ballotPaper)) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	was := b.paper()
	next := was
	fn(&next)
	if next.InStable = b.stable != nil; !next.InStable {
		return b.writeFile(next)
	}
	if saved := b.stable.saved; next.Term != saved.Term || next.VotedIn != saved.VotedIn || !bytes.Equal(next.VotedFor, saved.VotedFor) {
		next.Revision++
		if err := b.stable.save(next.vote()); err != nil {
			return err
		}
		was = was.withVote(next.vote())
		b.current.Store(&was)
	}
	if reflect.DeepEqual(next, was) {
		return nil
	}
	return b.writeFile(next)
}

// writeFile makes p durable in ballotFile, and then current. The caller holds mu.
func (b *ballot) writeFile(p ballotPaper) error {
	b.fileMu.Lock()
	defer b.fileMu.Unlock()
	if err := b.file.write(mustJSON(p), true); err != nil {
		return err
	}
	b.filed = p.Revision
	b.current.Store(&p)
	return nil
}

// openStable moves term and vote into raft-boltdb, unless they are there. The write of ballotFile commits the move. A failure, such as a
// full disk, leaves them in ballotFile; only the first one is returned.
func (b *ballot) openStable() (err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stable != nil {
		return nil
	}
	p := b.paper()
	p.InStable, p.Revision = true, p.Revision+1
	s, err := createStable(b.fs, filepath.Join(b.dir, stableFile), p.vote())
	if err == nil {
		if err = b.writeFile(p); err == nil {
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

// settle makes the paper durable in both copies of ballotFile. An election does not wait for that, and the next call retries a failure.
func (b *ballot) settle() {
	b.fileMu.Lock()
	defer b.fileMu.Unlock()
	if p := b.paper(); p.Revision != b.filed && b.file.write(mustJSON(p), true) == nil {
		b.filed = p.Revision
	}
	_ = b.file.settle()
}

// maintainBallot does the disk work for term and vote that no election has to wait for.
func (n *Node) maintainBallot() {
	b := n.stores.ballot
	if p := b.paper(); !p.InStable && (p.Revision > 0 || n.View().Level() >= state.Release02Level) {
		if err := b.openStable(); err != nil {
			n.cfg.Logger.Warn("failed to create the Raft stable store; term and vote stay in the vote file until a retry succeeds", "error", err)
		}
	}
	b.settle()
}

func (b *ballot) paper() ballotPaper { return *b.current.Load() }

// SetUint64 implements raft.StableStore. raft writes a vote in two parts, the candidate last; both become durable with that.
func (b *ballot) SetUint64(key []byte, v uint64) error {
	switch string(key) {
	case keyTerm:
		if b.paper().Term == v {
			return nil // raft writes it at each start too
		}
		return b.update(func(p *ballotPaper) { p.Term = v })
	case keyVotedIn:
		b.mu.Lock()
		defer b.mu.Unlock()
		if p := b.paper(); p.VotedIn != v {
			p.VotedIn, p.VotedFor = v, nil
			b.current.Store(&p)
		}
		return nil
	}
	return fmt.Errorf("raftmeta: raft stores %q, which this build does not know", key)
}

// termStore is the ballot as raft is given it. raft panics when it cannot save a term. Here its goroutine ends, before anything was said in that term, and
// the node ends in good order.
type termStore struct {
	*ballot
	failed func(error)
}

// SetUint64 implements raft.StableStore. At its start raft saves the term that is there, which cannot fail.
func (s termStore) SetUint64(key []byte, v uint64) error {
	err := s.ballot.SetUint64(key, v)
	if err != nil && string(key) == keyTerm {
		go s.failed(fmt.Errorf("the disk of the metadata log has failed: Raft's term cannot be saved: %w", err)) // which may wait for this goroutine
		runtime.Goexit()
	}
	return err
}

// GetUint64 implements raft.StableStore.
func (b *ballot) GetUint64(key []byte) (uint64, error) {
	p := b.paper()
	if v := map[string]uint64{keyTerm: p.Term, keyVotedIn: p.VotedIn}[string(key)]; v != 0 {
		return v, nil
	}
	return 0, errNoKey
}

// Set implements raft.StableStore.
func (b *ballot) Set(key, v []byte) error {
	if string(key) != keyVotedFor {
		return fmt.Errorf("raftmeta: raft stores %q, which this build does not know", key)
	}
	//plant:vote-forgotten return nil
	return b.update(func(p *ballotPaper) { p.VotedFor = v })
}

// Get implements raft.StableStore.
func (b *ballot) Get(key []byte) ([]byte, error) {
	if p := b.paper(); string(key) == keyVotedFor && p.VotedFor != nil {
		return p.VotedFor, nil
	}
	return nil, errNoKey
}

func (b *ballot) close() (err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stable != nil {
		b.settle()
		err = b.stable.db.Close()
	}
	return errors.Join(err, b.file.close())
}
