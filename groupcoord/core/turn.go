package core

import (
	"math"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Never is a deadline that does not come.
const Never = time.Duration(math.MaxInt64)

// RetryAfter is the pause before a proposal whose outcome is unknown is decided again.
const RetryAfter = 100 * time.Millisecond

// Turn holds the inputs of the current Coordinator call and collects its actions. All protocol
// implementations share one Turn.
type Turn struct {
	View *state.View
	Now  time.Duration
	Next time.Duration // the earliest deadline, or earlier

	maxMetadata int
	actions     []Action
	last        RequestID // last ID returned by NewID
	explained   map[string]time.Duration
}

// NewTurn returns the Turn for a new term.
func NewTurn(cfg *Config) *Turn {
	return &Turn{Next: Never, maxMetadata: cfg.MaxMetadata, last: ownIDs, explained: map[string]time.Duration{}}
}

// Begin starts the next call.
func (t *Turn) Begin(v *state.View, now time.Duration) { t.View, t.Now, t.actions = v, now, nil }

// Do adds an action.
func (t *Turn) Do(a Action) { t.actions = append(t.actions, a) }

// Actions returns the actions added since Begin.
func (t *Turn) Actions() []Action { return t.actions }

// At schedules an Expire call no later than at, and returns at.
func (t *Turn) At(at time.Duration) time.Duration {
	t.Next = min(t.Next, at)
	return at
}

// NewID numbers a proposal of the coordinator's own.
func (t *Turn) NewID() RequestID {
	t.last++
	return t.last
}

// Propose proposes a command of the coordinator's own.
func (t *Turn) Propose(cmd *statepb.Command) RequestID {
	id := t.NewID()
	t.Do(Action{Request: id, Propose: cmd})
	return id
}

// KeepsHistory reports whether the metadata has space for rebalance history. Rebalances are logged
// either way.
func (t *Turn) KeepsHistory() bool { return !t.View.FullForHistory(t.maxMetadata) }

// explainAgain is the minimum interval between reports of one member's rejection.
const explainAgain = time.Minute

// ExplainRefusal records a member's rejection in the log and in the group's history.
func (t *Turn) ExplainRefusal(group, member, text string) {
	key := group + "\x00" + member
	if at, ok := t.explained[key]; ok && t.Now < at+explainAgain {
		return
	}
	if len(t.explained) > 1000 {
		clear(t.explained)
	}
	t.explained[key] = t.Now
	t.Do(Action{Note: &Note{"a member was refused: " + text, []any{"group", group, "member", member}}})
	if !t.KeepsHistory() {
		return
	}
	r := &statepb.Rebalance{Cause: "refused", Text: state.Clip(member) + " was refused: " + text}
	if row, ok := t.View.Group(group); ok {
		r.Generation = row.Generation
	}
	t.Propose(&statepb.Command{Body: &statepb.Command_ExplainRefusal{ExplainRefusal: &statepb.ExplainRefusal{Group: group, Rebalance: r}}})
}
