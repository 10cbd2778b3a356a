package zookeeper

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

func TestRefusedMemberIsExpiredOnlyIfItHasGivenUp(t *testing.T) {
	for name, tc := range map[string]struct {
		shortlyBefore func(f *fixture, a, b *consumer) // the expiry
		expired       bool
	}{
		"silent":              {func(*fixture, *consumer, *consumer) {}, true},
		"owns a partition":    {func(_ *fixture, _, b *consumer) { b.own("t", 1) }, false},
		"nothing is unread":   {func(_ *fixture, a, _ *consumer) { a.own("t", 1, 2) }, false},
		"the gate is off":     {func(f *fixture, _, _ *consumer) { f.disable(state.GateGhost) }, false},
		"the next generation": {func(f *fixture, _, _ *consumer) { f.addPartition("t") }, false},
		"has a held request": {func(f *fixture, _, b *consumer) {
			f.stageOffsets(1)
			b.claim("t", 1)
		}, false},
		"the owner may expire": {func(f *fixture, a, _ *consumer) {
			f.cfg.Silence = func(s id.SessionID) time.Duration {
				return map[id.SessionID]time.Duration{a.session: 5 * time.Second}[s]
			}
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.createReadTopic("t", 3)
			a, b := f.startPair(jvmReader)
			a.own("t", 0)
			f.pass(CompleteWithin)
			b.claim("t", 0)
			f.pass(holdLimit)
			b.claim("t", 0)
			f.pass(GaveUpAfter - time.Millisecond)
			tc.shortlyBefore(f, a, b)
			expect(t, "expired early", b.isExpired(), false)
			f.pass(time.Millisecond)
			expect(t, "expired", b.isExpired(), tc.expired)
		})
	}
}

func TestRefusedMemberIsNotExpiredWithoutGenerations(t *testing.T) {
	f := newFixture(t)
	f.disable(state.GateBarrier)
	_, b := newHandover(f, jvmReader)
	for range 2 {
		b.claim("t", 0)
		f.pass(holdLimit)
	}
	f.pass(time.Minute)
	expect(t, "expired", b.isExpired(), false)
}

// Only the deletion of a registration drops its back-off.
func TestBackoffOfAFormerMemberIsNotTracked(t *testing.T) {
	f := newFixture(t)
	_, b := newHandover(f, jvmReader)
	claim := b.claim("t", 0)
	f.deleteZnode(b.path())
	f.pass(holdLimit)
	expect(t, "claim", claim.outcome(), "NODE_EXISTS")
	expect(t, "back-offs", len(f.group().failures.backoffs), 0)
}

// A generation with views cannot complete while the session keeps the partition.
func TestUnregisteredOwnerIsExpiredBeforeViewsConverge(t *testing.T) {
	f := newViewFixture(t)
	f.createTopic("t", 2)
	a, _ := f.startPair(jvmReader)
	a.follow(predict.Range)
	f.deleteZnode(a.path())
	f.pass(GaveUpAfter)
	expect(t, "expired", a.isExpired(), true)
}

func TestUnregisteredSessionIsExpiredOnlyForPartitionsOfTheGroup(t *testing.T) {
	for group, expired := range map[string]bool{"g": true, "other": false} {
		f := newFixture(t)
		f.createReadTopic("t", 1)
		a, b := f.startPair(jvmReader)
		a.registerIn("other", jvmReader)
		f.createParents(state.GroupDir(group) + "/owners/t/0")
		claim := a.claimCommand("t", 0)
		claim.GetClaimOwner().Group = group
		f.must(claim)
		if !expired {
			b.own("t", 0)
		}
		f.deleteZnode(a.path())
		f.pass(time.Minute)
		expect(t, "owner in group "+group+" is expired", a.isExpired(), expired)
	}
}

// Other libraries may share their session with further consumers.
func TestOnlyAJVMConsumerIsExpiredForRefusals(t *testing.T) {
	for registration, expired := range map[string]bool{jvmReader: true, kafkaNodeReader: false, lookalikeReader: false} {
		f := newFixture(t)
		_, b := newHandover(f, registration)
		f.pass(CompleteWithin)
		for range 2 {
			b.claim("t", 0)
			f.pass(holdLimit)
		}
		f.pass(time.Minute)
		expect(t, registration, b.isExpired(), expired)
	}
}

func TestOnlyAJVMConsumerIsExpiredForALostRegistration(t *testing.T) {
	for name, tc := range map[string]struct {
		memberID, registration string
		failover, expired      bool
	}{
		"JVM":                          {"g_a", jvmReader, false, true},
		"JVM, after a failover":        {"g_a", jvmReader, true, true},
		"another format":               {"g_a", lookalikeReader, false, false},
		"another ID, after a failover": {"a", jvmReader, true, false},
	} {
		f := newFixture(t)
		f.createReadTopic("t", 1)
		a := f.connect("")
		a.id = tc.memberID
		a.registerIn("g", tc.registration)
		f.register("b", jvmReader)
		f.pass(CompleteWithin)
		a.own("t", 0)
		f.deleteZnode(a.path())
		if tc.failover {
			f.failover()
		}
		f.pass(time.Minute)
		expect(t, name, a.isExpired(), tc.expired)
	}
}

func TestUnregisteredOwnerIsSparedIfItReleasesOrRegisters(t *testing.T) {
	for name, tc := range map[string]struct {
		reaction func(*consumer)
		expired  bool
	}{
		"nothing":   {func(*consumer) {}, true},
		"releases":  {func(a *consumer) { a.release("t", 0); a.release("t", 1) }, false},
		"registers": {func(a *consumer) { a.registerIn("g", jvmReader) }, false},
	} {
		f, a, _ := newSteadyPair(t)
		f.deleteZnode(a.path())
		f.pass(GaveUpAfter - time.Millisecond)
		tc.reaction(a)
		f.pass(time.Millisecond)
		expect(t, name, a.isExpired(), tc.expired)
	}
}
