package zkimport

import (
	"context"
	"sync"

	"github.com/barnabas-mq/barnabas/zkcompat/jute"
)

const (
	maxInFlight   = 4        // transactions under way at once
	maxMultiOps   = 500      // of one
	maxMultiBytes = 60 << 10 // of one: a server takes larger ones one after another
)

// together makes the nodes that wait, many in one transaction: each write of its own would take its own place in the log of the target.
type createBatcher struct {
	mu       sync.Mutex
	waiting  []*pendingCreate
	inFlight int
}

// birth is a node that is to be made.
type pendingCreate struct {
	ctx  context.Context
	part jute.Part
	size int
	done chan struct{}
	code jute.Code
	err  error
}

// make makes a node, with others that wait.
func (im *Import) createBatched(ctx context.Context, part jute.Part) (jute.Code, error) {
	b := &pendingCreate{ctx: ctx, part: part, size: len(part.Record.Append(nil)), done: make(chan struct{})}
	t := &im.batcher
	t.mu.Lock()
	t.waiting = append(t.waiting, b)
	if t.inFlight < maxInFlight {
		t.inFlight++
		go im.drainCreates()
	}
	t.mu.Unlock()
	<-b.done
	return b.code, b.err
}

// fly carries out what waits until nothing does.
func (im *Import) drainCreates() {
	t := &im.batcher
	for {
		t.mu.Lock()
		n := 0
		for size := 0; n < min(len(t.waiting), maxMultiOps) && (n == 0 || size+t.waiting[n].size <= maxMultiBytes); n++ {
			size += t.waiting[n].size
		}
		births := t.waiting[:n:n]
		if t.waiting = t.waiting[n:]; n == 0 {
			t.inFlight--
			t.mu.Unlock()
			return
		}
		t.mu.Unlock()
		im.sendCreates(births)
		for _, b := range births {
			close(b.done)
		}
	}
}

// deliver makes all, or finds out by halves which ones are refused.
func (im *Import) sendCreates(births []*pendingCreate) {
	first := births[0]
	if len(births) == 1 {
		first.code, first.err = im.write(first.ctx, first.part.Op, first.part.Record)
		return
	}
	var all jute.Multi
	for _, b := range births {
		all.Parts = append(all.Parts, b.part)
	}
	a, err := im.target().client.Call(first.ctx, jute.OpMulti, &all)
	if err != nil {
		for _, b := range births {
			b.err = err
		}
		return
	}
	if d := jute.NewDecoder(a.Body); a.Code == jute.OK && jute.Op(d.Int()) != jute.OpError {
		return
	}
	im.sendCreates(births[:len(births)/2])
	im.sendCreates(births[len(births)/2:])
}
