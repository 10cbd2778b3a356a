// Package logdir manages the log directories: their health, free space, replica placement and the
// checkpoint of log ends. A Set holds one Dir per entry of log.dirs. Only the first is essential.
//
// A replica lives in <topic>-<partition>, and the topic ID in its partition.metadata tells topics of
// the same name apart (names.go). A directory leaves service by a rename to one of three states:
//
//   - kept (*.kept-delete): its topic was deleted, and can be undeleted during the delete delay
//     (kept.go).
//   - discarded (*-delete): its files are being removed, which resumes after a crash (delete.go).
//   - set aside (*-stray): it may hold the only copy of records, and stays until its topic is
//     deleted for good.
//
// Health and space may be queried concurrently. One goroutine calls Dir.Check, and only the
// reconciler of package partition opens logs.
package logdir

import (
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/journal"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/replication"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Events are called when the state of a directory changes.
type Events struct {
	Offline      func(*Dir, error)
	Online       func(*Dir) // it has recovered after being offline
	SpaceChanged func()     // it became full, or accepts records again
	Unwritable   func()     // it became full, or rejected a write
}

// Set is all log directories of a broker.
type Set struct {
	All    []*Dir
	Ends   *EndCheckpoint // set by Open
	Events Events         // set before Open

	Progress Progress

	env     *env.Env
	placing sync.Mutex
}

// NewSet wraps e.FS in the directories' journals. It does not access the disk.
func NewSet(e *env.Env, paths []string) *Set {
	s := &Set{env: e}
	for i, path := range paths {
		d := &Dir{env: e, events: &s.Events, Path: path, Number: i,
			rolls: make(chan struct{}, 1), workers: make(chan struct{}, e.Workers), probing: make(chan struct{}, 1)}
		d.journal = journal.New(e.FS, filepath.Clean(path), e.Log, d.syncVolume)
		d.journal.Replicated = d.replicated
		s.All, e.FS = append(s.All, d), d.journal
	}
	for _, d := range s.All {
		d.Descriptions = log.NewDescriptionStore(e.FS, d.Path)
	}
	return s
}

// Close releases the directories and the checkpoint.
func (s *Set) Close() error {
	for _, d := range s.All {
		d.journal.Close()
		d.closed.Close() // if startup did not finish
		if d.volume != nil {
			_ = d.volume.Close() // it was only read
		}
	}
	return s.Ends.close()
}

// Open opens the directories and the checkpoint. A failure of the first directory is fatal; others
// are taken offline.
func (s *Set) Open(checkpointDir string, offline func(i int) error) (err error) {
	parallel.Each(s.All, len(s.All), func(d *Dir) {
		if d.Number == 0 {
			err = d.open()
		} else if why := offline(d.Number); why != nil {
			d.takeOffline(why, true)
		} else if why := d.open(); why != nil {
			d.takeOffline(why, false)
		}
	})
	if err != nil {
		return err
	}
	s.Ends, err = openEndCheckpoint(s.env.FS, checkpointDir)
	for _, d := range s.All {
		d.ends = s.Ends
	}
	return err
}

// Place returns a replica's log directory: the one that holds it, or else an offline one that may.
// A new replica goes to the requested directory or the least loaded one.
func (s *Set) Place(tp id.TopicPartition, topic id.TopicID, conf log.Config, requested func(id.TopicPartition) *Dir) *Dir {
	if len(s.All) == 1 {
		return s.All[0]
	}
	s.placing.Lock()
	defer s.placing.Unlock()
	// In order of preference, the replica goes to a directory that has its log (have), its kept log (kept), or
	// another log of its name (named). If it may be on an offline disk (lost), it stays there and fails,
	// instead of starting empty elsewhere. Only otherwise is it new, and counted in the directory that gets it.
	var have []*Dir
	var kept, named, lost, fewest *Dir
	assigned := s.assignedDir(state.TopicIDPartition{Topic: topic, Partition: tp.Partition})
	for _, d := range s.All {
		dir := filepath.Join(d.Path, Name(tp))
		if d.lost.Load() != nil {
			if lost == nil || d == assigned {
				lost = d
			}
			continue
		}
		if _, err := s.env.FS.Stat(dir); !errors.Is(err, vfs.ErrNotExist) {
			named = d // opening the replica finds out whose it is
			if got, err := log.ReadMetadata(s.env.FS, dir); err == nil && got == topic {
				have = append(have, d)
			}
		}
		if d.hasKept(tp, topic) {
			kept = d
		}
		if fewest == nil || d.load().less(fewest.load()) {
			fewest = d
		}
	}
	switch {
	case len(have) > 0:
		return s.longest(have, tp, topic, conf)
	case kept != nil:
		return kept
	case named != nil:
		return named
	case lost != nil && (lost == assigned || s.Ends.Get(state.TopicIDPartition{Topic: topic, Partition: tp.Partition}).End > 0):
		return lost
	}
	if d := requested(tp); d != nil { // by an operator
		fewest = d
	}
	fewest.replicas.Add(1)
	return fewest
}

// load ranks directories for a new replica: by replica count, with full and hung ones last.
func (d *Dir) load() dirLoad { return dirLoad{d.full.Load() != nil, d.Hung(), d.replicas.Load()} }

type dirLoad struct {
	full, hung bool
	replicas   int64
}

func (a dirLoad) less(b dirLoad) bool {
	if a.full != b.full {
		return b.full
	}
	if a.hung != b.hung {
		return b.hung
	}
	return a.replicas < b.replicas
}

// longest picks the most advanced of a replica's duplicate logs and sets the others aside.
// Duplicates arise when a directory is temporarily removed from log.dirs and the replica is
// recreated elsewhere.
func (s *Set) longest(have []*Dir, tp id.TopicPartition, topic id.TopicID, conf log.Config) *Dir {
	if len(have) == 1 {
		return have[0]
	}
	best, most := have[0], replication.EpochEnd{Epoch: -1, End: -1}
	for _, d := range have {
		l, _, err := log.Open(s.env.FS, filepath.Join(d.Path, Name(tp)), conf, s.env.LogNow())
		if err != nil {
			s.env.Log.Error("failed to open a duplicate replica directory",
				slog.String("directory", d.Path), slog.Any("error", err))
			continue
		}
		if end := replication.EndOf(l); most.Before(end) {
			best, most = d, end
		}
		_ = l.Close() // it is opened again, or not used
	}
	for _, d := range have {
		if d == best {
			continue
		}
		to, err := log.SetAside(s.env.FS, filepath.Join(d.Path, Name(tp)), EncodeID(topic))
		if err != nil {
			s.env.Log.Error("failed to rename the shorter duplicate of a replica directory",
				slog.String("directory", d.Path), slog.Any("error", err))
			continue
		}
		s.env.Log.Warn("renamed the shorter duplicate of a replica directory",
			slog.String("to", to), slog.String("kept", best.Path))
	}
	return best
}

// assignedDir returns the directory that the metadata assigns to a replica, or nil.
func (s *Set) assignedDir(k state.TopicIDPartition) *Dir {
	self, _ := s.env.Self()
	v := s.env.View()
	row, ok := v.Broker(self)
	if !ok || row.Dirs == nil {
		return nil
	}
	path := row.Dirs[v.DirOf(self, k.Topic, k.Partition)].Path
	if i := slices.IndexFunc(s.All, func(d *Dir) bool { return filepath.Dir(d.Path) == path }); i >= 0 {
		return s.All[i]
	}
	return nil
}
