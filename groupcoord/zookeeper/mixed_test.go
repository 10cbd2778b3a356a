package zookeeper

import (
	"fmt"
	"testing"
	"time"
)

// evidence summarizes a group's claims as package coordinator sees them, and checks that both counts agree.
func (f *fixture) evidence(group string) string {
	f.t.Helper()
	f.groups.Begin(f.view(), f.now)
	granted, waiting := f.groups.Claims(group, f.row())
	grantedCount, waitingCount := f.groups.CountClaims(group)
	expect(f.t, "count of granted claims", grantedCount, len(granted))
	expect(f.t, "count of waiting claims", waitingCount, len(waiting))
	return fmt.Sprintf("%d granted, %d waiting, claiming %v", len(granted), len(waiting), f.groups.Claiming(group))
}

// A wrong guess of the assignor gives the Kafka-protocol members partitions that a consumer expects.
func TestClaimsBecomeEvidenceAfterAPauseOrWithCompletion(t *testing.T) {
	f := newFixture(t)
	a, b := newHandover(f, jvmReader)
	f.pass(claimsQuiet)
	expect(t, "with a claim of an earlier generation", f.evidence("g"), "0 granted, 0 waiting, claiming false")
	b.own("t", 1)
	b.claim("t", 0)
	f.pass(claimsQuiet - time.Millisecond)
	expect(t, "with recent claims", f.evidence("g"), "0 granted, 0 waiting, claiming true")
	f.pass(time.Millisecond)
	expect(t, "after a pause", f.evidence("g"), "1 granted, 1 waiting, claiming true")
	f.pass(maxDelay)
	expect(t, "after the refusal", f.evidence("g"), "1 granted, 0 waiting, claiming true")
	a.release("t", 0)
	a.own("t", 0)
	expect(t, "once complete", f.evidence("g"), "2 granted, 0 waiting, claiming false")
	f.pass(claimsQuiet)
	expect(t, "at rest", f.evidence("g"), "2 granted, 0 waiting, claiming false")
	expect(t, "of an unknown group", f.evidence("other"), "0 granted, 0 waiting, claiming false")
}

func TestClaimsBeforeTheFirstGenerationAreNotCounted(t *testing.T) {
	f := newFixture(t)
	f.createReadTopic("t", 1)
	f.register("a", jvmReader).own("t", 0)
	granted, _ := f.groups.CountClaims("g")
	expect(t, "granted claims", granted, 0)
}

func TestGenerationCompletesWhenTheUnclaimedPartitionsFallToPlaceholders(t *testing.T) {
	f := newFixture(t)
	f.createTopic("t", 2)
	f.register("a", jvmReader).own("t", 0)
	f.others.placeholdersGet = []int32{1}
	for _, group := range []string{"other", "g"} {
		f.run(func() { f.groups.Recount(group) })
		expect(t, "complete after a recount of "+group, f.row().Complete, group == "g")
	}
}
