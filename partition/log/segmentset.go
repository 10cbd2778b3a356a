package log

import (
	"fmt"
	"sync"
	"sync/atomic"
)

// segmentSet publishes the segments of a log, as one version after another. It has the two locks by which all jobs
// of the log share them. The lock order is the writer lock, durability.mu, replacing.
//
// Invariant: a change that removes or replaces records raises the generation of the version. Truncation and retention
// do not wait for readers, so a reader compares the generation after its read, and discards the result if it differs.
type segmentSet struct {
	files      logFiles
	durability *durability
	rolls      *unfinishedRolls
	linked     linkedSegments

	// current is replaced only by the holder of the writer lock.
	current atomic.Pointer[version]
	// replacing is read-locked by readers, and write-locked to rename or replace segment files.
	replacing sync.RWMutex

	// writer is the writer lock, which serializes all changes of the log, and the fields that only its holder uses.
	writer struct {
		sync.Mutex
		cfg        Config
		bytesSince int64 // bytes appended since the last index entry
		small      int   // small sealed segments counted in cfg.Small
		settled    bool  // Close has nothing to write
	}
}

// config returns the log's configuration to a caller that does not hold the writer lock.
func (ss *segmentSet) config() Config {
	ss.writer.Lock()
	defer ss.writer.Unlock()
	return ss.writer.cfg
}

// writable is appendable for changes other than appends. It first waits until the files of all background rolls
// are durable, or syncs them itself, so that none of those later replaces a file that the caller writes.
func (ss *segmentSet) writable() (*version, error) {
	_ = ss.rolls.finish() // appendable reports a failure
	return ss.appendable()
}

// appendable returns the current version unless the log is closed or failed. The writer lock is held.
func (ss *segmentSet) appendable() (*version, error) {
	v := ss.current.Load()
	if v.closed {
		return nil, fmt.Errorf("%s: %w", ss.files.dir, ErrClosed)
	}
	if err := ss.durability.failure(); err != nil {
		return nil, err
	}
	return v, nil
}

// publish lets readers see v; the writer lock is held.
func (ss *segmentSet) publish(v *version) {
	ss.writer.settled = false
	old := ss.current.Swap(v)
	if old.gen != v.gen || len(old.sealed) != len(v.sealed) {
		ss.countSmall(v.sealed)
	}
}

// versionAfterRenames waits for any file replacement to be published and returns the version. It is for
// callers that found a file missing while not holding ss.replacing.
func (ss *segmentSet) versionAfterRenames() *version {
	ss.replacing.RLock()
	defer ss.replacing.RUnlock()
	return ss.current.Load()
}

// consistently repeats read until no segment was removed or replaced while it ran.
func (ss *segmentSet) consistently[T any](read func(*version) (T, error)) (result T, err error) {
	ss.replacing.RLock()
	defer ss.replacing.RUnlock()
	for {
		v := ss.current.Load()
		if v.closed {
			return result, fmt.Errorf("%s: %w", ss.files.dir, ErrClosed)
		}
		result, err = read(v)
		if ss.current.Load().gen == v.gen {
			return result, err
		}
	}
}
