package mirror

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

const (
	syncInterval     = 2 * time.Second  // for new topics, partitions and offsets
	settingsInterval = 10 * time.Second // for topic settings and ACLs
	syncTimeout      = 2 * time.Minute
)

// SyncStatus is the outcome of a mirror's latest metadata sync.
type SyncStatus struct {
	Started         time.Time // when this controller began to run the mirror
	Synced          time.Time // when the last complete read of offsets began; zero: none yet
	Groups          int
	Problems, Notes []string
}

// SyncStatus returns the status of a mirror's metadata sync.
func (s *Service) SyncStatus(name string) SyncStatus {
	if w := s.worker(name); w != nil {
		return *w.status.Load()
	}
	return SyncStatus{Started: time.Now()}
}

// worker syncs the metadata of one version of a mirror.
type worker struct {
	*Config
	name    string
	version uint64
	stop    context.CancelFunc
	link    chan *link // taken for each round, so that older offsets never overwrite newer ones; closed at the end
	status  atomic.Pointer[SyncStatus]
}

func newWorker(cfg *Config, m *state.Mirror, stop context.CancelFunc) *worker {
	w := &worker{Config: cfg, name: m.Name, version: m.Version, stop: stop, link: make(chan *link, 1)}
	w.link <- &link{}
	w.status.Store(&SyncStatus{Started: time.Now()})
	return w
}

func (w *worker) run(ctx context.Context) {
	defer func() {
		(<-w.link).close()
		close(w.link)
	}()
	var settingsAt time.Time
	for pause := time.Duration(0); sleep(ctx, pause); {
		m, ok := w.View().Mirror(w.name)
		if !ok || m.Paused || m.Finished {
			return
		}
		l := <-w.link
		began := time.Now()
		full := began.Sub(settingsAt) >= settingsInterval || len(w.status.Load().Problems) > 0
		if full {
			settingsAt = began
		}
		w.sync(ctx, l, m, full)
		w.link <- l
		pause = min(max(syncInterval, time.Since(began)), settingsInterval) // a large source is polled less often
	}
}

func (w *worker) sync(ctx context.Context, l *link, m *state.Mirror, full bool) {
	limited, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	status := *w.status.Load()
	known := status.Problems
	if r, err := l.begin(limited, w.Config, m); err != nil {
		status.Problems = []string{err.Error()}
	} else {
		r.syncTopics(limited, full)
		if full {
			r.syncACLs(limited)
		}
		began, topics := time.Now(), w.View().MirroredTopics(m.Name)
		groups, complete := r.readOffsets(limited, topics)
		r.storeOffsets(limited, groups, w.partitions(limited, m, topics))
		if complete {
			status.Synced, status.Groups = began, len(groups)
		}
		if status.Problems = r.problems.lines(); full {
			status.Notes = r.notes.lines()
		}
	}
	if ctx.Err() != nil {
		return
	}
	if len(status.Problems) > len(known) {
		w.Log.Warn("mirror cannot copy all metadata", "mirror", m.Name, "problems", strings.Join(status.Problems, "; "))
	}
	w.status.Store(&status)
}
