package zookeeper

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func TestJoinWaitsOnlyForOtherMembersOfAnotherLibrary(t *testing.T) {
	for name, tc := range map[string]struct {
		prepare  func(f *fixture)
		admitted bool
	}{
		"registered":                 {func(f *fixture) { f.register("a", jvmReader) }, false},
		"registered, same library":   {func(f *fixture) { f.register("a", pykafkaReader) }, true},
		"registered, same member":    {func(f *fixture) { f.register("b", jvmReader) }, true},
		"in a multi":                 {func(f *fixture) { f.connect("a").joinInMulti(jvmReader) }, false},
		"in a multi, same library":   {func(f *fixture) { f.connect("a").joinInMulti(pykafkaReader) }, true},
		"in a multi, same member":    {func(f *fixture) { f.connect("b").joinInMulti(jvmReader) }, true},
		"in a multi, but unparsable": {func(f *fixture) { f.connect("a").joinInMulti(unparsable) }, true},
		"in flight":                  {joinInFlight("a", jvmReader), false},
		"in flight, same library":    {joinInFlight("a", pykafkaReader), true},
		"in flight, same member":     {joinInFlight("b", jvmReader), true},
		"in flight, but unparsable":  {joinInFlight("a", unparsable), true},
		"a former member's claim in flight": {func(f *fixture) {
			a := f.register("a", jvmReader)
			f.holdRequests = true
			a.claim("t", 0)
			a.leave()
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.createReadTopic("t", 1)
			tc.prepare(f)
			expect(t, "admitted", f.connect("b").join(pykafkaReader).proposed, tc.admitted)
		})
	}
}

func joinInFlight(name, registration string) func(*fixture) {
	return func(f *fixture) {
		f.holdRequests = true
		f.connect(name).join(registration)
	}
}

func TestRepeatedJoinSucceedsOnlyForItsOwnZnode(t *testing.T) {
	for name, tc := range map[string]struct {
		prepare func(f *fixture, join *pb.Command)
		want    string
	}{
		"applied earlier": {func(f *fixture, join *pb.Command) { f.must(join) }, "OK"},
		"another session": {func(f *fixture, _ *pb.Command) { f.register("a", jvmReader) }, "NODE_EXISTS"},
		"other data": {func(f *fixture, join *pb.Command) {
			f.must(join)
			join.GetCreateZnode().Data = []byte(twoTopics)
		}, "NODE_EXISTS"},
		"no session": {func(f *fixture, join *pb.Command) {
			join.Origin = nil
			join.GetCreateZnode().Ephemeral = false
			f.must(join)
		}, "NODE_EXISTS"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.createTopic("t", 1)
			join := f.connect("a").joinCommand(jvmReader)
			tc.prepare(f, join)
			expect(t, "join", f.request(core.Request{Command: join, Repeat: true}).outcome(), tc.want)
		})
	}
}

func TestJoinFailsEvenIfTheConflictingZnodeHasGone(t *testing.T) {
	f := newFixture(t)
	earlier := f.register("a", jvmReader)
	f.holdRequests = true
	join := f.connect("a").join(jvmReader)
	refusal := f.apply(f.held[0].Propose)
	earlier.expire()
	f.settle(join.id, refusal)
	expect(t, "join", join.outcome(), "NODE_EXISTS")
}

func TestJoinIsHeldPastItsDeadlineOnlyWhileTheClientPings(t *testing.T) {
	for silence, want := range map[time.Duration]string{3 * time.Second: "held", 3001 * time.Millisecond: "OK"} {
		f := newFixture(t)
		f.cfg.Silence = func(id.SessionID) time.Duration { return silence }
		f.others.busy = true
		join := f.connect("a").join(jvmReader)
		f.pass(holdLimit - time.Millisecond)
		expect(t, "before the deadline", join.outcome(), "held")
		f.pass(2 * SilenceBeat)
		expect(t, "silent for "+silence.String(), join.outcome(), want)
	}
}

func TestHeldJoinEndsWithItsRegistration(t *testing.T) {
	f := newFixture(t)
	a := f.connect("a")
	join := a.join(jvmReader)
	expect(t, "join", join.outcome(), "held")
	f.together(func() {
		f.deleteZnode(a.path())
		f.register("b", jvmReader)
	})
	expect(t, "join after the deletion", join.outcome(), "OK")
}

