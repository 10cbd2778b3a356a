package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A command that has an author is recorded here, and nowhere else. Its subjects (audit_subjects.go) are read before
// and after it is applied, and each subject whose facts differ gets an entry. So an entry shows what happened
// rather than what was requested, and a command that is refused or alters nothing has none.

// subject is a resource that a command may change.
type subject struct {
	action       string
	resourceType string
	resource     string
	topic        string // whose offsets the facts are, if the resource is a group
	facts        func(*View) []fact
}

// fact is a named property of a subject. One that is not set is absent.
type fact struct {
	name, value string
	setting     bool // it takes DescribeConfigs to see it
	secret      bool // the history shows only that it changed
}

// hiddenValue replaces a secret.
const hiddenValue = "[hidden]"

func (f fact) shown() *string {
	if f.secret {
		return new(hiddenValue)
	}
	return &f.value
}

// Recorded is a change that an entry has made, for the log of the node that took the request.
type Recorded struct {
	Run   uint64 // Origin.Run
	Entry *AuditEntry
	// Omitted has the values that did not fit into the entry.
	Omitted []*statepb.AuditValue
}

// Parts returns the entry, followed by as many more as its omitted values need.
func (r Recorded) Parts() []*AuditEntry {
	parts, c := []*AuditEntry{r.Entry}, r.Entry.Change
	for rest := r.Omitted; len(rest) > 0; {
		next := BoundedChange(&statepb.AuditChange{Action: c.Action, ResourceType: c.ResourceType, Resource: c.Resource, Topic: c.Topic, Values: rest})
		parts = append(parts, &AuditEntry{WallMs: r.Entry.WallMs, Author: r.Entry.Author, Change: next})
		rest = rest[max(len(next.Values), 1):]
	}
	return parts
}

// Administrative reports whether c is a kind of change that the history records. Only such a command needs an author.
func (v *View) Administrative(c *statepb.Command) bool {
	return v.administrative(c, c.GetOrigin().GetSession())
}

func (v *View) administrative(c *statepb.Command, session int64) bool {
	m := c.GetMulti()
	if m == nil {
		return c.GetRecordChanges() != nil || len(v.subjects(c, session)) > 0
	}
	return slices.ContainsFunc(m.Parts, func(part *statepb.Command) bool { return v.administrative(part, session) }) ||
		slices.ContainsFunc(m.Pipeline, func(step *statepb.PipelineStep) bool { return v.administrative(step.Command, session) })
}

// applyAudited is applyBody, and records what c changes if the enclosing command has an author.
func (s *State) applyAudited(c *statepb.Command, session int64) *statepb.Result {
	origin := s.origin
	if origin.GetAuthor() == nil {
		return s.applyBody(c, session)
	}
	v := s.current()
	subjects := v.subjects(c, session)
	before := make([][]fact, len(subjects))
	for i := range subjects {
		before[i] = subjects[i].facts(v)
	}
	r := s.applyBody(c, session)
	v = s.current()
	for i, sub := range subjects {
		values := differences(before[i], sub.facts(v))
		if len(values) == 0 {
			continue
		}
		change := BoundedChange(&statepb.AuditChange{
			Action: sub.action, ResourceType: sub.resourceType, Resource: sub.resource, Topic: sub.topic, Values: values,
		})
		s.recorded = append(s.recorded, Recorded{origin.Run, s.auditOwner.record(origin.Author, change), values[len(change.Values):]})
	}
	return r
}

// differences returns the facts that have changed or appeared, followed by those that have gone.
func differences(before, after []fact) (values []*statepb.AuditValue) {
	old := make(map[string]fact, len(before))
	for _, f := range before {
		old[f.name] = f
	}
	seen := make(map[string]bool, len(after)) // a command may name a partition twice
	for _, f := range after {
		was, existed := old[f.name]
		switch {
		case seen[f.name]:
		case !existed:
			values = append(values, &statepb.AuditValue{Name: f.name, New: f.shown(), Setting: f.setting})
		case was.value != f.value:
			values = append(values, &statepb.AuditValue{Name: f.name, Old: was.shown(), New: f.shown(), Setting: f.setting})
		}
		seen[f.name] = true
	}
	for _, f := range before {
		if !seen[f.name] {
			values = append(values, &statepb.AuditValue{Name: f.name, Old: f.shown(), Setting: f.setting})
		}
		seen[f.name] = true
	}
	return values
}

// recordChanges stores changes that were made outside the metadata. Their node has logged them.
func (s *auditOwner) recordChanges(c *statepb.RecordChanges) *statepb.Result {
	if s.meta.Level < AuditLevel {
		return s.refuse(statepb.Code_LEVEL, "the history of changes needs feature level %d", AuditLevel)
	}
	if s.origin.GetAuthor() == nil {
		return s.refuse(statepb.Code_INVALID, "a change needs an author")
	}
	for _, change := range c.Changes {
		s.record(s.origin.Author, BoundedChange(change))
	}
	return &statepb.Result{}
}
