package groups

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// lostFault is a way to lose the coordinator.
type lostFault struct {
	name  string
	late  bool // members send their requests just before the fault instead of after it
	begin func(c *harness.Cluster, victim *harness.Node)
	end   func(c *harness.Cluster, victim *harness.Node)
}

func others(c *harness.Cluster, victim *harness.Node, each func(other string)) {
	for _, n := range c.Nodes {
		if n != victim {
			each(n.Name)
		}
	}
}

func heal(c *harness.Cluster, _ *harness.Node) { c.Links.Heal() }

// Clients reach a coordinator that is cut off from the other nodes.
var lostFaults = []lostFault{
	{"killed", true, func(_ *harness.Cluster, n *harness.Node) { n.Kill() }, func(_ *harness.Cluster, n *harness.Node) { n.Start() }},
	{"frozen", false, func(_ *harness.Cluster, n *harness.Node) { n.Pause() }, func(_ *harness.Cluster, n *harness.Node) { n.Resume() }},
	{"cut off", false, func(c *harness.Cluster, n *harness.Node) {
		others(c, n, func(o string) { c.Links.Isolate(n.Name, o) })
	}, heal},
	{"inbound blocked", false, func(c *harness.Cluster, n *harness.Node) {
		others(c, n, func(o string) { c.Links.Cut(o, n.Name) })
	}, heal},
	{"outbound blocked", false, func(c *harness.Cluster, n *harness.Node) {
		others(c, n, func(o string) { c.Links.Cut(n.Name, o) })
	}, heal},
}

// lostSteps are the steps of all protocols at which the coordinator is lost.
var lostSteps = []struct {
	name  string
	brief bool // the state is short-lived, so the scenario starts last
	play  func(*scenario)
}{
	{"classic: FindCoordinator", false, lostFind},
	{"classic: JoinGroup, the first member waits for others", true, lostFirstJoin},
	{"classic: JoinGroup, all but one wait", false, lostAllButOne},
	{"classic: SyncGroup of the leader is under way", false, func(s *scenario) { lostSync(s, true) }},
	{"classic: followers wait for the leader's SyncGroup", false, func(s *scenario) { lostSync(s, false) }},
	{"classic: Heartbeat", false, lostHeartbeat},
	{"classic: OffsetCommit is under way", false, lostCommit},
	{"classic: LeaveGroup is under way", false, lostLeave},
	{"classic: static members are away, the leader among them", false, lostStatic},
	{"cooperative: SyncGroup of the first phase is under way", false, lostAtGate("lead", "follow")},
	{"cooperative: revoked partitions are released", false, lostAtGate("revoke", "heartbeat")},
	{"cooperative: JoinGroup of the second phase, all but one wait", false, lostSecondJoin},
	{"cooperative: SyncGroup of the second phase is under way", false, lostSecondSync},
	{"consumer: the first heartbeat", false, func(s *scenario) { lostFirstBeat(s, s.consumer) }},
	{"consumer: revocation acknowledgment in flight", false, func(s *scenario) { lostRevoked(s, s.consumer, true) }},
	{"consumer: revoked, not yet reassigned", false, func(s *scenario) { lostRevoked(s, s.consumer, false) }},
	{"consumer: leaving", false, func(s *scenario) { lostConsumerLeave(s, s.consumer) }},
	{"consumer: temporary leave in flight", false, func(s *scenario) { lostAway(s, s.consumer, true) }},
	{"consumer: a static member is away", false, func(s *scenario) { lostAway(s, s.consumer, false) }},
	{"streams: the first heartbeat", false, func(s *scenario) { lostFirstBeat(s, s.streamsMember) }},
	{"streams: revocation acknowledgment in flight", false, func(s *scenario) { lostRevoked(s, s.streamsMember, true) }},
	{"streams: revoked, not yet reassigned", false, func(s *scenario) { lostRevoked(s, s.streamsMember, false) }},
	{"streams: leaving", false, func(s *scenario) { lostConsumerLeave(s, s.streamsMember) }},
	{"streams: temporary leave in flight", false, func(s *scenario) { lostAway(s, s.streamsMember, true) }},
	{"streams: a static member is away", false, func(s *scenario) { lostAway(s, s.streamsMember, false) }},
	{"znodes: registration, the settle window is open", true, lostSettle},
	{"znodes: registration is held for a generation", false, func(s *scenario) { lostRegister(s, false) }},
	{"znodes: registration by setData is held", false, func(s *scenario) { lostRegister(s, true) }},
	{"znodes: ids are listed", false, lostList},
	{"znodes: a read of an offset is held", false, lostRead},
	{"znodes: a claim is held", false, lostClaim},
	{"znodes: a release is under way, and a read is held", false, lostRelease},
	{"znodes: an offset is being written", false, lostWrite},
	{"mixed: from an old member to a consumer", false, lostToConsumer},
	{"mixed: from a consumer to an old member", false, lostToZKConsumer},
	{"mixed: a classic member waits for an old one", false, lostToClassic},
}

