package raftmeta

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/vfs"
)

const (
	logCacheEntries = 256
	walSegmentBytes = 16 << 20 // raft-wal scans the last segment at startup, with two reads per entry
	damagedSuffix   = ".damaged"
)

// stores are the stores of one node, healed and in agreement.
type stores struct {
	fs     vfs.FS
	lock   io.Closer
	ballot *ballot // term and vote, and what is wrong with this node's memory
	others *others // what this node remembers of the others
	wal    *walLog
	log    *healStore
	snaps  *snapStore
	former []Member // see Node.FormerMembers

	confMu sync.Mutex
	confOf []raft.Server // the configuration that stands at confAt
	confAt uint64
}

// openStores opens (or makes) what is in dir and heals what a kill left. What is damaged is not healed: ballot.Lost says what it is,
// and the log shows what is sound before it, until forget. reopen is called when an installed snapshot makes a new raft instance
// necessary. A directory in use by another process is an error.
func openStores(dir string, fs vfs.FS, segmentBytes int, log *slog.Logger, reopen func()) (_ *stores, err error) {
	s := &stores{fs: fs}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	if err := vfs.EnsureDir(fs, dir); err != nil {
		return nil, fmt.Errorf("raftmeta: directory: %w", err)
	}
	if s.lock, err = fs.Lock(filepath.Join(dir, ".lock")); err != nil {
		return nil, fmt.Errorf("raftmeta: open %s (is another process using it?): %w", dir, err)
	}
	walDir := filepath.Join(dir, "wal")
	if err := renewWAL(walDir, segmentBytes, log); err != nil {
		if !isDamage(err) {
			return nil, err
		}
		log.Warn("the metadata log written by an older version is corrupt", "error", err) // and is put aside below
	}
	had := holdsLog(fs, dir)
	if err := vfs.EnsureDir(fs, walDir); err != nil {
		return nil, fmt.Errorf("raftmeta: log directory: %w", err)
	}
	if s.ballot, err = openBallot(fs, dir); err != nil {
		return nil, err
	}
	why := s.ballot.paper().Lost
	if s.ballot.made && had {
		why = "the file of term and vote is missing"
	}
	if why != "" {
		if err := s.loses(why, false); err != nil {
			return nil, err
		}
	}
	if s.others, err = openOthers(fs, dir); err != nil {
		return nil, err
	}
	if s.wal, err = openWAL(fs, walDir, segmentBytes, log); err != nil {
		if !isDamage(err) {
			return nil, err
		}
		aside := fmt.Sprintf("%s%s-%d", walDir, damagedSuffix, s.ballot.paper().Starts)
		if err := s.loses(fmt.Sprintf("the log cannot be read (%v) and is kept as %s", err, aside), true); err != nil {
			return nil, err
		}
		if err := errors.Join(fs.Rename(walDir, aside), vfs.EnsureDir(fs, walDir)); err != nil {
			return nil, fmt.Errorf("raftmeta: rename the corrupt log: %w", err)
		}
		if s.wal, err = openWAL(fs, walDir, segmentBytes, log); err != nil {
			return nil, err
		}
	}
	cache, err := raft.NewLogCache(logCacheEntries, s.wal)
	if err != nil {
		return nil, fmt.Errorf("raftmeta: %w", err)
	}
	s.log = newHealStore(cache, reopen)
	if s.snaps, err = openSnapStore(fs, filepath.Join(dir, "snapshots"), log); err != nil {
		return nil, err
	}
	s.snaps.final = func(r entryRef, received bool) error {
		if received {
			return s.log.received(r)
		}
		s.log.setSnapshot(r)
		return nil
	}
	return s, s.examine()
}

// holdsLog says whether raft has written anything into dir.
func holdsLog(fs vfs.FS, dir string) bool {
	segments, _ := fs.ReadDir(filepath.Join(dir, "wal")) // what cannot be read is found to be so when it is opened
	snaps, _ := fs.ReadDir(filepath.Join(dir, "snapshots"))
	return len(segmentFiles(segments))+len(snaps) > 0
}

