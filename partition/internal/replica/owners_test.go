package replica

import (
	"testing"

	"github.com/barnabas-mq/barnabas/partition/internal/owners"
)

// writers maps each type with protected fields to the type whose methods may write them.
var writers = map[string]string{
	"Metadata": "Metadata", "leadership": "leadership", "leadershipDeps": "leadership", "term": "leadership", "comparison": "leadership",
	"prerequisite": "prerequisite", "isrState": "isrState", "followers": "followers", "ackQueue": "ackQueue", "commitHistory": "commitHistory",
	"retention": "retention", "compactionHold": "compactionHold", "repair": "repair", "faults": "faults", "storage": "storage",
	"wakeups": "wakeups", "proposer": "proposer",
}

// violations are added to the package's source, to show that the check finds them.
var violations = []string{
	`func v1(r *Replica) { r.lead.role = Idle }`,
	`func v2(r *Replica) { term := &r.lead.term; term.resigning = true }`,
	`func v3(r *Replica) { r.repair = repair{} }`,
	`func (ld *leadership) v4() { ld.isr.members[0] = 1 }`,
	`func (ld *leadership) v5() { delete(ld.followers.progress, 1) }`,
	`func (ld *leadership) v6() { ld.store.generation++ }`,
	`func (t *retention) v7(r *Replica) {}`,
}

var ownership = owners.Rules{Package: "replica", Whole: "Replica", Constructor: "newReplica", Writers: writers, Violations: violations}

func TestOnlyOwnersWrite(t *testing.T) { ownership.CheckWrites(t) }
