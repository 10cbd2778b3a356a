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

// Call holds the inputs of the current Coordinator call and collects its actions. All protocol
// implementations share one Call for a whole Raft term. Begin replaces the inputs and the actions;
// everything else lasts for the term.
type Call struct {
	View *state.View
	Now  time.Duration // the reading of the coordinator's clock, on which all its times are durations
	// Next is when Expire is due. It is never later than a pending deadline. It may be earlier,
	// because At only lowers it: Expire recomputes it from the deadlines that remain.
	Next time.Duration

	actions []Action // of the current call

	maxMetadata    int                      // Config.MaxMetadata
	lastProposalID RequestID                // the last result of NewID
	refusalReports map[string]time.Duration // time of the last report, by group and member
}

// NewCall returns the Call for a new term.
func NewCall(cfg *Config) *Call {
	return &Call{
		Next:           Never,
		maxMetadata:    cfg.MaxMetadata,
		lastProposalID: ownIDs,
		refusalReports: map[string]time.Duration{},
	}
}

// Begin starts the next call.
func (c *Call) Begin(v *state.View, now time.Duration) {
	c.View = v
	c.Now = now
	c.actions = nil // the driver owns the previous call's slice
}

// Do adds an action. The driver executes it after the call returns.
func (c *Call) Do(a Action) { c.actions = append(c.actions, a) }

// Actions returns the actions added since Begin.
func (c *Call) Actions() []Action { return c.actions }

// At schedules an Expire call no later than at. It returns at, for the caller to store as its
// deadline.
func (c *Call) At(at time.Duration) time.Duration {
	c.Next = min(c.Next, at)
	return at
}

// NewID allocates the ID of a proposal that the coordinator originates. It differs from the ID of
// every Request.
func (c *Call) NewID() RequestID {
	c.lastProposalID++
	return c.lastProposalID
}

// Propose adds an action that proposes cmd on behalf of the coordinator itself. It returns the ID
// under which Settled receives the result.
func (c *Call) Propose(cmd *statepb.Command) RequestID {
	id := c.NewID()
	c.Do(Action{Request: id, Propose: cmd})
	return id
}

// KeepsHistory reports whether the metadata has space for rebalance history. Rebalances are logged
// either way.
func (c *Call) KeepsHistory() bool { return !c.View.FullForHistory(c.maxMetadata) }

const (
	// refusalReportInterval is the minimum time between reports of one member's rejection. Rejected
	// members retry indefinitely, and each report may cost a Raft entry.
	refusalReportInterval = time.Minute
	// maxRefusalReports is the size above which Call.refusalReports is emptied. Clients choose its keys.
	maxRefusalReports = 1000
)

// ExplainRefusal records a member's rejection in the log and in the group's history, unless it did
// so within refusalReportInterval. It does not respond to the member.
func (c *Call) ExplainRefusal(group, member, text string) {
	key := group + "\x00" + member
	reportedAt, wasReported := c.refusalReports[key]
	if wasReported && c.Now < reportedAt+refusalReportInterval {
		return
	}
	if len(c.refusalReports) > maxRefusalReports {
		clear(c.refusalReports) // at worst, some members are reported early
	}
	c.refusalReports[key] = c.Now

	c.Do(Action{Note: NewNote("a member was refused: "+text, "group", group, "member", member)})
	if c.KeepsHistory() {
		c.proposeRefusal(group, member, text)
	}
}

// proposeRefusal proposes a history entry for a rejection, at the group's current generation.
func (c *Call) proposeRefusal(group, member, text string) {
	entry := &statepb.Rebalance{Cause: state.CauseRefused, Text: state.Clip(member) + " was refused: " + text}
	row, exists := c.View.Group(group)
	if exists {
		entry.Generation = row.Generation
	}
	refusal := &statepb.ExplainRefusal{Group: group, Rebalance: entry}
	c.Propose(&statepb.Command{Body: &statepb.Command_ExplainRefusal{ExplainRefusal: refusal}})
}
