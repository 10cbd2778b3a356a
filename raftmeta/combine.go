package raftmeta

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	queueMaxBytes = 8 << 20          // commands waiting for an entry; beyond it submitters wait
	enqueueLimit  = 2 * time.Second  // how long an entry may wait for raft's main loop
	maxClockStep  = 20 * time.Second // a leader that slept longer adds no more than this

	// An entry costs each node as much as ten commands or more, in system calls and wake-ups. So after one of entryShared commands the next
	// waits for those whose commands it had, whose next ones are to share it: see gather. It waits for no more than entryFilled commands, and
	// not longer than twice what the entry took, or gatherMost.
	lingerMinCommands = 16
	lingerMaxCommands = 64
	maxLinger         = 4 * time.Millisecond
)

// chunk is what goes into one entry together: some commands of one sequence, or one command without a sequence.
type chunk struct {
	data  []byte // elements of Entry.commands
	count int
	// done is told the results, one for each command, or the error; once, by the combiner's goroutine, so it must not block. Nil for
	// sequences, whose results come from the local state.
	done func([]state.Settled, error)
	// here: nobody waits at another node until it shows this, so the next entry may tell followers that this one is committed.
	localOnly bool
}

// combiner makes entries of what waits on the leader, one at a time: what comes meanwhile shares the next. It runs on every node; on a
// follower it refuses what reaches it.
type combiner struct {
	apply        func(data []byte) (outcome, error) // returns when the entry has been applied, or with raft
	notifyCommit func(outcome)                      // before the chunks are answered, for an answer may name the entry
	clock        func() (boot time.Duration, wall time.Time)
	term         func() uint64 // of this node's leadership, 0 when it is not the leader

	wake chan struct{}

	mu      sync.Mutex
	queue   []chunk
	bytes   int           // of what is in queue
	count   int           // commands in it
	enough  int           // wake is for so many, or a full entry
	drained chan struct{} // closed and replaced when the queue was drained
	closed  bool          // run has ended

	// run's goroutine only
	stampTerm   uint64
	stampBoot   time.Duration
	owed        time.Duration // steps whose entries failed
	unannounced outcome       // of the last entry, while followers have not been told that it is committed
}

func newCombiner() *combiner {
	return &combiner{wake: make(chan struct{}, 1), drained: make(chan struct{})}
}

// submit queues a chunk. It waits for room; an error means that nothing was queued.
func (c *combiner) submit(ctx context.Context, stopped <-chan struct{}, k chunk) error {
	for {
		room, err := c.offer(k, queueMaxBytes)
		if room == nil {
			return err
		}
		select {
		case <-room:
		case <-ctx.Done():
			return ctx.Err()
		case <-stopped:
			return ErrStopped
		}
	}
}

// offer queues a chunk if the queue has room up to limit, and ends with a nil channel when it did or never will (the error says so);
// else the channel is closed when there is room.
func (c *combiner) offer(k chunk, limit int) (room chan struct{}, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, ErrStopped
	}
	if c.bytes > 0 && c.bytes+len(k.data) > limit {
		return c.drained, nil
	}
	c.queue = append(c.queue, k)
	c.bytes += len(k.data)
	c.count += k.count
	if c.enoughLocked() {
		select {
		case c.wake <- struct{}{}:
		default:
		}
	}
	return nil, nil
}

func (c *combiner) enoughLocked() bool { return c.count >= c.enough || c.bytes >= entryTarget }

// take removes the chunks of the next entry.
func (c *combiner) take() (ks []chunk, size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := 0
	for n < len(c.queue) && (n == 0 || size+len(c.queue[n].data) <= entryTarget) {
		size += len(c.queue[n].data)
		c.count -= c.queue[n].count
		n++
	}
	ks = c.queue[:n:n]
	c.queue = c.queue[n:]
	if len(c.queue) == 0 {
		c.queue = nil
	}
	c.bytes -= size
	if n > 0 {
		close(c.drained)
		c.drained = make(chan struct{})
	}
	return ks, size
}

// run makes entries until stop; tick is how often an idle leader moves the clock.
func (c *combiner) run(stop <-chan struct{}, tick time.Duration) {
	t := time.NewTicker(tick)
	defer t.Stop()
	busy := false
	for {
		ks, size, ok := c.next(stop, t.C, &busy)
		if !ok {
			c.failAll(ErrStopped)
			return
		}
		begun := time.Now()
		if count := c.propose(ks, size); count >= lingerMinCommands || c.unannounced.index > 0 {
			c.linger(stop, count, time.Since(begun))
		}
	}
}

