// Package round runs backup rounds, integrity checks and garbage collection on the Raft leader.
//
// A round commits a barrier, has each broker upload its partitions as of that barrier, commits the
// tier rows, and then writes the metadata snapshot and the recovery point.
//
// The barrier is a Raft entry, and its index numbers the round. A point holds a chain, the stored records,
// for each partition. A chain that ends before the barrier is partial, and so is its point. A tier row is a
// partition's entry in the metadata that names the manifest of its remote records; once it is committed,
// brokers may evict those records from disk. An object is lost if it is missing or corrupt.
//
// Only one cluster may write to a prefix of the store. It holds the claim of the highest generation (package
// claim), and maintains the head, an object that names the retained points and their writer. ownership.go
// checks the claim before writes and deletions, and copies.go tells the owner from its clones.
//
// What must outlive a term is in the metadata's BackupState, which Leader.update commits. Its Store and
// Generation say where the cluster last held a claim, and Point is the key of its last point. Unchecked means
// that the backup may reference lost objects: a round then ends with an integrity check, and nothing is
// deleted until one has completed.
//
// Rounds, and the parts of checks and collections that use the Leader's state, each run within a call of
// Leader.Exclusive.
//
// A metadata recovery (`barnabas cluster recover`) restarts the cluster from metadata that may be older than its
// logs and its backup. A drill is a cluster restore that never writes to the store. A challenge is an object by
// which a cluster asks the owner to prove that it is running (presence.go).
package round

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/clock/date"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/claim"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/gc"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/upload"
	"github.com/barnabas-mq/barnabas/transfer/backup/verify"
)

const (
	minPause    = 100 * time.Millisecond // before repeating an incomplete round
	maxPause    = time.Minute
	createRetry = 10 * time.Second      // how long Create waits for unavailable partitions
	flushDelay  = 50 * time.Millisecond // lets nodes that stop together share a round
)

// Config holds the dependencies of a Leader.
type Config struct {
	Store                            store.Store
	Location                         string // the store's URL
	Interval, Retention, DeleteDelay time.Duration
	Started                          time.Time // of this process
	Date                             *date.Clock
	View                             func() *state.View
	// Propose commits a command in the leader's term, and returns after View reflects it.
	Propose func(context.Context, *statepb.Command) (*statepb.Result, error)
	Upload  func(context.Context, id.BrokerID, *upload.Request) ([]upload.Result, error)
	Log     *slog.Logger
}

// Leader is the backup service of one Raft term. It is safe for concurrent use.
type Leader struct {
	cfg       Config
	wake      chan struct{}
	collector gc.Collector // used only by collect
	checker   verify.Checker
	reported  verify.Suspects // by brokers, for the next check
	presence  presence
	writer    string // identifies this Leader in the head

	lock     chan struct{} // a FIFO lock for the following fields and the BackupState
	claim    claim.Claim   // under which previous was loaded
	previous *format.Point // that the next round continues, or nil
	written  format.Round  // the latest round that was not idle
	original format.Round  // of the newest point when checkOriginalStopped first looked
	// repairs holds the partitions whose local records the next round uploads again.
	repairs map[state.TopicIDPartition]bool
	rewrite bool               // write a point even if nothing has changed
	head    format.Head        // as last read or written
	points  []format.PointInfo // that are retained, oldest first; never changed in place
	sole    bool               // this Leader made the claim, or found no other copy of the cluster running
	damage  damage

	roundErr, checkErr, gcErr error // of the latest round, integrity check and collection
}

// New returns a Leader. It makes no request.
func New(cfg Config) *Leader {
	l := &Leader{
		cfg: cfg, wake: make(chan struct{}, 1), lock: make(chan struct{}, 1), repairs: map[state.TopicIDPartition]bool{},
		collector: gc.Collector{Store: cfg.Store, Date: cfg.Date, Retention: cfg.Retention, Delay: cfg.DeleteDelay, Log: cfg.Log},
		writer:    rand.Text(), damage: newDamage(cfg.View().Backup().LostObjects),
	}
	l.collector.Owner = collectionOwner{l}
	l.checker.Store, l.checker.Index = cfg.Store, &l.collector.Index
	return l
}