// TestCoordinatorLost stops one group at each step of each protocol and then fails their
// coordinator. Every group must stabilize with increasing generations. Neither coordinator may
// accept a stale commit, and no ZooKeeper session may expire.
func TestCoordinatorLost(t *testing.T) {
	for _, f := range lostFaults {
		t.Run(strings.ReplaceAll(f.name, " ", "-"), func(t *testing.T) {
			harness.Run(t, func(t *testing.T) { loseCoordinator(t, f) })
		})
	}
}

func loseCoordinator(t *testing.T, f lostFault) {
	c := harness.Start(t, harness.Options{Nodes: 3, Proxied: true})
	harness.CreateTopic(t, c.Brokers(), scenarioTopic, scenarioPartitions, 3, nil)
	details, err := kadm.NewClient(harness.Client(t, c.Brokers())).ListTopics(t.Context(), scenarioTopic)
	if err != nil {
		t.Fatal(err)
	}
	st, begun := newFaultRun(t, c, details[scenarioTopic].ID), time.Now()
	st.holdsLast = f.name == "killed"
	defer st.end()
	for i, step := range lostSteps {
		st.scenarios = append(st.scenarios, &scenario{faultRun: st, name: step.name, group: fmt.Sprint("lost-", i), play: step.play,
			parked: make(chan struct{}), over: make(chan struct{}), quit: make(chan struct{}), owner: map[int32]string{}})
	}
	st.runScenarios(f)
	played := time.Now()
	st.replayStaleCommits(func() { f.end(c, st.victim) })
	now, _ := st.coordinator()
	var longest time.Duration
	for _, s := range st.scenarios {
		if s.hasFailed() {
			continue
		}
		if err := s.checkHistory(now.Admin); err != nil {
			t.Errorf("%s: %v", s.name, err)
		}
		longest = max(longest, s.settled)
		t.Logf("%-62s stable %6v after the election %s", s.name, s.settled.Round(time.Millisecond), s.note)
	}
	t.Logf("%s: new coordinator after %v, discovered %v later; all stable %v after the election; cluster recovered in %v, total %v",
		f.name, st.led.Sub(st.began).Round(time.Millisecond), st.found.Sub(st.led).Round(time.Millisecond), longest.Round(time.Millisecond),
		time.Since(played).Round(time.Millisecond), time.Since(begun).Round(time.Millisecond))
	if limit := 3 * time.Second; longest > limit {
		t.Errorf("%s: a group was stable %v after the election of the next coordinator, limit %v", f.name, longest, limit)
	}
}

// ---- classic ----

