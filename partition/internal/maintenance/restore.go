package maintenance

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/partition/internal/env"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
	"github.com/barnabas-mq/barnabas/partition/internal/task"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file refills this broker's replicas from a recovery point, a backup of the cluster as of one metadata index.
//
// While the metadata has a restore target for a partition, all its replicas are idle. Each
// downloads the records by itself, syncs them and reports that. The metadata then elects a leader
// among those that have reported; the others abandon their download and follow it. The log is the
// only record of progress, so a download resumes after a restart.

const (
	maxDownloads = 8               // at once
	maxReported  = 4096            // partitions in one command
	repeatEvery  = 5 * time.Second // between reports, and at most between attempts
)

var errNoStore = errors.New("this node has no object storage; set object.storage.url as on the other nodes and restart it")

// Downloads runs a broker's downloads. It is safe for concurrent use.
//
// Each replica in running has one goroutine, which downloads it and then queues it in complete. Report proposes
// those. A failed proposal is not retried there: the goroutine queues its replica again every repeatEvery,
// until the metadata has dropped the restore target.
type Downloads struct {
	env       *env.Env
	slots     chan struct{} // semaphore of maxDownloads
	complete  task.Pending[*replica.Replica]
	reportDue task.Signal

	mu      sync.Mutex
	running map[*replica.Replica]string // the error of the last attempt, or ""
}

// NewDownloads starts nothing.
func NewDownloads(e *env.Env) *Downloads {
	return &Downloads{
		env:       e,
		slots:     make(chan struct{}, maxDownloads),
		reportDue: task.NewSignal(),
		running:   map[*replica.Replica]string{},
	}
}

// Update starts a replica's download if it has a restore target.
func (d *Downloads) Update(r *replica.Replica) {
	if r.Restore.Target() == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.running[r]; ok {
		return
	}
	d.running[r] = ""
	d.env.Go(func(ctx context.Context) {
		d.run(ctx, r)
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.running, r)
	})
}

// run downloads and reports a replica until its target is gone.
func (d *Downloads) run(ctx context.Context, r *replica.Replica) {
	downloaded, pause := false, env.RetryBackoff
	for r.Restore.Target() != nil {
		if !downloaded || !r.Restore.Done() { // the disk may have failed since
			err := d.download(ctx, r)
			if ctx.Err() != nil || r.Restore.Target() == nil {
				return
			}
			downloaded = err == nil
			d.recordOutcome(r, err)
		}
		if downloaded {
			pause = repeatEvery
			d.complete.Add(r)
			d.reportDue.Notify()
		}
		if !clock.Sleep(ctx, pause) {
			return
		}
		pause = min(2*pause, repeatEvery)
	}
}

func (d *Downloads) download(ctx context.Context, r *replica.Replica) error {
	if d.env.Restorer == nil {
		return errNoStore
	}
	select {
	case d.slots <- struct{}{}:
		defer func() { <-d.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	return r.Restore.Run(func(to tier.RestoreSink) error { return d.env.Restorer.Download(ctx, r.TopicID, r.ID.Partition, to) })
}

// recordOutcome keeps an attempt's error for Progress, and logs the first of a series.
func (d *Downloads) recordOutcome(r *replica.Replica, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil {
		d.running[r] = ""
		return
	}
	if d.running[r] == "" {
		r.Logger().Error("failed to restore the replica from object storage; will retry", slog.Any("error", err))
	}
	d.running[r] = err.Error()
}

// Report proposes the completed downloads until ctx ends, batching those that arrive meanwhile.
func (d *Downloads) Report(ctx context.Context) {
	for d.reportDue.Wait(ctx) {
		for replicas := range slices.Chunk(d.complete.Take(), maxReported) {
			self, epoch := d.env.Self()
			report := &statepb.ReplicasRestored{Broker: int32(self), BrokerEpoch: uint64(epoch)}
			for _, r := range replicas {
				report.Partitions = append(report.Partitions, &statepb.TopicPartitions{TopicId: r.TopicID[:], Partitions: []int32{r.ID.Partition}})
			}
			attempt, cancel := context.WithTimeout(ctx, env.ProposeTimeout)
			res, err := d.env.Propose(attempt, &statepb.Command{Version: state.CommandVersion,
				Body: &statepb.Command_ReplicasRestored{ReplicasRestored: report}})
			cancel()
			if err != nil || res.Code != statepb.Code_OK {
				d.env.Log.Debug("failed to report restored replicas; will retry",
					slog.Any("error", err), slog.String("reason", res.GetText()))
			}
		}
		clock.Sleep(ctx, env.RetryBackoff)
	}
}

// Progress implements tier.Source.Restores.
func (d *Downloads) Progress() (all []tier.RestoreProgress) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for r, failure := range d.running {
		target := r.Restore.Target()
		if target == nil {
			continue
		}
		p := tier.RestoreProgress{Topic: r.TopicID, Partition: r.ID.Partition, End: target.End, Error: failure}
		if l := r.Status().Log; l != nil {
			p.Offset, p.Bytes = l.LogEnd(), l.Size()
		}
		all = append(all, p)
	}
	return all
}
