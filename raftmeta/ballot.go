package raftmeta

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"sync"

	"github.com/hashicorp/raft"
	boltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/barnabas-mq/barnabas/internal/vfs"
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
}

// ballot is the file of term and vote, raft's StableStore.
type ballot struct {
	mu   sync.Mutex
	file *twin
	made bool // by this start: there was none
	ballotPaper
}

var _ raft.StableStore = (*ballot)(nil)

// openBallot opens dir's ballot, with what an older build kept in bolt. If it is damaged or gone, Lost says so.
func openBallot(fs vfs.FS, dir string) (*ballot, error) {
	b := &ballot{}
	name, old := filepath.Join(dir, ballotFile), filepath.Join(dir, boltFile)
	_, err := fs.Stat(name)
	b.made = errors.Is(err, vfs.ErrNotExist)
	if _, err := fs.Stat(old); err == nil && b.made {
		b.made = false
		if err := b.takeOver(old); err != nil {
			b.Lost = fmt.Sprintf("the file of term and vote cannot be read: %v", err)
		}
	}
	var value []byte
	b.file, value, err = openTwin(fs, name, mustJSON(b.ballotPaper))
	if err == nil {
		err = json.Unmarshal(value, &b.ballotPaper)
	}
	if errors.Is(err, errTwinDamaged) {
		b.Lost = "the file of term and vote is damaged"
	} else if err != nil {
		return nil, err
	}
	if err := fs.Remove(old); err != nil && !errors.Is(err, vfs.ErrNotExist) {
		return nil, fmt.Errorf("raftmeta: remove the older build's term store: %w", err)
	}
	return b, nil
}

// takeOver reads the store of an older build. bolt panics on some damaged files.
func (b *ballot) takeOver(name string) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%v", r)
		}
	}()
	s, err := boltdb.NewBoltStore(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	for key, to := range map[string]*uint64{keyTerm: &b.Term, keyVotedIn: &b.VotedIn} {
		if *to, err = s.GetUint64([]byte(key)); err != nil && !errors.Is(err, boltdb.ErrKeyNotFound) {
			return err
		}
	}
	if b.VotedFor, err = s.Get([]byte(keyVotedFor)); err != nil && !errors.Is(err, boltdb.ErrKeyNotFound) {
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
	next := b.ballotPaper
	fn(&next)
	if err := b.file.write(mustJSON(next), true); err != nil {
		return err
	}
	b.ballotPaper = next
	return nil
}

// settle makes the paper durable in both copies. An election does not wait for that.
func (b *ballot) settle() {
	b.mu.Lock()
	defer b.mu.Unlock()
	_ = b.file.settle() // one copy has it, and the next call tries again
}

func (b *ballot) paper() ballotPaper {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.ballotPaper
}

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
		if b.VotedIn != v {
			b.VotedIn, b.VotedFor = v, nil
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
	return b.update(func(p *ballotPaper) { p.VotedFor = v })
}

// Get implements raft.StableStore.
func (b *ballot) Get(key []byte) ([]byte, error) {
	if p := b.paper(); string(key) == keyVotedFor && p.VotedFor != nil {
		return p.VotedFor, nil
	}
	return nil, errNoKey
}

func (b *ballot) close() error { return b.file.close() }