// verifyGenerationFencing forces a rebalance and checks that a commit of the previous generation is
// rejected.
func verifyGenerationFencing(s *scenario, members ...*classic) {
	m := members[0]
	id, old := m.identity()
	const offset = 1000
	if code := s.commit(id, old, 0, offset); code != 0 {
		s.fatal("commit in the current generation %d: %v", old, kerr.ErrorForCode(code))
	}
	m.resubscribe()
	s.stable(len(members), func() error {
		if _, now := m.identity(); now <= old {
			return fmt.Errorf("still in generation %d", old)
		}
		return sameGeneration(members...)()
	})
	s.wantCommitRejected(staleCommit{member: id, generation: old, partition: 0, keeps: offset}, kerr.IllegalGeneration)
}

func (s *scenario) threeMembers() (a, b, c *classic) {
	a, b, c = s.classic("a").start(), s.classic("b").start(), s.classic("c").start()
	s.stable(3, sameGeneration(a, b, c))
	return a, b, c
}

func lostFind(s *scenario) {
	s.awaitFault()
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.Version, req.CoordinatorKey = 3, s.group
	p := s.peer()
	p.ask(req) // goes to the failed coordinator unless its successor is known
	p.close()
	a := s.classic("a").start()
	s.stable(1, sameGeneration(a))
	verifyGenerationFencing(s, a)
}

func lostFirstJoin(s *scenario) {
	a := s.classic("a").start()
	p := s.peer()
	s.until("a member waits", func() error {
		if a.joinCount() > 0 { // the join completed between polls
			return nil
		}
		return s.described(p, "PreparingRebalance", 1)
	})
	p.close()
	s.awaitFault()
	if a.is("join") != nil {
		s.note = "(it had been let in before)"
	}
	s.stable(1, sameGeneration(a))
	verifyGenerationFencing(s, a)
}

func lostAllButOne(s *scenario) {
	a, b, c := s.threeMembers()
	c.close("join")
	_, before := a.identity()
	a.resubscribe()
	s.awaitDoing(&a.breakpoints, "join")
	s.awaitDoing(&b.breakpoints, "join")
	s.awaitDoing(&c.breakpoints, "at join")
	s.awaitFault()
	<-s.elected
	c.open("join")
	s.stable(3, sameGeneration(a, b, c))
	if _, now := a.identity(); now <= before {
		s.fatal("generation %d after %d", now, before)
	}
	verifyGenerationFencing(s, a, b, c)
}

// lostSync fails the coordinator during SyncGroup. If sent, the leader's request is in flight;
// otherwise it follows the election.
func lostSync(s *scenario, sent bool) {
	all := []*classic{s.classic("a"), s.classic("b"), s.classic("c")}
	for _, m := range all {
		m.close("lead")
		m.start()
	}
	s.until("two wait for the leader", func() error {
		doing := map[string]int{}
		for _, m := range all {
			for _, what := range []string{"follow", "at lead"} {
				if m.is(what) == nil {
					doing[what]++
				}
			}
		}
		if doing["follow"] != 2 || doing["at lead"] != 1 {
			return fmt.Errorf("%v", doing)
		}
		return nil
	})
	s.awaitFault()
	if !sent {
		<-s.elected
	}
	for _, m := range all {
		m.open("lead")
	}
	s.stable(3, sameGeneration(all...))
	verifyGenerationFencing(s, all...)
}

func lostHeartbeat(s *scenario) {
	a, b, c := s.threeMembers()
	_, before := a.identity()
	s.awaitFault()
	<-s.elected
	s.stable(3, sameGeneration(a, b, c))
	if _, now := a.identity(); now != before {
		s.fatal("the fault caused a rebalance from generation %d to %d", before, now)
	}
	verifyGenerationFencing(s, a, b, c)
}

func lostCommit(s *scenario) {
	a, b, c := s.threeMembers()
	id, generation := a.identity()
	if code := s.commit(id, generation, 1, 40); code != 0 {
		s.fatal("commit: %v", kerr.ErrorForCode(code))
	}
	s.awaitFault()
	if code := s.commit(id, generation, 1, 50); code != 0 {
		s.fatal("retried commit: %v", kerr.ErrorForCode(code))
	}
	<-s.elected
	s.stable(3, sameGeneration(a, b, c))
	if at := s.offset(1); at != 50 {
		s.fatal("committed offset is %d, want 50", at)
	}
	verifyGenerationFencing(s, a, b, c)
	if at := s.offset(1); at != 50 {
		s.fatal("committed offset is %d after a rebalance, want 50", at)
	}
}

