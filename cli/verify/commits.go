package verify

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

const (
	commitTurns = 500 // for one group; then the next one begins, so that each history is judged quickly
	noOffset    = int64(-1)
)

// commits are the histories of OffsetCommit and OffsetFetch for one partition, by group.
type commits struct {
	mu      sync.Mutex
	turn    int64
	history map[string][]porcupine.Operation
}

// offsets is a committed offset as a state machine. A commit has the offset as its input, a fetch as its output.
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

// next returns an offset that nobody has committed yet.
func (c *commits) next() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.turn++
	return c.turn
}

func (c *commits) note(group string, op porcupine.Operation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.history[group] = append(c.history[group], op)
}

// startCommits starts two clients that are members of no group, as simple consumers are. When the coordinator is silent, one looks for the next.
// The other keeps asking: it is the first whom a frozen coordinator answers when it wakes up.
func (r *Run) startCommits() error {
	r.commits.history = map[string][]porcupine.Operation{}
	succeeded := r.progress.expect("fetches and commits of offsets")
	open := func() (*kgo.Client, error) {
		// No retries: a repeated commit may happen twice. No newer versions: they need topic ids.
		return r.newClient(kgo.RequestRetries(0), kgo.MaxVersions(kversion.V3_6_0()))
	}
	for _, looksAgain := range []bool{true, false} {
		client, err := open()
		if err != nil {
			return err
		}
		r.writers.wg.Go(func() {
			for pause(r.writers.ctx, r.paced(20)) {
				if r.fetchAndCommit(kadm.NewClient(client)) {
					succeeded()
				} else if looksAgain {
					client.Close()
					client, _ = open() // the options were taken before
				}
			}
			client.Close()
		})
	}
	return nil
}

func (r *Run) fetchAndCommit(admin *kadm.Client) (done bool) {
	offset := r.commits.next()
	group := fmt.Sprint(r.name, "-offsets-", offset/commitTurns)
	ctx, cancel := context.WithTimeout(r.writers.ctx, 5*time.Second)
	defer cancel()
	fetched := r.fetchOffset(ctx, admin, group)
	return r.commitOffset(ctx, admin, group, offset) && fetched
}

func (r *Run) commitOffset(ctx context.Context, admin *kadm.Client, group string, offset int64) (done bool) {
	op := porcupine.Operation{Input: offset, Call: r.sinceStart(), Return: math.MaxInt64}
	var one kadm.Offsets
	one.AddOffset(r.records, 0, offset, -1)
	if done = admin.CommitAllOffsets(ctx, group, one) == nil; done {
		op.Return = r.sinceStart()
	}
	r.commits.note(group, op)
	return done
}

func (r *Run) fetchOffset(ctx context.Context, admin *kadm.Client, group string) (done bool) {
	op := porcupine.Operation{Output: noOffset, Call: r.sinceStart()}
	all, err := admin.FetchOffsets(ctx, group)
	if err != nil || !all.Ok() {
		return false
	}
	if o, ok := all.Lookup(r.records, 0); ok {
		op.Output = o.At
	}
	op.Return = r.sinceStart()
	r.commits.note(group, op)
	return true
}

// judgeCommits (C7): OffsetFetch tells the last commit, in one order that fits with all answers and their times.
func (r *Run) judgeCommits(v *Verdict) {
	for group, history := range r.commits.history {
		fetched := map[any]bool{}
		for _, op := range history {
			if fetched[op.Output] = true; op.Input != nil && op.Return != math.MaxInt64 {
				v.Commits++
			}
		}
		// An unanswered commit is left out unless its offset was fetched. It fits any order, and would double the search.
		history = slices.DeleteFunc(history, func(op porcupine.Operation) bool { return op.Return == math.MaxInt64 && !fetched[op.Input] })
		r.judgeOrder(v, offsets, history, "the offset of group "+group)
	}
}
