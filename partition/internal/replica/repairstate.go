package replica

import (
	"fmt"
	"slices"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// repair owns what a replica knows about the soundness of its log, and the repairs under way.
// Replica.mu guards it. failure.go, readable.go, repair.go, drop.go and rebuild.go drive it.
//
// Invariants:
//   - While corruption is known, corruptFrom only decreases. It is forgotten only when the corrupt
//     batches have left the log or were read, or the log is opened again. intactFrom is 0 without corruption.
//   - A log that has lost records is not complete. The loss is forgotten only when it is complete again.
//   - A log that was opened is not complete until it has caught up with a leader or won a comparison.
type repair struct {
	corruptFrom  id.Offset      // first corrupt offset, or -1
	intactFrom   id.Offset      // readable offset after the last corruption found as leader, or 0
	complete     bool           // the log has every committed record, as far as this run can know (compare.go)
	lostBelow    id.Offset      // records up to here were durable and are gone; 0: none known
	tailVerified bool           // the current leader has verified the last batch (log.Tail)
	matchedIn    id.LeaderEpoch // the latest epoch in which the log was known to be a prefix of the leader's

	suspects []id.Offset // unreadable, but not counted as corruption yet (readable.go)

	running  truncation // guarded by appendMu instead
	rebuild  *rebuild   // requested, but not yet processed
	dropping bool       // DropCorrupt is running
}

func newRepair() repair { return repair{corruptFrom: -1} }

func (s *repair) corrupt() bool { return s.corruptFrom >= 0 }

// corruptOrLost reports whether records are known to be corrupt or lost.
func (s *repair) corruptOrLost() bool { return s.corrupt() || s.lostBelow > 0 }

// opened starts over with a log that was just opened.
func (s *repair) opened(lostBelow id.Offset) {
	s.clearCorruption()
	s.complete = false
	s.lostBelow = lostBelow
}

// found records corruption at an offset, and reports whether it is the lowest known.
func (s *repair) found(at id.Offset) (isLowest bool) {
	isLowest = !s.corrupt() || at < s.corruptFrom
	if isLowest {
		s.corruptFrom = at
	}
	return isLowest
}

// suspect adds an offset to the suspects, unless it is one or there are too many.
func (s *repair) suspect(at id.Offset) (added bool) {
	if slices.Contains(s.suspects, at) || len(s.suspects) == maxSuspects {
		return false
	}
	s.suspects = append(s.suspects, at)
	return true
}

func (s *repair) endSuspicion(at id.Offset) {
	s.suspects = slices.DeleteFunc(s.suspects, func(suspect id.Offset) bool { return suspect == at })
}

// readableFrom records where a leader's log can be read again, unless it was repaired meanwhile.
func (s *repair) readableFrom(at id.Offset) {
	if s.corrupt() {
		s.intactFrom = max(s.intactFrom, at)
	}
}

func (s *repair) clearCorruption() {
	s.corruptFrom = -1
	s.intactFrom = 0
}

// deletedBelow forgets corruption that retention has removed entirely.
func (s *repair) deletedBelow(start id.Offset) {
	if max(s.corruptFrom+1, s.intactFrom) <= start {
		s.clearCorruption()
	}
}

// rewritten forgets the corruption after the segment at base was rewritten, unless some was found before it meanwhile.
func (s *repair) rewritten(base id.Offset) {
	if s.corruptFrom >= base {
		s.clearCorruption()
	}
}

// readAgain forgets the corruption after [from, to) was read without an error, unless more was found meanwhile.
func (s *repair) readAgain(from, to id.Offset) (forgotten bool) {
	forgotten = s.corruptFrom == from && s.intactFrom == to
	if forgotten {
		s.clearCorruption()
	}
	return forgotten
}

// truncatedCorruption records that a log that ended at oldEnd was truncated at its corruption.
func (s *repair) truncatedCorruption(oldEnd id.Offset) {
	s.clearCorruption()
	s.complete = false
	s.lostBelow = max(s.lostBelow, oldEnd)
}

// markComplete records that the log has every surviving committed record.
func (s *repair) markComplete() {
	s.complete = true
	s.lostBelow = 0
}

// distrust records that the log may lack committed records.
func (s *repair) distrust() { s.complete = false }

// matched records that the log is a prefix of the leader's in an epoch.
func (s *repair) matched(epoch id.LeaderEpoch) { s.matchedIn = epoch }

// verifiedBy records that the leader of an epoch has accepted a follower's position.
func (s *repair) verifiedBy(epoch id.LeaderEpoch) {
	s.tailVerified = true
	s.matchedIn = epoch
}

func (s *repair) leaderChanged() { s.tailVerified = false }

// describe explains the corruption of l to operators. The remedy depends on whether the replica
// leads as the only one in sync.
func (s *repair) describe(tp id.TopicPartition, l *log.Log, leadsAlone bool) string {
	text := fmt.Sprintf("corrupt from offset %d", s.corruptFrom)
	if leadsAlone && s.intactFrom > max(s.corruptFrom, l.LogStart()) {
		text += fmt.Sprintf("; consumers and followers cannot read past it. "+
			"Start the other brokers that have these records. If there are none, drop only the corrupt batches: %s (try --dry-run first). "+
			"If the disk has no space for that, delete them and ALL OLDER records: %s",
			shell.Barnabas("topic repair", tp.Operand()), shell.Barnabas("topic trim", tp.Operand()).With("--to", s.intactFrom))
	} else {
		text += "; unless another replica repairs it, run " + shell.Barnabas("topic repair", tp.Operand()).Flag("--dry-run").String()
	}
	return text
}

// startTruncation reports whether the caller must carry out due, because it is not running already.
func (s *repair) startTruncation(due truncation) bool {
	if due == (truncation{}) || due == s.running {
		return false
	}
	s.running = due
	return true
}

// endTruncation reports whether t was still the latest one.
func (s *repair) endTruncation(t truncation) (latest bool) {
	latest = s.running == t
	if latest {
		s.running = truncation{}
	}
	return latest
}

func (s *repair) requestRebuild(w *rebuild) { s.rebuild = w }

func (s *repair) takeRebuild() (w *rebuild) {
	w = s.rebuild
	s.rebuild = nil
	return w
}

// startDrop reports whether an operator's repair may start, because no other is running.
func (s *repair) startDrop() bool {
	if s.dropping {
		return false
	}
	s.dropping = true
	return true
}

func (s *repair) endDrop() { s.dropping = false }