func lostLeave(s *scenario) {
	a, b, c := s.threeMembers()
	id, generation := c.identity()
	if code := s.commit(id, generation, 2, 40); code != 0 {
		s.fatal("commit: %v", kerr.ErrorForCode(code))
	}
	s.awaitFault()
	c.leave()
	<-s.elected
	s.stable(2, sameGeneration(a, b))
	s.wantCommitRejected(staleCommit{member: id, generation: generation, partition: 2, keeps: 40}, kerr.UnknownMemberID)
	verifyGenerationFencing(s, a, b)
}

// lostStatic checks that restarted static members regain their partitions without a rebalance, and
// that their old member IDs are fenced.
func lostStatic(s *scenario) {
	all := []*classic{s.classic("a"), s.classic("b"), s.classic("c")}
	static(all...)
	for _, m := range all {
		m.start()
	}
	s.stable(3, sameGeneration(all...))
	leader := slices.IndexFunc(all, (*classic).leads)
	all[0], all[leader] = all[leader], all[0]
	_, generation := all[0].identity()
	ids, parts, joins := []string{}, [][]int32{}, all[2].joinCount()
	for _, m := range all[:2] {
		id, _ := m.identity()
		ids, parts = append(ids, id), append(parts, m.parts())
		m.crash()
	}
	if code := s.commits(staleCommit{member: ids[1], generation: generation, partition: 1, instance: all[1].instance}, 40); code != 0 {
		s.fatal("commit: %v", kerr.ErrorForCode(code))
	}
	s.awaitFault()
	<-s.elected
	for i, m := range all[:2] {
		back := s.classic(m.name + "2")
		back.instance = m.instance
		all[i] = back.start()
	}
	s.stable(3, sameGeneration(all...))
	for i, m := range all[:2] {
		id, now := m.identity()
		if now != generation || !slices.Equal(m.parts(), parts[i]) || id == ids[i] {
			s.fatal("%s is back as %s in generation %d with %v, it was %s in %d with %v", m.name, id, now, m.parts(), ids[i], generation, parts[i])
		}
		s.fenced(m, ids[i], generation)
		s.wantCommitRejected(staleCommit{ids[i], generation, 1, 40, m.instance}, kerr.FencedInstanceID)
	}
	if now := all[2].joinCount(); now != joins {
		s.fatal("the member that stayed joined %d times meanwhile", now-joins)
	}
	verifyGenerationFencing(s, all...)
}

// fenced checks that Heartbeat, SyncGroup and JoinGroup with a replaced member ID get
// FENCED_INSTANCE_ID.
func (s *scenario) fenced(m *classic, memberID string, generation int32) {
	p := s.peer()
	defer p.close()
	beat := kmsg.NewPtrHeartbeatRequest()
	beat.Version, beat.Group, beat.MemberID, beat.InstanceID, beat.Generation = 4, s.group, memberID, m.instance, generation
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Version, sync.Group, sync.MemberID, sync.InstanceID, sync.Generation = 3, s.group, memberID, m.instance, generation
	join := m.joinRequest()
	join.MemberID = memberID
	for _, code := range []int16{p.ask(beat).(*kmsg.HeartbeatResponse).ErrorCode, p.ask(sync).(*kmsg.SyncGroupResponse).ErrorCode,
		p.ask(join).(*kmsg.JoinGroupResponse).ErrorCode} {
		if code != kerr.FencedInstanceID.Code {
			s.fatal("replaced member %s got %v", memberID, kerr.ErrorForCode(code))
		}
	}
}

// ---- cooperative (KIP-429) ----