func TestJoinAwaitsTheFirstGenerationAfterAWithdrawal(t *testing.T) {
	f := newFixture(t)
	f.startPair(jvmReader)
	f.disable(state.GateBarrier)
	expect(t, "withdrawn", f.row().Withdrawn, true)
	f.others.busy = true
	f.disable("")
	join := f.connect("c").join(jvmReader)
	expect(t, "join", join.outcome(), "held")
	f.others.busy = false
	f.pass(maxDelay)
	expect(t, "join after publication", join.outcome(), "OK")
}

// A consumer that returns after an expiry fetches its former partitions until its join is answered.
func TestReturningJVMConsumerDoesNotWaitForKafkaMembers(t *testing.T) {
	for name, tc := range map[string]struct {
		registration         string
		returns, kafkaMember bool
		want                 string
	}{
		"returns":         {jvmReader, true, true, "OK"},
		"is new":          {jvmReader, false, true, "held"},
		"no Kafka member": {jvmReader, true, false, "held"},
		"another library": {pykafkaReader, true, true, "held"},
		"kafka-node":      {kafkaNodeReader, true, true, "OK"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.createTopic("t", 1)
			f.others.busy = true
			f.register("other", tc.registration)
			if tc.kafkaMember {
				f.kafkaMemberHolds(0)
			}
			if tc.returns {
				f.register("a", tc.registration).expire()
			}
			join := f.connect("a").join(tc.registration)
			f.pass(holdLimit - time.Millisecond)
			expect(t, "before the deadline", join.outcome(), "held")
			f.pass(2 * SilenceBeat)
			expect(t, "afterward", join.outcome(), tc.want)
		})
	}
}

func TestUnparsableRegistrationIsNeitherRejectedNorHeld(t *testing.T) {
	f := newFixture(t)
	f.register("a", pykafkaReader)
	expect(t, "join", f.connect("b").join(unparsable).outcome(), "OK")
}

func TestOwnRegistrationDoesNotHideAnotherLibrary(t *testing.T) {
	f := newFixture(t)
	f.register("a", jvmReader)
	f.register("b", pykafkaReader)
	expect(t, "registered member admitted", f.connect("b").join(pykafkaReader).proposed, false)
	f.deleteZnode("/consumers/g/ids/g_b")
	expect(t, "new member admitted", f.connect("c").join(pykafkaReader).proposed, false)
}

func TestIncompatibleJoinWaitsForTheOtherLibraryToLeave(t *testing.T) {
	for name, tc := range map[string]struct {
		step     func(f *fixture, other *consumer)
		proposed bool
		want     string
	}{
		"before the limit": {func(f *fixture, _ *consumer) { f.pass(CompleteWithin - time.Millisecond) }, false, "held"},
		"at the limit":     {func(f *fixture, _ *consumer) { f.pass(CompleteWithin) }, false, "NODE_EXISTS"},
		"no more pings": {func(f *fixture, _ *consumer) {
			f.cfg.Silence = func(id.SessionID) time.Duration { return time.Minute }
			f.pass(holdLimit)
		}, false, "NODE_EXISTS"},
		"it leaves":       {func(_ *fixture, other *consumer) { other.leave() }, true, "OK"},
		"the gate is off": {func(f *fixture, _ *consumer) { f.disable(state.GateDialect) }, true, "OK"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.createTopic("t", 1)
			other := f.register("a", jvmReader)
			join := f.connect("b").join(pykafkaReader)
			tc.step(f, other)
			if join.proposed {
				f.pass(maxDelay)
			}
			expect(t, "proposed", join.proposed, tc.proposed)
			expect(t, "join", join.outcome(), tc.want)
		})
	}
}

// A client repeats its registration on a new connection if the first one had no response.
func TestSecondRegistrationOfAHeldJoinWaitsWithIt(t *testing.T) {
	f := newFixture(t)
	a := f.connect("a")
	a.join(jvmReader)
	second := a.join(jvmReader)
	expect(t, "before the generation", second.outcome(), "held")
	f.pass(maxDelay)
	expect(t, "with the generation", second.outcome(), "OK")
	expect(t, "a third one", a.join(jvmReader).outcome(), "NODE_EXISTS")
}

func TestJoinIsNotHeldWithoutGenerations(t *testing.T) {
	f := newFixture(t)
	f.disable(state.GateBarrier)
	expect(t, "join", f.connect("a").join(jvmReader).outcome(), "OK")
}

func TestHeldJoinEndsWhenAnotherSessionTakesItsMemberID(t *testing.T) {
	f := newFixture(t)
	a := f.connect("a")
	join := a.join(jvmReader)
	f.together(func() {
		f.deleteZnode(a.path())
		f.register("a", jvmReader)
	})
	expect(t, "join", join.outcome(), "OK")
}
