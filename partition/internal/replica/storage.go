package replica

import (
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/logdir"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// storage owns a replica's directory, its open log with the high watermark, and its entry in the log
// end checkpoint. mu guards the fields. The methods in this file expect it to be held, except
// currentLog. The others do I/O, and take it where they need it.
//
// Invariants:
//   - hw does not exceed the log end, and decreases only when the log is truncated or reopened.
//   - The checkpoint is lowered before a truncation and marked before a loss, so that only a fault
//     can make it exceed the log (checkpoint.go).
type storage struct {
	*shared
	mu        *sync.Mutex // Replica.mu
	meta      *Metadata
	integrity *integrity
	watch     *wakeups
	dir       *logdir.Dir
	syncer    *syncer // of dir
	path      string

	log                 *log.Log // nil: not open. Replacing it also requires appendMu.
	generation          uint32   // counts how often log was opened
	hw                  id.Offset
	checkpointSuspended bool // see suspendCheckpoint
}

func (st *storage) currentLog() *log.Log {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.log
}

func (st *storage) opened(l *log.Log) {
	st.log = l
	st.hw = max(min(st.hw, l.LogEnd()), l.LogStart())
	st.generation++
}

func (st *storage) closed() { st.log = nil }

// raiseHighWatermark wakes the consumers and reports true if hw is higher than before.
func (st *storage) raiseHighWatermark(hw id.Offset) (raised bool) {
	raised = hw > st.hw
	if raised {
		st.hw = hw
		st.watch.hw.wake()
	}
	return raised
}

func (st *storage) truncatedTo(end id.Offset) {
	st.hw = min(st.hw, end)
	st.watch.hw.wake()
}

// restartedAt records that the log is empty, and that everything below start is committed.
func (st *storage) restartedAt(start id.Offset) {
	st.hw = start
	st.watch.hw.wake()
}