// cooperatives stabilizes two cooperative members, closes the given breakpoint for all, and starts
// a third.
func (s *scenario) cooperatives(shut string) []*classic {
	all := []*classic{s.classic("a"), s.classic("b"), s.classic("c")}
	for _, m := range all {
		m.cooperative = true
	}
	s.stable(2, sameGeneration(all[0].start(), all[1].start()))
	for _, m := range all {
		m.close(shut)
	}
	all[2].start()
	return all
}

// doing waits until the number of members at each step matches want.
func (s *scenario) doing(all []*classic, want map[string]int) {
	s.until("the members are at their step", func() error {
		got := map[string]int{}
		for _, m := range all {
			for what := range want {
				if m.is(what) == nil {
					got[what]++
				}
			}
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("%v, want %v", got, want)
		}
		return nil
	})
}

func open(all []*classic, gate string) {
	for _, m := range all {
		m.open(gate)
	}
}

// verifyHandover checks that the third member got one partition, and that nobody gave up anything
// else meanwhile.
func (s *scenario) verifyHandover(all []*classic) {
	s.stable(3, sameGeneration(all...))
	var revoked []int32
	for _, m := range all {
		m.state.Lock()
		revoked = append(revoked, m.revoked...)
		m.state.Unlock()
	}
	if !slices.Equal(revoked, all[2].parts()) || len(revoked) != 1 {
		s.fatal("the members revoked %v, but the new member owns %v", revoked, all[2].parts())
	}
	verifyGenerationFencing(s, all...)
}

// lostAtGate fails the coordinator while one member waits at a breakpoint and two are at the step
// others.
func lostAtGate(gate, others string) func(*scenario) {
	return func(s *scenario) {
		all := s.cooperatives(gate)
		s.doing(all, map[string]int{"at " + gate: 1, others: 2})
		s.awaitFault()
		open(all, gate)
		s.verifyHandover(all)
	}
}

func lostSecondJoin(s *scenario) {
	all := s.cooperatives("revoke")
	s.doing(all, map[string]int{"at revoke": 1, "heartbeat": 2})
	all[2].close("join")
	open(all, "revoke")
	s.doing(all, map[string]int{"join": 2, "at join": 1})
	s.awaitFault()
	<-s.elected
	all[2].open("join")
	s.verifyHandover(all)
}

func lostSecondSync(s *scenario) {
	all := s.cooperatives("revoke")
	s.doing(all, map[string]int{"at revoke": 1, "heartbeat": 2})
	for _, m := range all {
		m.close("lead")
	}
	open(all, "revoke")
	s.doing(all, map[string]int{"at lead": 1, "follow": 2})
	s.awaitFault()
	open(all, "lead")
	s.verifyHandover(all)
}

// ---- KIP-848 and KIP-1071 ----

// newMember makes a member of a consumer group, or of a streams group.
type newMember func(name string) *consumer

func lostFirstBeat(s *scenario, member newMember) {
	s.awaitFault()
	a := member("a").start()
	s.stable(1, sameEpoch(a))
	_, epoch := a.assignment()
	if code := s.commit(a.id, epoch, 0, 7); code != 0 {
		s.fatal("commit: %v", kerr.ErrorForCode(code))
	}
	s.wantCommitRejected(staleCommit{member: "nobody", generation: epoch, partition: 0, keeps: 7}, kerr.UnknownMemberID)
}

