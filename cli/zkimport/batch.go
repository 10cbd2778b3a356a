package zkimport

import (
	"context"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

const (
	maxInFlight   = 4        // concurrent multi requests
	maxMultiOps   = 500      // operations per multi
	maxMultiBytes = 60 << 10 // bytes per multi; the server serializes larger requests
)

// createBatcher combines concurrent creates into multi requests, because each separate write would
// take its own entry in the target's metadata log.
// mu guards both fields. inFlight counts the goroutines in drainCreates, and is positive while a create is
// waiting.
type createBatcher struct {
	mu       sync.Mutex
	waiting  []*pendingCreate
	inFlight int
}

// pendingCreate is a queued create. code and err are valid once done is closed.
type pendingCreate struct {
	ctx  context.Context
	part jute.Part
	size int
	done chan struct{}
	code jute.Code
	err  error
}

// createBatched queues a create and waits for its result.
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

// drainCreates sends batches until the queue is empty.
func (im *Import) drainCreates() {
	t := &im.batcher
	for {
		t.mu.Lock()
		// The first create is taken whatever its size, so that a large one cannot block the queue.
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

// sendCreates sends a batch as one multi. If that fails, it bisects the batch to isolate the
// rejected creates.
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
	// A multi is atomic, and every result of a failed one has the type OpError, so the first decides. After a
	// success, each create keeps the zero code, which is OK.
	if d := jute.NewDecoder(a.Body); a.Code == jute.OK && jute.Op(d.Int()) != jute.OpError {
		return
	}
	im.sendCreates(births[:len(births)/2])
	im.sendCreates(births[len(births)/2:])
}