// isDamage says whether an error is of the bytes on the disk, and not of what the machine has just not got or not permitted.
func isDamage(err error) bool {
	var os syscall.Errno
	return !errors.Is(err, vfs.ErrLocked) && (!errors.As(err, &os) || os == syscall.EIO || errors.Is(err, fs.ErrNotExist))
}

// loses notes, durably and before anything is changed, that this node's memory has a hole, and whether entries are gone. The first
// reason stands.
func (s *stores) loses(why string, entries bool) error {
	return s.ballot.update(func(p *ballotPaper) { p.Lost, p.Gone = cmp.Or(p.Lost, why), p.Gone || entries })
}

// examine reads all snapshots and the whole log, makes them agree, and finds out whether all is there that was stored.
func (s *stores) examine() error {
	snap, corrupt, err := s.snaps.newest()
	if err != nil {
		return err
	}
	end, bad, err := s.sound(snap)
	if err != nil {
		return err
	}
	if len(corrupt) > 0 {
		var lost entryRef
		if _, err := fmt.Sscanf(corrupt[0], "%d-%d", &lost.index, &lost.term); err != nil || end.index < lost.index {
			bad = fmt.Sprintf("snapshot %s is corrupt", corrupt[0])
		}
	}
	if stored := s.wal.stored; bad == "" && end.index < stored.index {
		bad = fmt.Sprintf("the log ends at %d, but %d was stored", end.index, stored.index)
	}
	if s.wal.endLost {
		if err := s.loses("the log end checkpoint is corrupt", false); err != nil {
			return err
		}
	}
	if bad != "" {
		if err := s.loses(bad, true); err != nil {
			return err
		}
		s.wal.hidden.CompareAndSwap(0, end.index+1)
	}
	if err := s.putAside(corrupt); err != nil {
		return err
	}
	if s.ballot.paper().Lost != "" {
		s.log.setSnapshot(snap)
		return nil
	}
	return s.log.open(snap)
}

// sound finds the last entry up to which snapshot and log are whole, and what is wrong with the next. Damaged entries that the
// snapshot holds too are deleted, with those before them.
func (s *stores) sound(snap entryRef) (end entryRef, bad string, err error) {
	first, last, err := s.log.bounds()
	if err != nil || last == 0 {
		return snap, "", err
	}
	if first > snap.index+1 {
		s.wal.hidden.Store(first)
		return snap, fmt.Sprintf("the log begins at %d, and no intact snapshot reaches that far", first), nil
	}
	if metas, err := s.snaps.List(); err != nil {
		return snap, "", err
	} else if len(metas) > 0 {
		s.confOf, s.confAt = metas[0].Configuration.Servers, metas[0].ConfigurationIndex
	}
	var dropTo, term uint64
	for i := first; i <= last && bad == ""; i++ {
		var l raft.Log
		err := s.wal.GetLog(i, &l)
		if err == nil && l.Term < term {
			err = fmt.Errorf("%w: %d: its term is %d after %d", errEntryDamaged, i, l.Term, term)
		}
		if err == nil && i == s.wal.stored.index && l.Term != s.wal.stored.term {
			err = fmt.Errorf("%w: %d: its term is %d, one of term %d was stored", errEntryDamaged, i, l.Term, s.wal.stored.term)
		}
		switch {
		case err == nil:
			term = l.Term
			end = entryRef{i, l.Term}
			if l.Type == raft.LogConfiguration && i > s.confAt {
				s.confOf, s.confAt = raft.DecodeConfiguration(l.Data).Servers, i
			}
		case i <= snap.index:
			dropTo = i
		default:
			bad = err.Error()
		}
	}
	if dropTo > 0 {
		s.snaps.log.Warn("deleting corrupt log entries that a snapshot covers", "up to", dropTo)
		if err := s.log.DeleteRange(first, dropTo); err != nil {
			return end, bad, err
		}
	}
	if end.index < snap.index {
		end = snap
	}
	return end, bad, nil
}

// cut makes the log end with what is sound.
func (s *stores) cut() error {
	if err := s.wal.cut(); err != nil {
		return fmt.Errorf("raftmeta: truncate the corrupt log: %w", err)
	}
	return s.log.open(s.log.snapshot())
}