// lostRevoked fails the coordinator while a hands half its partitions to b. If sent, a's
// acknowledgment is in flight; otherwise it has arrived, but b has no assignment yet.
func lostRevoked(s *scenario, member newMember, sent bool) {
	a, b := member("a").start(), member("b")
	s.stable(1, sameEpoch(a))
	_, old := a.assignment()
	a.close("revoke")
	b.start()
	s.awaitDoing(&a.breakpoints, "at revoke")
	if !sent {
		b.close("beat")
		s.awaitDoing(&b.breakpoints, "at beat")
		a.open("revoke")
		s.until("a has revoked partitions", func() error {
			if own, epoch := a.assignment(); len(own) != scenarioPartitions/2 || epoch == old {
				return fmt.Errorf("a has %v in epoch %d", own, epoch)
			}
			return nil
		})
	}
	s.awaitFault()
	a.open("revoke")
	if !sent {
		<-s.elected
		b.open("beat")
	}
	s.stable(2, sameEpoch(a, b))
	own, epoch := b.assignment()
	if code := s.commit(b.id, epoch, own[0], 60); code != 0 {
		s.fatal("commit: %v", kerr.ErrorForCode(code))
	}
	s.wantCommitRejected(staleCommit{member: a.id, generation: old, partition: own[0], keeps: 60}, kerr.StaleMemberEpoch)
}

func lostConsumerLeave(s *scenario, member newMember) {
	a, b := member("a").start(), member("b").start()
	s.stable(2, sameEpoch(a, b))
	own, epoch := b.assignment()
	if code := s.commit(b.id, epoch, own[0], 40); code != 0 {
		s.fatal("commit: %v", kerr.ErrorForCode(code))
	}
	s.awaitFault()
	b.leave()
	<-s.elected
	s.stable(1, sameEpoch(a))
	s.wantCommitRejected(staleCommit{member: b.id, generation: epoch, partition: own[0], keeps: 40}, kerr.UnknownMemberID)
}

// lostAway checks that a static member regains its partitions after a temporary leave. If sent, the
// leave is in flight during the fault.
func lostAway(s *scenario, member newMember, sent bool) {
	a, b := member("a"), member("b")
	static(a, b)
	s.stable(2, sameEpoch(a.start(), b.start()))
	own, epoch := b.assignment()
	if code := s.commits(staleCommit{member: b.id, generation: epoch, partition: own[0], instance: b.instance}, 40); code != 0 {
		s.fatal("commit: %v", kerr.ErrorForCode(code))
	}
	if !sent {
		b.leaves(-2)
	}
	s.awaitFault()
	if sent {
		b.leaves(-2)
	}
	<-s.elected
	back := member("b2")
	back.instance = b.instance
	back.start()
	s.stable(2, sameEpoch(a, back))
	now, at := back.assignment()
	if _, of := a.assignment(); !slices.Equal(now, own) || !back.streams && (at != epoch || of != epoch) { // a restarted streams member has a new process ID
		s.fatal("the member rejoined with %v in epoch %d (its peer is in epoch %d); before, it owned %v in epoch %d", now, at, of, own, epoch)
	}
	twice := member("b3")
	twice.instance = b.instance
	p := s.peer()
	defer p.close()
	for _, attempt := range []struct {
		m     *consumer
		epoch int32
		want  *kerr.Error
	}{{b, epoch, kerr.FencedInstanceID}, {twice, 0, kerr.UnreleasedInstanceID}} {
		if code := parseHeartbeat(p.ask(attempt.m.request(attempt.epoch))).code; code != attempt.want.Code {
			s.fatal("%s reused the instance ID and got %v", attempt.m.id, kerr.ErrorForCode(code))
		}
	}
	s.wantCommitRejected(staleCommit{b.id, epoch, own[0], 40, b.instance}, kerr.FencedInstanceID, kerr.UnknownMemberID)
}

// ---- znodes ----

func lostSettle(s *scenario) {
	a, b := s.oldConsumer("a", true), s.oldConsumer("b", false)
	a.start()
	b.start()
	for _, m := range []*oldConsumer{a, b} {
		s.until(m.name+" registers", func() error {
			if m.is("") == nil {
				return fmt.Errorf("%s has not begun", m.name)
			}
			return nil
		})
	}
	a.block() // by the failover
	b.block()
	s.awaitFault()
	<-s.elected
	s.stable(2, settled(0, a, b))
	s.verifySessions(a, b)
}

