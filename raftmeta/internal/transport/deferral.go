package transport

import (
	"cmp"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// An entry of offset commits goes at once to a quorum and to the nodes that wait for it. The other followers get
// it in a batch, which saves them wake-ups and syncs. Only the nodes that wait get its commit notification at once.
// Safety depends on none of this.

const (
	maxDeferral = 4 * time.Millisecond
	// A follower whose acknowledgements take quickAck or longer gets each entry at once, because its readers
	// would wait too long for deferred ones. A longer time than slowAck counts as slowAck.
	quickAck = 3 * time.Millisecond
	slowAck  = 2 * quickAck
	// latencyNoise is a difference between two followers that is not worth a message.
	latencyNoise = 200 * time.Microsecond
	// readersFor is how long nothing is deferred for a follower that has reported a read.
	readersFor = 2 * time.Second
)

// deferral is the part of a pipeline that decides whether entries may wait.
type deferral struct {
	deferring    bool          // the last request told the follower that the next entries may be deferred
	deferrable   bool          // the latest entry was
	latency      time.Duration // a moving average of the time to an acknowledgement
	readersUntil time.Time
}

func (d *deferral) observeLatency(l time.Duration) { d.latency += (min(l, slowAck) - d.latency) / 4 }
func (d *deferral) hasReaders() bool               { return time.Until(d.readersUntil) > 0 }

func (p *pipeline) mayDeferLocked() bool {
	return p.deferrable && p.streaming && p.latency < quickAck && !p.hasReaders()
}

// noteReaders sends the follower all that was deferred.
func (p *pipeline) noteReaders() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.readersUntil, p.due, p.awaited = time.Now().Add(readersFor), p.endLocked(), p.endLocked()
	p.writeDueLocked(false)
}

type deferrableEntry struct {
	data    *byte
	waiting []id.DirectoryID
}

// MayDefer precedes the proposal of an entry for which only the given nodes wait.
func (t *Transport) MayDefer(data []byte, waiting []id.DirectoryID) {
	t.deferrable.Store(&deferrableEntry{&data[0], waiting})
}

// recipient is a follower of an entry that is being stored.
type recipient struct {
	*pipeline
	expected      time.Duration // until its acknowledgement
	waits, atOnce bool
}

// BeforeAppend is called before the local log stores entries. On a leader, it queues a single command for the
// followers. Raft's requests supply all other entries.
func (t *Transport) BeforeAppend(entries []*raft.Log) {
	e := entries[0]
	if len(entries) > 1 || e.Type != raft.LogCommand || !t.leads(e.Term) {
		return
	}
	d := t.deferrable.Swap(nil)
	deferrable := d != nil && len(e.Data) > 0 && d.data == &e.Data[0]
	recipients := make([]recipient, 0, 8)
	for _, p := range t.openPipelines() {
		p.mu.Lock()
		r := recipient{pipeline: p, expected: p.latency}
		r.waits = !deferrable || p.hasReaders() || slices.Contains(d.waiting, id.DirectoryID(p.to.ID))
		r.atOnce = r.waits || !p.deferring
		if len(p.inFlight) > 0 {
			r.expected = max(r.expected, time.Since(p.inFlight[0].at))
		}
		p.mu.Unlock()
		recipients = append(recipients, r)
	}
	slices.SortFunc(recipients, func(a, b recipient) int { return cmp.Compare(a.expected, b.expected) })
	if deferrable {
		completeQuorum(recipients, servers(t.raft))
	}
	for _, r := range recipients {
		r.enqueue(e, deferrable)
	}
}

// completeQuorum adds to the recipients that get an entry at once, until they commit it nearly as soon as all
// would. recipients are in the order of their expected acknowledgements. The leader counts as a voter; while its
// vote is being revoked, the timer completes the quorum.
func completeQuorum(recipients []recipient, members []raft.Server) {
	voters, total := make([]*recipient, 0, 8), 0
	for _, s := range members {
		if s.Suffrage == raft.Voter {
			total++
		}
	}
	for i := range recipients {
		if isVoter(members, recipients[i].to.ID) {
			voters = append(voters, &recipients[i])
		}
	}
	missing := min(total/2, len(voters))
	if missing == 0 {
		return
	}
	limit := voters[missing-1].expected*3/2 + latencyNoise
	for _, r := range voters {
		if r.atOnce && r.expected <= limit {
			missing--
		}
	}
	for _, r := range voters {
		if missing > 0 && !r.atOnce {
			r.atOnce = true
			missing--
		}
	}
}

func isVoter(members []raft.Server, member raft.ServerID) bool {
	return slices.ContainsFunc(members, func(s raft.Server) bool { return s.ID == member && s.Suffrage == raft.Voter })
}

// enqueue skips an entry that does not continue the queue, or finds it full.
func (r recipient) enqueue(e *raft.Log, deferrable bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	isFull := len(r.queue) >= MaxAppendEntries || wireSize(&raft.AppendEntriesRequest{Entries: r.queue}) > maxAppendBytes
	if e.Term != r.term || e.Index != r.endLocked()+1 || isFull {
		return
	}
	r.queue, r.deferrable = append(r.queue, e), deferrable
	hasReaders := r.hasReaders() // since BeforeAppend looked, a read may have ended the deferral
	if r.waits || hasReaders {
		r.awaited = e.Index
	}
	if r.atOnce || hasReaders || !r.deferring {
		r.due = e.Index
	}
	r.writeDueLocked(false)
}
