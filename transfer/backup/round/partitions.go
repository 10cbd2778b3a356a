package round

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/transfer/backup/format"
	"github.com/barnabas-mq/barnabas/transfer/backup/upload"
)

const (
	// uploadTimeout ends a request to a broker that is live but stuck, as on a hung disk.
	uploadTimeout = 15 * time.Minute
	livenessPoll  = 250 * time.Millisecond
)

var (
	errOffline = errors.New("it has no leader: see `barnabas cluster doctor`")
	errFenced  = errors.New("it went offline during the upload")
)

// partition is the state of one partition during a round.
type partition struct {
	topic          string
	key            state.TopicIDPartition
	chain          *format.Chain // in the new point
	previousStart  id.Offset     // of the chain before this round
	commit         *statepb.TierCommit
	logLostRecords bool // see upload.Result
	err            error

	// These fields serve repairs; see upload.Task and upload.Result.
	lost       []string
	fallback   format.ManifestRef
	localStart id.Offset
}

// inherit fills p with the topics of v and the chains that they continue, marked partial until an upload
// completes them. A newly restored topic continues the chains of the point that it came from. inherit sets
// p.Deletion if a topic of the previous point is gone, or had records and is now excluded.
func (l *Leader) inherit(ctx context.Context, v *state.View, p *format.Point) (partitions []*partition, err error) {
	previous := chainsOf(l.previous)
	origins := map[string]map[id.TopicID][]format.Chain{}
	for t := range v.Topics {
		if t.Name == state.OffsetsTopic {
			continue
		}
		old, known := previous[t.ID]
		delete(previous, t.ID)
		// After a metadata recovery, a tiered chain may be the only reference to evicted records.
		wasTiered := slices.ContainsFunc(old, func(c format.Chain) bool { return c.Tiered })
		if v.ExcludedFromBackup(t.Name) && !wasTiered {
			hadRecords := slices.ContainsFunc(old, func(c format.Chain) bool { return c.End > 0 })
			p.Deletion = p.Deletion || hadRecords
			p.Topics = append(p.Topics, format.Topic{Name: t.Name, ID: t.ID, Partitions: make([]format.Chain, t.Partitions), Excluded: true})
			continue
		}
		if r, restored := v.TopicRestore(t.ID); restored && !known {
			if origins[r.Point] == nil {
				origins[r.Point], err = l.restoredChains(ctx, r.Point)
				if err != nil {
					return nil, err
				}
			}
			old = origins[r.Point][r.SourceID]
		}
		chains := make([]format.Chain, t.Partitions)
		copy(chains, old)
		for n := range t.Partitions {
			chains[n].Partial = true
			key := state.TopicIDPartition{Topic: t.ID, Partition: n}
			partitions = append(partitions, &partition{topic: t.Name, key: key, chain: &chains[n], previousStart: chains[n].Start})
		}
		p.Topics = append(p.Topics, format.Topic{Name: t.Name, ID: t.ID, Partitions: chains})
	}
	p.Deletion = p.Deletion || len(previous) > 0
	return partitions, nil
}

func chainsOf(p *format.Point) map[id.TopicID][]format.Chain {
	chains := map[id.TopicID][]format.Chain{}
	if p != nil {
		for _, t := range p.Topics {
			chains[t.ID] = t.Partitions
		}
	}
	return chains
}

// restoredChains returns the chains of the point that topics were restored from, if it still exists.
func (l *Leader) restoredChains(ctx context.Context, key string) (map[id.TopicID][]format.Chain, error) {
	p, err := format.ReadPoint(ctx, l.cfg.Store, key)
	if err != nil && !format.IsLost(err) {
		return nil, err
	}
	topics := chainsOf(p)
	for _, chains := range topics {
		for i := range chains {
			// The epoch -1 tells the broker that the chain has never been compared with its log.
			chains[i].LeaderEpoch, chains[i].Draft = -1, nil
		}
	}
	return topics, nil
}

// uploadAll sends each partition to its leader. One that fails keeps its previous chain.
func (l *Leader) uploadAll(ctx context.Context, v *state.View, round format.Round, partitions []*partition) {
	led := map[id.BrokerID][]*partition{}
	for _, p := range partitions {
		row, _ := v.Partition(p.topic, p.key.Partition)
		// A partition has a restore target while its replicas are downloading its records from the store.
		switch target, restoring := v.RestoreTarget(p.key.Topic, p.key.Partition); {
		case restoring && p.chain.End >= target.End: // the chain is what the replicas are downloading
			p.chain.Partial = false
		case restoring:
			p.err = tier.ErrRestoring
		case row.Leader == id.NoBroker:
			p.err = errOffline
		default:
			led[row.Leader] = append(led[row.Leader], p)
		}
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	for broker, partitions := range led {
		req := &upload.Request{Claim: l.claim, Round: round, Barrier: v.Index(), Budget: l.budget()}
		for _, p := range partitions {
			req.Tasks = append(req.Tasks, upload.Task{Topic: p.key.Topic, Partition: p.key.Partition, Previous: *p.chain, Renew: l.repairs[p.key],
				Lost: p.lost, Fallback: p.fallback})
		}
		calls.Go(func() {
			results, err := l.call(ctx, broker, req)
			for i, p := range partitions {
				switch {
				case err != nil:
					p.err = fmt.Errorf("broker %d: %w", broker, err)
				case results[i].Error != "":
					p.err = fmt.Errorf("broker %d: %s", broker, results[i].Error)
				default:
					*p.chain, p.commit = results[i].Chain, results[i].Commit
					p.localStart = results[i].LocalStart
					p.logLostRecords = results[i].LogLostRecords
				}
			}
		})
	}
}

// call sends a request, and abandons it when the broker is fenced.
func (l *Leader) call(ctx context.Context, broker id.BrokerID, req *upload.Request) ([]upload.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, uploadTimeout)
	var watch sync.WaitGroup
	fenced := false
	watch.Go(func() {
		for !fenced && clock.Sleep(ctx, livenessPoll) {
			b, ok := l.cfg.View().Broker(broker)
			fenced = !ok || b.Liveness != state.Live
		}
		cancel()
	})
	results, err := l.cfg.Upload(ctx, broker, req)
	cancel()
	watch.Wait()
	switch {
	case err != nil && fenced:
		return nil, errFenced
	case err == nil && len(results) != len(req.Tasks):
		return nil, fmt.Errorf("it returned %d results for %d partitions", len(results), len(req.Tasks))
	}
	return results, err
}
