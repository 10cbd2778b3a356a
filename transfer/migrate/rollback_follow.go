package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

// A managed rollback keeps its pause short by following the serving node: it exports in rounds, each of which adds
// the records that have arrived since the one before. The export has caught up once the rounds are short enough.

const (
	// roundInterval is the least time between two rounds of the export, and so about what a pause has left.
	roundInterval = 250 * time.Millisecond
	// shortRound is a round after which a host has certainly caught up.
	shortRound = time.Second
	// maxRoundsWithoutGain is how many rounds may fail to be shorter than all before them.
	maxRoundsWithoutGain = 10
	// metadataLifetime is how long a change of settings may go unnoticed. The pause would notice it anyway.
	metadataLifetime = 30 * time.Second
)

// catchingUp decides from the durations of rounds whether the export has caught up.
type catchingUp struct {
	maxPause    time.Duration
	rounds      int
	shortest    time.Duration // of the last round that shrank; 0 until the second round
	withoutGain int           // the number of rounds that did not shrink
}

// note returns an error if the rounds have stopped shrinking, and would not fit into the pause.
func (c *catchingUp) note(round time.Duration) (caughtUp bool, err error) {
	c.rounds++
	if c.rounds == 1 { // it has only cleared the backlog
		return false, nil
	}
	// A round must be a tenth shorter to count as progress. Once there is none, a round that takes less than a
	// quarter of the allowed pause is good enough.
	shrinks := c.shortest == 0 || round < c.shortest*9/10
	if shrinks {
		c.shortest = round
	} else {
		c.withoutGain++
	}
	fitsPause := round < c.maxPause/4
	switch {
	case round < shortRound, fitsPause && !shrinks:
		return true, nil
	case c.withoutGain >= maxRoundsWithoutGain:
		return false, fmt.Errorf("the export stays %.0f s behind the node: raise --rate or --max-pause, or wait for less traffic",
			round.Seconds())
	}
	return false, nil
}

// follow exports in rounds until ctx ends, and calls caughtUp once.
func (r *rollbackRun) follow(ctx context.Context, maxPause time.Duration, caughtUp func() error) error {
	if r.ZooKeeperOnly {
		err := caughtUp()
		if err == nil {
			<-ctx.Done()
		}
		return errors.Join(err, ctx.Err())
	}
	options, err := r.beginFollowing()
	if err != nil {
		return err
	}
	replicas := &replicaCache{run: r}
	runRound := func() (took time.Duration, err error) {
		began := time.Now()
		err = r.runRound(ctx, replicas, options)
		return time.Since(began), err
	}

	// Until the export has caught up, one round follows another at once.
	progress := catchingUp{maxPause: maxPause}
	var took time.Duration
	for hasCaughtUp := false; !hasCaughtUp; {
		took, err = runRound()
		if err == nil {
			hasCaughtUp, err = progress.note(took)
		}
		if err != nil {
			return err
		}
	}
	err = caughtUp()

	// From then on it rests between the rounds, while it waits for the other hosts.
	for err == nil {
		clock.Sleep(ctx, min(max(roundInterval, took), shortRound))
		if ctx.Err() != nil {
			return ctx.Err()
		}
		took, err = runRound()
	}
	return err
}

// beginFollowing replaces any earlier export with an empty one on each disk, and returns the options of the rounds.
func (r *rollbackRun) beginFollowing() (o kafkalog.RoundOptions, err error) {
	o.Progress = func(done, total int64) { r.Progress("exporting logs", done, total) }
	var held locks
	defer held.release()
	err = r.lockNode(&held)
	o.NodeStopped = err == nil
	switch {
	case o.NodeStopped:
		err = r.replayJournals()
	case errors.Is(err, errNodeRunning):
		o.BytesPerSecond = r.BytesPerSecond // the limit protects a serving node
		err = nil
	}
	if err == nil {
		err = r.removeExport()
	}
	for i := 0; i < len(r.disks) && err == nil; i++ {
		var f *kafkalog.Following
		f, err = kafkalog.Follow(r.disks[i].work(exportDir))
		if err == nil {
			r.following = append(r.following, f)
		}
	}
	return o, err
}

func (r *rollbackRun) runRound(ctx context.Context, cache *replicaCache, o kafkalog.RoundOptions) error {
	replicas, err := cache.get(ctx)
	for i := 0; i < len(r.following) && err == nil; i++ {
		err = r.following[i].Round(ctx, replicas[i], o)
	}
	return err
}

// replicaCache spares most rounds the reading of the node's metadata, which needs a copy of its Raft log.
type replicaCache struct {
	run      *rollbackRun
	replicas [][]kafkalog.ExportReplica // by disk
	listing  string                     // digest of the replicas' directories when they were planned
	expires  time.Time
	earliest time.Time // of the next reading, so that churning topics do not cost more than a tenth of the time
}

// get fails if a blocker has appeared, so that the rollback is aborted before the pause.
func (c *replicaCache) get(ctx context.Context) ([][]kafkalog.ExportReplica, error) {
	listing, err := c.list()
	began := time.Now()
	isCurrent := listing == c.listing && began.Before(c.expires)
	mayUseCache := isCurrent || began.Before(c.earliest)
	if err != nil || mayUseCache {
		return c.replicas, err
	}
	report := c.run.rollbackReport()
	d, err := c.run.forecast(ctx, managedMode, report)
	if err == nil {
		err = report.Findings.Err()
	}
	if err != nil {
		return nil, err
	}
	view, plan, err := d.plan()
	if err == nil {
		err = Findings(plan.Findings).Err()
	}
	if err == nil {
		c.replicas, err = c.run.planExport(d, view, plan)
	}
	c.listing = listing
	c.expires = time.Now().Add(metadataLifetime)
	c.earliest = began.Add(10 * time.Since(began))
	return c.replicas, err
}

func (c *replicaCache) list() (string, error) {
	var paths []string
	for _, d := range c.run.disks {
		replicas, err := kafkalog.ListReplicas(d.data(partitionsDir))
		if err != nil {
			return "", err
		}
		paths = slices.AppendSeq(paths, maps.Values(replicas))
	}
	slices.Sort(paths)
	return digest(paths)
}