// lostRegister: the first two do not claim, so that the third's registration is held.
func lostRegister(s *scenario, nullFirst bool) {
	a, b, c := s.oldConsumer("a", false), s.oldConsumer("b", true), s.oldConsumer("c", !nullFirst)
	a.close("claim")
	b.close("claim")
	a.start()
	b.start()
	s.awaitDoing(&a.breakpoints, "at claim")
	s.awaitDoing(&b.breakpoints, "at claim")
	c.nullFirst = nullFirst
	a.block()
	b.block()
	c.block()
	c.start()
	what := "register"
	if nullFirst {
		what = "set"
	}
	s.awaitDoing(&c.breakpoints, what)
	s.awaitFault()
	<-s.elected
	if err := c.is(what); err != nil && !c.pastHoldLimit() {
		s.fatal("the registration was not held: %v", err)
	}
	a.open("claim")
	b.open("claim")
	s.stable(3, settled(0, a, b, c))
	s.verifySessions(a, b, c)
}

func lostList(s *scenario) {
	a, b := s.oldConsumer("a", false), s.oldConsumer("b", true)
	a.start()
	b.start()
	s.stable(2, settled(0, a, b))
	reader := s.oldConsumer("c", false) // a member of the group at another node would see the same
	want := []string{a.id, b.id}
	var lists atomic.Int64
	s.members.Go(func() {
		for {
			var names []string
			if err := a.retry("follow", func() (err error) { names, _, err = a.conn.Children(s.ids(), false); return err }); err != nil {
				return
			}
			if slices.Sort(names); !slices.Equal(names, want) {
				s.fatal("ids are listed as %v, want %v", names, want)
			}
			lists.Add(1)
			select {
			case <-s.quit:
				return
			case <-s.elected:
				return
			case <-time.After(50 * time.Millisecond):
			}
		}
	})
	s.awaitFault()
	<-s.elected
	s.stable(2, settled(0, a, b))
	s.verifySessions(a, b)
	s.note = fmt.Sprintf("(%d lists through it)", lists.Load())
	reader.start() // the group can still rebalance
	s.until("a third member has joined", settled(0, a, b, reader))
}

// twoOldConsumers has a own everything, with offset 40 committed, and b join; a does not release,
// and b stops before it reads offsets.
func (s *scenario) twoOldConsumers(prepare func(a, b *oldConsumer)) (a, b *oldConsumer) {
	a, b = s.oldConsumer("a", true), s.oldConsumer("b", false)
	a.start()
	s.stable(1, settled(0, a))
	for p := range int32(scenarioPartitions) {
		a.writeOffset(p, 40)
	}
	a.close("release")
	prepare(a, b)
	b.close("read")
	b.start()
	s.awaitDoing(&a.breakpoints, "at release")
	s.awaitDoing(&b.breakpoints, "at read")
	b.block()
	return a, b
}

func lostRead(s *scenario) {
	a, b := s.twoOldConsumers(func(a, b *oldConsumer) {
		a.state.Lock()
		a.writes = 45
		a.state.Unlock()
	})
	b.open("read")
	s.awaitDoing(&b.breakpoints, "read")
	s.awaitFault()
	<-s.elected
	if err := b.is("read"); err != nil && !b.pastHoldLimit() {
		s.fatal("the offset read was not held: %v", err)
	}
	a.open("release")
	s.stable(2, settled(0, a, b))
	s.verifySessions(a, b)
	b.state.Lock()
	defer b.state.Unlock()
	for p, at := range b.offsets {
		if at != 45 && !b.late {
			s.fatal("b resumes at offset %d of partition %d, but 45 was committed before the handover", at, p)
		}
	}
}

