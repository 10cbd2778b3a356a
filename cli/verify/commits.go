package verify

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// The history of each group is checked with porcupine, a linearizability checker. A failed commit may still
// take effect at any later time, so it is recorded with the Return time math.MaxInt64. A failed fetch is not
// recorded. Each offset is committed at most once to a group, so a fetched value identifies its commit.

const (
	commitsPerGroup = 500 // to keep each history quick to check
	noOffset        = int64(-1)
)

// commits is the workload that commits and fetches one partition's offset.
type commits struct {
	*load

	mu      sync.Mutex
	count   int64
	history map[string][]porcupine.Operation // by group
}

// offsets is a committed offset as a state machine. A commit has the offset as its input, a fetch
// as its output.
var offsets = porcupine.Model{
	Init: func() any { return noOffset },
	Step: func(state, input, output any) (bool, any) {
		if input != nil {
			return true, input
		}
		return output == state, state
	},
	DescribeOperation: func(input, output any) string {
		if input != nil {
			return fmt.Sprint("the commit of ", input)
		}
		return fmt.Sprint("a fetch of ", output)
	},
}

// next returns a unique number for a commit.
func (c *commits) next() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.count++
	return c.count
}

func (c *commits) note(group string, op porcupine.Operation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.history[group] = append(c.history[group], op)
}

// start starts two clients without group membership. After a failure, one rediscovers the
// coordinator. The other keeps using the old one, to catch stale responses when a paused
// coordinator resumes.
func (c *commits) start(context.Context) error {
	c.history = map[string][]porcupine.Operation{}
	succeeded := c.progress.expect("fetches and commits of offsets")
	open := func() (*kgo.Client, error) {
		// No retries: a repeated commit may happen twice. No newer versions: they need topic ids.
		return c.newClient(kgo.RequestRetries(0), kgo.MaxVersions(kversion.V3_6_0()))
	}
	for _, looksAgain := range []bool{true, false} {
		client, err := open()
		if err != nil {
			return err
		}
		c.writers.wg.Go(func() {
			for clock.Sleep(c.writers.ctx, c.paced(20)) {
				if c.fetchAndCommit(kadm.NewClient(client)) {
					succeeded()
				} else if looksAgain {
					client.Close()
					client, _ = open() // the same options succeeded before
				}
			}
			client.Close()
		})
	}
	return nil
}

func (c *commits) fetchAndCommit(admin *kadm.Client) (done bool) {
	n := c.next()
	// Offsets stay small, because a recovery lowers those beyond the log end.
	group, offset := fmt.Sprint(c.name, "-offsets-", n/commitsPerGroup), n%commitsPerGroup
	ctx, cancel := context.WithTimeout(c.writers.ctx, 5*time.Second)
	defer cancel()
	fetched := c.fetchOffset(ctx, admin, group)
	return c.commitOffset(ctx, admin, group, offset) && fetched
}

func (c *commits) commitOffset(ctx context.Context, admin *kadm.Client, group string, offset int64) (done bool) {
	op := porcupine.Operation{Input: offset, Call: c.sinceStart(), Return: math.MaxInt64}
	var one kadm.Offsets
	one.AddOffset(c.recordsTopic, 0, offset, -1)
	if done = admin.CommitAllOffsets(ctx, group, one) == nil; done {
		op.Return = c.sinceStart()
	}
	c.note(group, op)
	return done
}

func (c *commits) fetchOffset(ctx context.Context, admin *kadm.Client, group string) (done bool) {
	op := porcupine.Operation{Output: noOffset, Call: c.sinceStart()}
	all, err := admin.FetchOffsets(ctx, group)
	if err != nil || !all.Ok() {
		return false
	}
	if o, ok := all.Lookup(c.recordsTopic, 0); ok {
		op.Output = o.At
	}
	op.Return = c.sinceStart()
	c.note(group, op)
	return true
}

// verify (C7) checks that offset commits and fetches are linearizable.
func (c *commits) verify(_ context.Context, v *Verdict) error {
	for group, history := range c.history {
		fetched := map[any]bool{}
		for _, op := range history {
			if fetched[op.Output] = true; op.Input != nil && op.Return != math.MaxInt64 {
				v.Commits++
			}
		}
		// An unanswered commit is left out unless its offset was fetched. It fits any order, and would
		// double the search.
		history = slices.DeleteFunc(history, func(op porcupine.Operation) bool { return op.Return == math.MaxInt64 && !fetched[op.Input] })
		checkLinearizable(v, offsets, history, "the offset of group "+group)
		c.traceOperations(offsets, history, group)
	}
	return nil
}

func (c *commits) left() leftovers { return leftovers{groups: slices.Collect(maps.Keys(c.history))} }
