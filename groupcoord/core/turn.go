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

// Turn is one call of the coordinator: what it sees, and what it does. All that take part in the call share one.
type Turn struct {
	View *state.View
	Now  time.Duration
	Next time.Duration // the earliest deadline, or earlier

	maxMetadata int
	actions     []Action
	last        RequestID // of the coordinator's own proposals
	told        map[string]time.Duration
}

// NewTurn is for a term that begins.
func NewTurn(cfg *Config) *Turn {
	return &Turn{Next: Never, maxMetadata: cfg.MaxMetadata, last: ownIDs, told: map[string]time.Duration{}}
}

// Begin starts the next call.
func (t *Turn) Begin(v *state.View, now time.Duration) { t.View, t.Now, t.actions = v, now, nil }

// Do adds an action.
func (t *Turn) Do(a Action) { t.actions = append(t.actions, a) }

// Actions are those of this call.
func (t *Turn) Actions() []Action { return t.actions }

// At asks for a call at a moment, which it returns.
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

// KeepsHistory reports whether there is room for what explains groups to people. The log has it in any case.
func (t *Turn) KeepsHistory() bool { return !t.View.FullForHistory(t.maxMetadata) }

// explainAgain is how often the same refusal is told.
const explainAgain = time.Minute

// ExplainRefusal tells people that a member was not let in, in the log and in the group's history.
func (t *Turn) ExplainRefusal(group, member, text string) {
	key := group + "\x00" + member
	if at, ok := t.told[key]; ok && t.Now < at+explainAgain {
		return
	}
	if len(t.told) > 1000 {
		clear(t.told)
	}
	t.told[key] = t.Now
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
