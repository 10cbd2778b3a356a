package faulttest

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// checker verifies Raft's safety properties as a cluster runs.
type checker struct {
	t     *testing.T
	began time.Time

	mu           sync.Mutex
	leaders      map[uint64]id.DirectoryID // by term
	hashes       map[id.Index]uint64
	created      map[string]bool // the set of acknowledged
	acknowledged []string        // znodes that any node has applied, and so may have shown to a client
	applied      id.Index        // the highest on any node
	reads        int             // that succeeded
	trace        []slog.Record
}

func newChecker(t *testing.T) *checker {
	return &checker{t: t, began: time.Now(), leaders: map[uint64]id.DirectoryID{}, hashes: map[id.Index]uint64{}, created: map[string]bool{}}
}

// watch checks that equal indexes have equal states, and that no state moves backwards.
func (c *checker) watch(p *process) {
	p.Subscribe(func(u raftmeta.Update) {
		index, hash := p.Hash() // of the state before u
		c.mu.Lock()
		defer c.mu.Unlock()
		if known, ok := c.hashes[index]; ok && known != hash {
			c.t.Errorf("%s has a different state at index %d", p.endpoint.id, index)
		}
		c.hashes[index] = hash
		c.applied = max(c.applied, u.View.Index())
		for _, change := range u.Changes {
			path := fmt.Sprint(offsetsDir, "/", change.Partition)
			if change.Kind != state.OffsetCreated {
				path = change.Path
			}
			isWrite := change.Kind == state.OffsetCreated || change.Kind == state.ZnodeCreated
			if isWrite && !c.created[path] {
				c.created[path] = true
				c.acknowledged = append(c.acknowledged, path)
			}
		}
		if u.View.Index() < index {
			c.t.Errorf("the state of %s moved from index %d back to %d", p.endpoint.id, index, u.View.Index())
		}
	})
}

// read checks that a barrier is linearizable: after it, p has every entry that any node had applied before.
// The state is a function of the index, and the log orders all writes, so that covers any read.
func (c *checker) read(p *process, barrier func(context.Context) error) {
	c.mu.Lock()
	want := c.applied
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	err := barrier(ctx)
	if err != nil {
		return
	}
	if got := p.View().Index(); got < want {
		c.t.Errorf("%s has served a stale read at index %d, after a node had applied %d", p.endpoint.id, got, want)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reads++
}

// checkAcknowledged checks that p has every write that was acknowledged before last.
func (c *checker) checkAcknowledged(p *process, last string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, path := range c.acknowledged[:slices.Index(c.acknowledged, last)] {
		if !p.has(path) {
			c.t.Fatalf("%s has lost the acknowledged write %s", p.endpoint.id, path)
		}
	}
	if len(c.leaders) == 0 {
		c.t.Error("no election was observed: has Raft's log message changed?")
	}
}

func (c *checker) tracef(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trace = append(c.trace, slog.Record{Time: time.Now(), Message: "== " + fmt.Sprintf(format, args...)})
}

func (c *checker) printTraceIfFailed() {
	if !c.t.Failed() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.trace[:min(len(c.trace), 2000)] {
		fmt.Fprintf(c.t.Output(), "%7.3f %s %v\n", r.Time.Sub(c.began).Seconds(), r.Message, slices.Collect(r.Attrs))
	}
}

// logWatcher records a process's log, and checks that no term is won twice. The log is the only
// source that reports every election together with its term.
type logWatcher struct {
	*checker
	process *process
}

func (w logWatcher) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelInfo }
func (w logWatcher) WithAttrs([]slog.Attr) slog.Handler           { return w }
func (w logWatcher) WithGroup(string) slog.Handler                { return w }

func (w logWatcher) Handle(_ context.Context, r slog.Record) error {
	node := w.process.endpoint.id
	w.mu.Lock()
	defer w.mu.Unlock()
	for a := range r.Attrs {
		if r.Message == "election won" && a.Key == "term" {
			if other, ok := w.leaders[a.Value.Uint64()]; ok {
				w.t.Errorf("%s and %s both won term %v", other, node, a.Value)
			}
			w.leaders[a.Value.Uint64()] = node
		}
	}
	if !w.process.dead() {
		r.Message = string(node) + " " + r.Message
		w.trace = append(w.trace, r.Clone())
	}
	return nil
}
