package lease

import (
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

const (
	// ReadDuration is the length of a read lease, from the start of the leadership check that grants it.
	ReadDuration = 20 * time.Millisecond
	// ReadWait is how long a new Raft leader sends nothing, so that the read leases of earlier terms end first.
	ReadWait = ReadDuration + ReadDuration/10
)

// Read is the Raft leader's read lease. While it lasts, no later term has committed an entry: a voter of the
// confirming quorum elects a successor only after its confirmation, and the successor then waits for ReadWait.
// The zero value holds nothing.
type Read struct {
	term  id.Term
	asked time.Duration
}

// Confirmed records that a quorum has confirmed term in a check that began after asked. Calls may be out of order.
func (r *Read) Confirmed(term id.Term, asked time.Duration) {
	if asked >= r.asked {
		r.term, r.asked = term, asked
	}
}

// Held reports whether the leader of term holds the lease at now. Term 0 stands for a node that does not lead.
func (r Read) Held(term id.Term, now time.Duration) bool {
	//plant:endless-read-lease now = r.asked
	return term != 0 && term == r.term && now-r.asked < ReadDuration
}

// SuccessorMustSend reports whether every successor of leader needs another node to commit an entry, which a read
// lease relies on. A single other voter does not, once the leader has removed itself. Voting keeps a second
// change of the voters from following within a lease.
func SuccessorMustSend[T comparable](leader T, voters []T) bool {
	others := len(voters)
	if slices.Contains(voters, leader) {
		others--
	}
	return others != 1
}
