package storage

import (
	"errors"
	"fmt"
	"runtime"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

const spaceRetry = 200 * time.Millisecond

// IsNoSpace reports whether err means that a disk or a quota is full.
func IsNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// RetryWhileFull repeats a write until it no longer fails for lack of space, or the node stops.
func (s *Stores) RetryWhileFull(write func() error) error {
	err := write()
	for IsNoSpace(err) {
		s.wal.full.Store(true)
		select {
		case <-s.opts.Stopped:
			return err
		case <-time.After(spaceRetry):
		}
		err = write()
		if err == nil {
			s.wal.full.Store(false)
		}
	}
	return err
}

// Stable returns the StableStore for Raft, which would panic if it failed to save a term.
func (s *Stores) Stable() raft.StableStore { return termGuard{s.State, s} }

// termGuard is the StateStore, except that a failure to save the term never reaches Raft.
type termGuard struct {
	*StateStore
	stores *Stores
}

// GetUint64 hides the term that a bootstrap stored before it was interrupted. Raft would take it for
// the state of a member, and refuse to bootstrap again.
func (g termGuard) GetUint64(key []byte) (uint64, error) {
	if string(key) == keyTerm && !g.stores.wasMember() {
		return 0, errNoKey
	}
	return g.StateStore.GetUint64(key)
}

// SetUint64 waits for space on a full disk. After any other failure it ends Raft's main goroutine,
// which has not yet acted in the new term, and stops the node.
func (g termGuard) SetUint64(key []byte, v uint64) error {
	err := g.stores.RetryWhileFull(func() error { return g.StateStore.SetUint64(key, v) })
	if err != nil && string(key) == keyTerm {
		g.stores.opts.OnFatal(fmt.Errorf("the disk of the metadata log has failed: Raft's term cannot be saved: %w", err))
		runtime.Goexit()
	}
	return err
}
