// Package stepaside decides whether a node with a fault may give up some of its work. Every such
// action asks Decide, and asks again for as long as it lasts, so that it ends when the node is needed.
// docs/dev/design/partial-failures.md has the table of decisions.
//
// The package is pure. Callers detect the fault, collect the evidence and carry out the action.
package stepaside

// Fault is the reason for stepping aside.
type Fault uint8

const (
	SlowDisk   Fault = iota // the node does all its work, but late
	HungDisk                // an operation has exceeded disk.stall.timeout.ms
	FullDisk                // the node serves reads and deletions, but cannot append
	FailedDisk              // a log is closed after an I/O error, or because its directory was isolated
	BadLink                 // the Raft leader's heartbeats arrive, but its entries do not
	Shutdown                // an operator is stopping the node
)

func (f Fault) String() string {
	return [...]string{"disk is slow", "disk is stalled", "disk is full or rejects writes", "disk has failed", "link loses packets", "controlled shutdown"}[f]
}

// Action is what the node would give up. It determines who the others are.
type Action uint8

const (
	Withdraw Action = iota // all service, or for a slow disk Raft leadership; the others are the voters
	Isolate                // one log directory; the others are the brokers
	Demote                 // its claim to leadership and ISR membership; the others are the brokers
	Transfer               // the leadership of a partition; the others are its electable replicas
	LeaveISR               // its place in an ISR; the others are the members
)

// Condition is what is known about another node's ability to do the work.
type Condition uint8

const (
	// Unknown is the condition of a node that did not respond, or did not understand the request.
	// It counts neither for an action nor against it.
	Unknown Condition = iota
	Working
	Impaired
)

// Tally counts the other nodes by condition.
type Tally struct{ Unknown, Working, Impaired int }

// Add counts one node.
func (t *Tally) Add(c Condition) {
	switch c {
	case Working:
		t.Working++
	case Impaired:
		t.Impaired++
	default:
		t.Unknown++
	}
}

// Situation is the input of Decide.
type Situation struct {
	Fault  Fault
	Action Action
	Others Tally

	Voters  int  // for Withdraw: the number of voters, including this node if it is one
	MinISR  int  // for LeaveISR and Transfer: min.insync.replicas
	Lasting bool // for Isolate: the stall has outlasted an interruption of shared storage
}

// Verdict is the result of Decide.
type Verdict uint8

const (
	// Stay means that the node is needed, even if all others of unknown condition work.
	Stay Verdict = iota
	// Wait means that the evidence does not suffice yet.
	Wait
	// Go means that the others can do the work.
	Go
)

// minRedundantISR is the smallest ISR that survives the loss of a disk.
const minRedundantISR = 2

// Decide reports whether the node may take the action.
func Decide(s Situation) Verdict {
	// required is the number of other nodes that must be working.
	others, required := s.Others, 1
	switch s.Action {
	case Withdraw:
		required = s.Voters/2 + 1
	case Demote:
		required = (others.Unknown+others.Working+others.Impaired)/2 + 1
	case Transfer:
		// If every commit needs a slow node, a transfer gains nothing. Writes would stop until the node
		// has stored the election, and could then be rejected for its lag.
		if s.Fault == SlowDisk {
			required = max(s.MinISR, 1)
		}
	case LeaveISR:
		required = s.requiredISR()
	case Isolate:
		// The node's other directories take no help from the peers. But if most nodes stall, no
		// replica could take over, and every log would have to be recovered.
		if shared := others.Impaired > 0 && others.Impaired >= others.Working; shared && !s.Lasting {
			return Wait
		}
		return Go
	}
	switch {
	case others.Working >= required:
		return Go
	case others.Working+others.Unknown >= required:
		return Wait
	}
	return Stay
}

// requiredISR is the number of working members that must remain.
func (s Situation) requiredISR() int {
	switch s.Fault {
	case SlowDisk: // leaving only gains latency
		return max(s.MinISR, minRedundantISR)
	case FailedDisk: // staying would add nothing, and block reads and deletions
		return 1
	}
	return s.MinISR
}
