package faulttest

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta"
)

// checker verifies Raft's safety properties as a cluster runs.
type checker struct {
	t     *testing.T
	began time.Time

	mu           sync.Mutex
	leaders      map[uint64]id.DirectoryID // by term
	hashes       map[id.Index]uint64
	acknowledged []string
	trace        []slog.Record
}

func newChecker(t *testing.T) *checker {
	return &checker{t: t, began: time.Now(), leaders: map[uint64]id.DirectoryID{}, hashes: map[id.Index]uint64{}}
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
		if u.View.Index() < index {
			c.t.Errorf("the state of %s moved from index %d back to %d", p.endpoint.id, index, u.View.Index())
		}
	})
}

func (c *checker) acknowledge(path string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.acknowledged = append(c.acknowledged, path)
}

// checkAcknowledged checks that p has every write that was acknowledged before last.
func (c *checker) checkAcknowledged(p *process, last string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, path := range c.acknowledged[:slices.Index(c.acknowledged, last)] {
		if _, ok := p.View().Znode(path); !ok {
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
