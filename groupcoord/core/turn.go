package core

import (
	"math"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Never stands for the absence of a deadline. It is later than any other.
const Never = time.Duration(math.MaxInt64)

// RetryAfter is the backoff after a proposal with an unknown outcome. The coordinator then decides
// again, from a newer view.
const RetryAfter = 100 * time.Millisecond

// Turn holds the inputs of the current Coordinator call and collects its actions. All protocol
// implementations share one Turn for a whole Raft term. Begin replaces the inputs and the actions;
// everything else lasts for the term.
type Turn struct {
	View *state.View
	Now  time.Duration
	// Next is when Expire is due. It is never later than a pending deadline. It may be earlier,
	// because At only lowers it: Expire recomputes it from the deadlines that remain.
	Next time.Duration

	actions []Action // of the current call

	maxMetadata    int                      // Config.MaxMetadata
	lastProposalID RequestID                // the last result of NewID
	refusalReports map[string]time.Duration // time of the last report, by group and member
}

// NewTurn returns the Turn for a new term.
func NewTurn(cfg *Config) *Turn {
	return &Turn{
		Next:           Never,
		maxMetadata:    cfg.MaxMetadata,
		lastProposalID: ownIDs,
		refusalReports: map[string]time.Duration{},
	}
}

// Begin starts the next call.
func (t *Turn) Begin(v *state.View, now time.Duration) {
	t.View = v
	t.Now = now
	t.actions = nil // the driver owns the previous call's slice
}

// Do adds an action. The driver executes it after the call returns.
func (t *Turn) Do(a Action) { t.actions = append(t.actions, a) }

// Actions returns the actions added since Begin.
func (t *Turn) Actions() []Action { return t.actions }

// At schedules an Expire call no later than at. It returns at, for the caller to store as its
// deadline.
func (t *Turn) At(at time.Duration) time.Duration {
	t.Next = min(t.Next, at)
	return at
}

// NewID allocates the ID of a proposal that the coordinator originates. It differs from the ID of
// every Request.
func (t *Turn) NewID() RequestID {
	t.lastProposalID++
	return t.lastProposalID
}

// Propose adds an action that proposes cmd on behalf of the coordinator itself. It returns the ID
// under which Settled receives the result.
func (t *Turn) Propose(cmd *statepb.Command) RequestID {
	id := t.NewID()
	t.Do(Action{Request: id, Propose: cmd})
	return id
}

// KeepsHistory reports whether the metadata has space for rebalance history. Rebalances are logged
// either way.
func (t *Turn) KeepsHistory() bool { return !t.View.FullForHistory(t.maxMetadata) }

const (
	// refusalReportInterval is the minimum time between reports of one member's rejection. Rejected
	// members retry indefinitely, and each report may cost a Raft entry.
	refusalReportInterval = time.Minute
	// maxRefusalReports is the size above which Turn.refusalReports is emptied. Clients choose its keys.
	maxRefusalReports = 1000
)

// ExplainRefusal records a member's rejection in the log and in the group's history, unless it did
// so within refusalReportInterval. It does not respond to the member.
func (t *Turn) ExplainRefusal(group, member, text string) {
	key := group + "\x00" + member
	reportedAt, wasReported := t.refusalReports[key]
	if wasReported && t.Now < reportedAt+refusalReportInterval {
		return
	}
	if len(t.refusalReports) > maxRefusalReports {
		clear(t.refusalReports) // at worst, some members are reported early
	}
	t.refusalReports[key] = t.Now

	t.Do(Action{Note: NewNote("a member was refused: "+text, "group", group, "member", member)})
	if t.KeepsHistory() {
		t.proposeRefusal(group, member, text)
	}
}

// proposeRefusal proposes a history entry for a rejection, at the group's current generation.
func (t *Turn) proposeRefusal(group, member, text string) {
	entry := &statepb.Rebalance{Cause: "refused", Text: state.Clip(member) + " was refused: " + text}
	row, exists := t.View.Group(group)
	if exists {
		entry.Generation = row.Generation
	}
	refusal := &statepb.ExplainRefusal{Group: group, Rebalance: entry}
	t.Propose(&statepb.Command{Body: &statepb.Command_ExplainRefusal{ExplainRefusal: refusal}})
}