// Run runs rounds, checks and collections until ctx ends.
func (l *Leader) Run(ctx context.Context) {
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() { l.answerChallenges(ctx) })
	startMaintenance := sync.OnceFunc(func() {
		background.Go(func() { l.runChecks(ctx) })
		background.Go(func() { l.runCollections(ctx) })
	})
	for backoff := minPause; ctx.Err() == nil; {
		began := time.Now()
		out := l.round(ctx)
		startMaintenance() // only now, because both publish a status that includes the round's
		pause := l.cfg.Interval - time.Since(began)
		switch {
		case out.err == nil && out.partial == 0:
			backoff = minPause
		case out.backlog && time.Since(began) >= l.budget():
			// The brokers ran out of time with records left to upload, so the next round follows at once.
			pause, backoff = 0, minPause
		default:
			pause, backoff = backoff, min(2*backoff, l.cfg.Interval, maxPause)
		}
		select {
		case <-ctx.Done():
		case <-l.wake:
			backoff = minPause
		case <-time.After(pause):
		}
	}
}

// budget is the time that brokers may spend uploading in one round.
func (l *Leader) budget() time.Duration {
	return min(max(l.cfg.Interval, 10*time.Second), 30*time.Second)
}

// Wake starts the next round early.
func (l *Leader) Wake() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// Exclusive calls fn while no round runs and no point expires.
func (l *Leader) Exclusive(ctx context.Context, fn func() error) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case l.lock <- struct{}{}:
	}
	defer func() { <-l.lock }()
	return fn()
}

// Create implements backupapi.Create.
func (l *Leader) Create(ctx context.Context) (*backupapi.Response, error) {
	err := l.Exclusive(ctx, func() error {
		if cmp.Or(l.damage.err, l.checkErr) == nil || l.ownActive(ctx) != nil {
			return nil
		}
		return l.checkLocked(ctx) // the operator may just have applied the remedy
	})
	if err != nil {
		return nil, err
	}
	for began, pause := time.Now(), minPause; ; pause *= 2 {
		switch out := l.round(ctx); {
		case out.point == nil:
			return nil, out.err
		case out.partial == 0 && out.damage != nil:
			return nil, out.damage
		case out.partial == 0:
			return &backupapi.Response{Point: new(out.point.API())}, nil
		case time.Since(began)+pause < createRetry:
			clock.Sleep(ctx, pause)
		case out.backlog:
			return &backupapi.Response{Pending: true}, nil
		default:
			return &backupapi.Response{Point: new(out.point.API()), Warnings: []string{out.err.Error()}}, nil
		}
	}
}

// Flush implements backupapi.Flush.
func (l *Leader) Flush(ctx context.Context) error {
	requested := l.cfg.View().Index()
	clock.Sleep(ctx, flushDelay)
	return l.Exclusive(ctx, func() error {
		// A complete round whose barrier followed the request has already done the work.
		if l.cfg.View().BackupIndex() > requested {
			return nil
		}
		return l.roundLocked(ctx).err
	})
}

// Repair makes the next round write a point, and upload the partitions' local records again.
func (l *Leader) Repair(ctx context.Context, partitions []state.TopicIDPartition) error {
	defer l.Wake()
	return l.Exclusive(ctx, func() error {
		for _, p := range partitions {
			l.repairs[p] = true
		}
		l.rewrite = true
		return nil
	})
}

func (l *Leader) propose(ctx context.Context, c *statepb.Command) (*statepb.Result, error) {
	res, err := l.cfg.Propose(ctx, c)
	if err == nil && res.Code != statepb.Code_OK {
		err = errors.New(res.Text)
	}
	if err != nil {
		return nil, fmt.Errorf("update the cluster's metadata: %w", err)
	}
	return res, nil
}

// barrier proves that this node still leads. It returns a round that is newer than all earlier ones
// and older than those of later terms.
func (l *Leader) barrier(ctx context.Context) (format.Round, error) {
	number, err := l.commitBarrier(ctx)
	return format.Round{Generation: l.claim.Generation, Number: number}, err
}

func (l *Leader) commitBarrier(ctx context.Context) (index int64, _ error) {
	res, err := l.propose(ctx, &statepb.Command{Body: &statepb.Command_BackupBarrier{BackupBarrier: &statepb.BackupBarrier{}}})
	return int64(res.GetIndex()), err
}