// forget is cut before a raft instance that follows the others again is opened on the log. Where that was written while this node was
// the only voter nothing remains: raft would lead by it at once.
func (s *stores) forget(self id.DirectoryID) error {
	if err := s.cut(); err != nil {
		return err
	}
	conf, _, err := s.configuration()
	if err != nil || slices.ContainsFunc(conf.Servers, func(m raft.Server) bool { return m.ID != raft.ServerID(self) }) {
		return err
	}
	return s.dropAll()
}

// dropAll deletes the log, and puts all snapshots aside.
func (s *stores) dropAll() error {
	first, last, err := s.log.bounds()
	if err == nil && last > 0 {
		err = s.log.inner.DeleteRange(first, last)
	}
	if err != nil {
		return fmt.Errorf("raftmeta: delete the log: %w", err)
	}
	names, err := s.snaps.names()
	if err != nil {
		return err
	}
	s.log.noSnapshot()
	if err := s.putAside(names); err != nil {
		return err
	}
	return s.fs.SyncDir(s.snaps.dir)
}

// acceptLossFile is made by an operator in the directory of Raft's state, for one start: what this node has lost exists nowhere any more,
// or will not be waited for.
const acceptLossFile = "accept-loss"

// acceptLoss has this node go on with what is left, if an operator wants that.
func (s *stores) acceptLoss(dir string) error {
	name := filepath.Join(dir, acceptLossFile)
	if _, err := s.fs.Stat(name); errors.Is(err, vfs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("raftmeta: %w", err)
	}
	if err := s.cut(); err != nil {
		return err
	}
	end, err := s.log.reaches()
	if err != nil {
		return err
	}
	s.snaps.log.Warn("an operator has accepted that a part of the metadata log is lost", "what", s.ballot.paper().Lost, "last_index", end.index)
	err = errors.Join(s.others.forget(), s.ballot.update(func(p *ballotPaper) {
		p.Lost, p.Gone, p.Lives, p.Term = "", false, p.Lives+1, max(p.Term, end.term)
	}))
	if err != nil {
		return err
	}
	return errors.Join(s.fs.Remove(name), s.fs.SyncDir(dir))
}

// configuration is the newest in snapshots and log, and where it stands.
func (s *stores) configuration() (conf raft.Configuration, index uint64, err error) {
	metas, err := s.snaps.List()
	if err != nil {
		return conf, 0, err
	}
	if len(metas) > 0 {
		conf, index = metas[0].Configuration, metas[0].ConfigurationIndex
	}
	first, last, err := s.log.bounds()
	for i := last; err == nil && i > max(index, first-1) && i > 0; i-- {
		var l raft.Log
		if err = s.log.GetLog(i, &l); err == nil && l.Type == raft.LogConfiguration {
			return raft.DecodeConfiguration(l.Data), i, nil
		}
	}
	return conf, index, err
}

// configIndex is where raft's newest configuration stands, which raft 1.7.3 does not tell. The log is read only when it is another one.
func (s *stores) configIndex(servers []raft.Server) uint64 {
	s.confMu.Lock()
	defer s.confMu.Unlock()
	if !slices.Equal(servers, s.confOf) {
		conf, index, err := s.configuration()
		if err != nil || !slices.Equal(conf.Servers, servers) {
			return 0 // it is just changing
		}
		s.confOf, s.confAt = servers, index
	}
	return s.confAt
}

// putAside renames snapshots that are not to be used.
func (s *stores) putAside(names []string) error {
	for _, n := range names {
		p := filepath.Join(s.snaps.dir, n)
		if err := s.fs.Rename(p, p+damagedSuffix); err != nil {
			return fmt.Errorf("raftmeta: put snapshot aside: %w", err)
		}
	}
	return nil
}

func (s *stores) close() error {
	var errs []error
	if s.wal != nil {
		errs = append(errs, s.wal.Close())
	}
	if s.others != nil {
		errs = append(errs, s.others.close())
	}
	if s.ballot != nil {
		errs = append(errs, s.ballot.close())
	}
	if s.lock != nil {
		errs = append(errs, s.lock.Close())
	}
	return errors.Join(errs...)
}
