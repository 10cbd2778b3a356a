package replica

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/partition/log"
)

// integrity is what a replica knows about the soundness of its log. A corrupt log has batches that cannot be read.
// One that has lost records is shorter than it durably was. A complete one is known to have every committed record.
// Replica.mu guards the fields.
//
// Invariants:
//   - While corruption is known, corruptFrom only decreases. It is forgotten only when the corrupt
//     batches have left the log or were read, or the log is opened again. intactFrom is 0 without corruption.
//   - A log that has lost records is not complete. The loss is forgotten only when it is complete again.
//   - A log that was opened is not complete until it has caught up with a leader or won a comparison.
type integrity struct {
	corruptFrom  id.Offset      // first corrupt offset, or -1
	intactFrom   id.Offset      // readable offset after the last corruption found as leader, or 0
	complete     bool           // the log has every committed record, as far as this run can know (compare.go)
	lostBelow    id.Offset      // records up to here were durable and are gone; 0: none known
	tailVerified bool           // the current leader has verified the last batch (log.LastBatch)
	matchedIn    id.LeaderEpoch // the latest epoch in which the log was known to be a prefix of the leader's
}

func newIntegrity() integrity { return integrity{corruptFrom: -1} }

func (s *integrity) corrupt() bool { return s.corruptFrom >= 0 }

// corruptOrLost reports whether records are known to be corrupt or lost.
func (s *integrity) corruptOrLost() bool { return s.corrupt() || s.lostBelow > 0 }

// opened starts over with a log that was just opened.
func (s *integrity) opened(lostBelow id.Offset) {
	s.clearCorruption()
	s.complete = false
	s.lostBelow = lostBelow
}

// found records corruption at an offset, and reports whether it is the lowest known.
func (s *integrity) found(at id.Offset) (isLowest bool) {
	isLowest = !s.corrupt() || at < s.corruptFrom
	if isLowest {
		s.corruptFrom = at
	}
	return isLowest
}

// readableFrom records where a leader's log can be read again, unless it was repaired meanwhile.
func (s *integrity) readableFrom(at id.Offset) {
	if s.corrupt() {
		s.intactFrom = max(s.intactFrom, at)
	}
}

func (s *integrity) clearCorruption() {
	s.corruptFrom = -1
	s.intactFrom = 0
}

// deletedBelow forgets corruption that retention has removed entirely.
func (s *integrity) deletedBelow(start id.Offset) {
	if max(s.corruptFrom+1, s.intactFrom) <= start {
		s.clearCorruption()
	}
}

// rewritten forgets the corruption after the segment at base was rewritten, unless some was found before it meanwhile.
func (s *integrity) rewritten(base id.Offset) {
	if s.corruptFrom >= base {
		s.clearCorruption()
	}
}

// readAgain forgets the corruption after [from, to) was read without an error, unless more was found meanwhile.
func (s *integrity) readAgain(from, to id.Offset) (forgotten bool) {
	forgotten = s.corruptFrom == from && s.intactFrom == to
	if forgotten {
		s.clearCorruption()
	}
	return forgotten
}

// truncatedCorruption records that a log that ended at oldEnd was truncated at its corruption.
func (s *integrity) truncatedCorruption(oldEnd id.Offset) {
	s.clearCorruption()
	s.complete = false
	s.lostBelow = max(s.lostBelow, oldEnd)
}

// markComplete records that the log has every surviving committed record.
func (s *integrity) markComplete() {
	s.complete = true
	s.lostBelow = 0
}

// distrust records that the log may lack committed records.
func (s *integrity) distrust() { s.complete = false }

// matched records that the log is a prefix of the leader's in an epoch.
func (s *integrity) matched(epoch id.LeaderEpoch) { s.matchedIn = epoch }

// verifiedBy records that the leader of an epoch has accepted a follower's position.
func (s *integrity) verifiedBy(epoch id.LeaderEpoch) {
	s.tailVerified = true
	s.matchedIn = epoch
}

func (s *integrity) leaderChanged() { s.tailVerified = false }

// describe explains the corruption of l to operators. The remedy depends on whether the replica
// leads as the only one in sync.
func (s *integrity) describe(tp id.TopicPartition, l *log.Log, leadsAlone bool) string {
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
