package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/parallel"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// This file exports a node's logs to Kafka's format in rounds, for a rollback with a short pause. Each replica has a
// followedReplica (export_followed_replica.go). Its tail is the position up to which the log is exported, and its
// scout, if it has one, reads ahead of that for the outcomes of transactions.

const (
	// flushInterval limits the syncs beside a serving node, and what a pause has left to sync.
	flushInterval = 5 * time.Second
	// divergenceMargin is how much of a stopped node's logs is left for Finish. Another broker may have become
	// the leader without their last records, and a replica that has exported those must begin again.
	divergenceMargin = 1 << 20
	// retryDelay lets the node complete the creation or deletion of a log.
	retryDelay = 100 * time.Millisecond
)

// Following is an export that begins while the node serves, so that little is left once it has stopped. Its
// state is in memory. Any doubt about a replica makes only that replica begin again.
//
// Calls must not overlap, except those of ReadStoppedLog. Within a call, each followedReplica
// belongs to one worker goroutine.
type Following struct {
	fs       *vfs.Deferred
	dir      string
	replicas map[string]*followedReplica // by the replica's path
	flushed  time.Time
}

// RoundOptions controls Following.Round.
type RoundOptions struct {
	NodeStopped    bool
	BytesPerSecond int64                   // 0 is unlimited
	Progress       func(done, total int64) // of the replicas that are read for the first time; may be nil
}

// Follow begins an export into the staging directory logDir. The caller must close the result.
func Follow(logDir string) (*Following, error) {
	fsys, err := openStaging(logDir)
	if err != nil {
		return nil, err
	}
	return &Following{fs: fsys, dir: logDir, replicas: map[string]*followedReplica{}}, nil
}

// Close leaves the files as they are.
func (g *Following) Close() error {
	for _, f := range g.replicas {
		f.close()
	}
	return g.fs.Close()
}

// Round exports what is new in the replicas, and forgets all others. The end of ctx interrupts it without harm.
func (g *Following) Round(ctx context.Context, replicas []ExportReplica, o RoundOptions) error {
	err := g.keepOnly(replicas)
	if err != nil {
		return err
	}
	r := round{meter: &meter{bytesPerSecond: o.BytesPerSecond}, limit: everything}
	reserve := WhileServing
	if o.NodeStopped {
		r.margin = divergenceMargin
		reserve = WhileStopped
	}
	for _, replica := range replicas {
		if g.replicas[replica.Path] == nil {
			g.replicas[replica.Path] = g.newReplica(replica)
			r.meter.total += segmentBytes(replica.Path)
			r.meter.report = o.Progress
		}
	}
	err = parallel.For(ctx, len(replicas), workers, func(ctx context.Context, i int) error {
		return g.advance(ctx, g.replicas[replicas[i].Path], r, reserve)
	})
	if err != nil || time.Since(g.flushed) < flushInterval {
		return err
	}
	defer func() { g.flushed = time.Now() }()
	return g.fs.Flush()
}

func (g *Following) newReplica(r ExportReplica) *followedReplica {
	return &followedReplica{ExportReplica: r, export: r.newExport(g.fs, g.dir)}
}

// advance makes several attempts, because a change by the node can look like any fault.
func (g *Following) advance(ctx context.Context, f *followedReplica, r round, reserve Reserve) (err error) {
	if f.isCorrupt {
		return nil
	}
	for attempt := range maxAttempts {
		clock.Sleep(ctx, time.Duration(max(attempt-1, 0))*retryDelay)
		f.export.writer.reserve = reserve
		err = f.follow(ctx, r)
		if err == nil {
			return nil
		}
		// Only an interruption or a replaced file leaves the export intact. Otherwise it begins again.
		if !isResumable(ctx, err) {
			discardErr := f.discard()
			if discardErr != nil {
				return errors.Join(err, discardErr)
			}
			*f = *g.newReplica(f.ExportReplica)
		}
		_, statErr := os.Stat(f.Path)
		if errors.Is(statErr, fs.ErrNotExist) { // the topic was deleted, or the replica has moved
			return nil
		}
		if ctx.Err() != nil || isFull(err) {
			break
		}
	}
	// The log is corrupt, and the replica has SkipsCorruption. Finish then exports it in one pass.
	if f.skips(err) {
		f.isCorrupt = true
		return nil
	}
	// Both mean that the node has changed the log faster than it was read.
	if errors.Is(err, errOutdated) || errors.Is(err, errReplaced) {
		err = fmt.Errorf("%w; raise --rate, so that the export keeps up with the node", err)
	}
	return fmt.Errorf("export %s-%d: %w", f.Topic, f.Partition, err)
}

func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// keepOnly discards the replicas that were deleted, created again or given another format.
func (g *Following) keepOnly(replicas []ExportReplica) (err error) {
	wanted := map[string]ExportReplica{}
	for _, r := range replicas {
		wanted[r.Path] = r
	}
	for path, f := range g.replicas {
		if r := wanted[path]; r.TopicID != f.TopicID || r.Format != f.Format {
			err = errors.Join(err, f.discard())
			delete(g.replicas, path)
		}
	}
	return err
}

// ReadStoppedLog is the function of that name, but reads only what the rounds have not. Calls may be concurrent.
func (g *Following) ReadStoppedLog(dir string) (*StoppedLog, error) {
	f := g.replicas[dir]
	switch {
	case f == nil:
		return ReadStoppedLog(dir)
	case f.scout != nil:
		return f.scout.readStopped(dir)
	}
	return f.tail.readStopped(dir)
}

// Finish is Export for the stopped node. It also links the active segments, so the export must be deleted
// before the node starts again. restarted is called with the reason for each replica that it reads in full.
func (g *Following) Finish(
	ctx context.Context, replicas []ExportReplica, generated []GeneratedLog, staying []string, restarted func(error),
) ([]Exported, error) {
	err := g.keepOnly(replicas)
	if err != nil {
		return nil, err
	}
	return export(ctx, g.fs, g.dir, replicas, generated, ExportOptions{Staying: staying}, func(ctx context.Context, r ExportReplica) (*logExport, error) {
		if f := g.replicas[r.Path]; f != nil {
			own, err := g.ReadStoppedLog(r.Path)
			if err == nil {
				err = f.finish(ctx, r, own)
			}
			if err == nil || ctx.Err() != nil || isFull(err) {
				return f.export, err
			}
			restarted(fmt.Errorf("%s-%d: %w", r.Topic, r.Partition, err))
			err = f.discard()
			if err != nil {
				return f.export, err
			}
		}
		e := r.newExport(g.fs, g.dir)
		return e, e.exportReplica(ctx, r, new(meter))
	})
}