func lostClaim(s *scenario) {
	a, b := s.twoOldConsumers(func(a, b *oldConsumer) {
		b.close("claim")
	})
	s.members.Go(func() { // claim before reading offsets, as wvanbergen/kafka does
		s.until("the claim succeeds", func() error {
			err := b.create("claim", b.owner(3), []byte(b.id+"-0"))
			if err != nil && !b.pastHoldLimit() {
				s.fatal("a claim that was held: %v", err)
			}
			return err
		})
		b.does("claimed")
	})
	s.awaitDoing(&b.breakpoints, "claim")
	s.awaitFault()
	<-s.elected
	if err := b.is("claim"); err != nil {
		s.fatal("the claim was not held: %v", err)
	}
	a.open("release")
	s.awaitDoing(&b.breakpoints, "claimed")
	b.open("read")
	b.open("claim")
	s.stable(2, settled(0, a, b))
	s.verifySessions(a, b)
	b.writeOffset(3, 70)
	a.writeOffset(3, 60) // stale: acknowledged but not applied
	var data []byte
	if err := a.retry("follow", func() (err error) { data, _, err = s.zk.Get(s.offsetNode(3)); return err }); err != nil || string(data) != "70" {
		s.fatal("the offset of a partition that was taken over is %q, %v", data, err)
	}
}

func lostRelease(s *scenario) {
	a, b := s.twoOldConsumers(func(a, b *oldConsumer) {})
	b.open("read")
	s.awaitDoing(&b.breakpoints, "read")
	s.awaitFault()
	a.open("release")
	<-s.elected
	s.stable(2, settled(0, a, b))
	s.verifySessions(a, b)
}

func lostWrite(s *scenario) {
	a := s.oldConsumer("a", true).start()
	s.stable(1, settled(0, a))
	a.writeOffset(0, 40)
	s.awaitFault()
	a.writeOffset(0, 50)
	a.does("follow")
	<-s.elected
	s.stable(1, settled(0, a))
	s.verifySessions(a)
	if at := s.offset(0); at != 50 {
		s.fatal("stored offset is %d, want 50", at)
	}
}

// ---- mixed ----

func lostToConsumer(s *scenario) {
	a := s.oldConsumer("a", true).start()
	s.stable(1, settled(0, a))
	a.close("release")
	m := s.consumer("m").start()
	s.awaitDoing(&a.breakpoints, "at release") // a sees the placeholders but still owns their partitions
	s.awaitFault()
	<-s.elected
	a.open("release")
	s.stable(2, bothHave(a, m))
	s.verifySessions(a)
}

func bothHave(a *oldConsumer, m *consumer) func() error {
	return func() error {
		if err := settled(-1, a)(); err != nil {
			return err
		}
		return sameEpoch(m)()
	}
}

func lostToZKConsumer(s *scenario) {
	m := s.consumer("m").start()
	s.stable(1, sameEpoch(m))
	m.close("revoke")
	a := s.oldConsumer("a", false).start()
	s.awaitDoing(&m.breakpoints, "at revoke") // a's registration is held until m releases a's range
	if err := a.is("register"); err != nil {
		s.fatal("the registration was not held: %v", err)
	}
	s.awaitFault()
	m.open("revoke")
	<-s.elected
	s.stable(2, bothHave(a, m))
	s.verifySessions(a)
	var stat jute.Stat
	if err := a.retry("follow", func() (err error) { _, stat, err = a.conn.Get(a.owner(0)); return err }); err != nil || stat.EphemeralOwner != a.session {
		s.fatal("partition 0 is not the old member's: %v", err)
	}
}

func lostToClassic(s *scenario) {
	a := s.oldConsumer("a", false).start()
	s.stable(1, settled(0, a))
	a.close("release")
	m := s.classic("m").start()
	s.awaitDoing(&a.breakpoints, "at release")
	s.awaitFault()
	<-s.elected
	a.open("release")
	s.stable(2, func() error {
		if err := settled(-1, a)(); err != nil {
			return err
		}
		m.state.Lock()
		defer m.state.Unlock()
		if !m.synced || len(m.have) == 0 {
			return fmt.Errorf("m: synced %v, partitions %v", m.synced, m.have)
		}
		return nil
	})
	s.verifySessions(a)
}