// gather waits, when an entry of many commands has ended, until most of those who had a command in it or wait already have one in the
// queue. Of 64 proposers that go on as soon as they are answered it makes one entry of nearly all in place of two or three, and the
// proposers are answered earlier for it where processors are short. If they do not come back it has cost no more than twice what the entry took.
//
// After a smaller entry it waits for one command, if followers have not been told of the entry: the next one tells them then.
func (c *combiner) linger(stop <-chan struct{}, count int, took time.Duration) {
	c.mu.Lock()
	c.enough = 1
	if count >= lingerMinCommands {
		c.enough = min((count+c.count)*7/8, lingerMaxCommands)
	}
	select {
	case <-c.wake: // of what is in the queue
	default:
	}
	done := c.enoughLocked()
	c.mu.Unlock()
	if !done {
		limit := time.NewTimer(min(2*took, maxLinger))
		defer limit.Stop()
		select {
		case <-c.wake:
		case <-limit.C:
		case <-stop:
		}
	}
	c.mu.Lock()
	c.enough = 0
	c.mu.Unlock()
}

// next waits for the chunks of the next entry; false at stop.
func (c *combiner) next(stop <-chan struct{}, tick <-chan time.Time, busy *bool) ([]chunk, int, bool) {
	for {
		ks, size := c.take()
		if len(ks) == 0 && c.unannounced.index > 0 {
			c.notifyCommit(c.unannounced)
		}
		c.unannounced = outcome{}
		if len(ks) > 0 {
			*busy = true
			return ks, size, true
		}
		select {
		case <-c.wake:
		case <-tick:
			if !*busy && c.term() != 0 {
				return []chunk{{data: tickChunk, count: 1}}, len(tickChunk), true
			}
			*busy = false
		case <-stop:
			return nil, 0, false
		}
	}
}

var tickChunk = appendCommand(nil, mustMarshal(&statepb.Command{
	Version: 1, Body: &statepb.Command_Tick{Tick: &statepb.Tick{}},
}), 0)

// refuse ends the queue.
func (c *combiner) failAll(err error) {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	for {
		ks, _ := c.take()
		if len(ks) == 0 {
			return
		}
		completeChunks(ks, outcome{}, err)
	}
}

func completeChunks(ks []chunk, o outcome, err error) {
	at := 0
	for _, k := range ks {
		switch {
		case k.done == nil:
		case err != nil:
			k.done(nil, err)
		default:
			k.done(o.settled[at:at+k.count], nil)
		}
		at += k.count
	}
}

// propose takes an entry through raft and answers its chunks. It returns how many commands the entry had, 0 when this node does not lead.
func (c *combiner) propose(ks []chunk, size int) (count int) {
	term := c.term()
	if term == 0 {
		completeChunks(ks, outcome{}, ErrNotLeader)
		return 0
	}
	boot, wall := c.clock()
	step := c.step(term, boot)
	b := make([]byte, 0, size+32)
	b = appendUint(b, fieldClockStep, uint64(step.Milliseconds()))
	b = appendUint(b, fieldWall, uint64(wall.UnixMilli()))
	for _, k := range ks {
		b = append(b, k.data...)
		count += k.count
	}
	o, err := c.apply(b)
	switch {
	case err != nil:
		c.owed += step // the next entry adds it
	case slices.ContainsFunc(ks, func(k chunk) bool { return !k.localOnly }):
		c.notifyCommit(o)
	default:
		c.unannounced = o
	}
	completeChunks(ks, o, proposalError(err))
	return count
}

// step is what the cluster clock moves by: whole milliseconds since this leader's last entry, and nothing in its first. A
// jump beyond maxClockStep is dropped, not caught up.
func (c *combiner) step(term uint64, boot time.Duration) time.Duration {
	owed := c.owed
	c.owed = 0
	if c.stampTerm != term {
		c.stampTerm, c.stampBoot = term, boot
		return 0
	}
	passed := max(boot-c.stampBoot, 0) + owed
	c.stampBoot = boot - passed%time.Millisecond
	return min(passed.Truncate(time.Millisecond), maxClockStep)
}

// proposalError says whether a failed entry may still come true.
func proposalError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	default:
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	}
}
