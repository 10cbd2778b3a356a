package zookeeper

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// This file chooses who assigns a group's partitions. In the shared view, all consumers read one member list
// and run their own assignor, as on Kafka. In a coordinated group, each reads a member view with only itself
// and its partitions, so the coordinator assigns. The group uses member views only if its settings allow
// them and obstacle finds no reason against them.
//
// In the code, gen.row is the published generation (member list, topics and any member views), and live.want is the
// next one, as the registrations call for it. A generation's claims are final once no member will change them.

// mode is the choice between member views and the shared view for a group's next generation, and what is
// known about the members' assignor (assignor.go).
//
// Invariant: if coordinated is set, streams covers every wanted member and sharedBecause is empty.
type mode struct {
	scope
	sched *schedule
	live  *membership
	gen   *generation

	// chooseMode recomputes these.
	coordinated     bool                      // the members get member views
	sharedBecause   string                    // why not, unless the settings are the reason
	streams         map[string]map[string]int // by member and topic; nil unless all members could have member views
	claimsWereFinal bool                      // generation.claimsAreFinal when this was chosen
	granted         int                       // generation.granted at that time
	kafkaCounted    int                       // the number of Kafka-protocol members at that time

	// wasBlocked means that a slow member kept the present members and topics from showing their assignor.
	wasBlocked bool

	// These are stored with each generation.
	assignors     predict.Assignors   // that the members may be configured with
	followsKafka  bool                // the Kafka-protocol members' assignor is the group's
	nonconforming string              // a member that did not follow its member view, or ""
	nonconformity state.Nonconformity // what that member did
}

// restore continues with the previous coordinator's choice. row may be nil.
func (md *mode) restore(row *state.ZooKeeperGroup) {
	md.followsKafka = row.KafkaSide().DecidesAssignor
	md.assignors = predict.AssignorsOf(row)
	if row != nil {
		md.coordinated = row.Coordinated
		md.nonconforming = row.Nonconforming
		md.nonconformity = row.Nonconformity()
	}
}

// blame ends the member views for as long as a member is registered.
func (md *mode) blame(memberID string, nonconformity state.Nonconformity) {
	md.nonconforming = memberID
	md.nonconformity = nonconformity
	md.live.invalidate()
}

// generatedID matches the consumer ID of a JVM consumer that has no consumer.id.
var generatedID = regexp.MustCompile(`^.+-\d{13}-[0-9a-f]{8}$`)

// isOutdated reports whether claims or Kafka-protocol members have changed what chooseMode relied on.
func (md *mode) isOutdated() bool {
	// A borrowed assignor, or one kept from former consumers, lasts only as long as those members.
	reliesOnKafkaMembers := md.followsKafka || md.gen.storesOnlyAssignor()
	if reliesOnKafkaMembers && md.kafkaMemberCount() == 0 {
		return true
	}
	if md.coordinated && !decided(md.assignors) && md.kafkaMemberCount() != md.kafkaCounted {
		return true // range may no longer be even
	}
	// Claims matter only to members that could have member views, and still share one.
	awaitsMemberViews := md.streams != nil && !md.gen.row.HasMemberViews()
	if !awaitsMemberViews {
		return false
	}
	if !md.coordinated && md.isBlocked() {
		return true
	}
	claimsAreFinal := md.gen.claimsAreFinal()
	if claimsAreFinal != md.claimsWereFinal {
		return true
	}
	// A generation also completes by a timeout. Claims after that are new evidence of the assignor, once
	// they cover all partitions and have paused.
	hasLateClaims := md.claimsWereFinal && md.granted != md.gen.granted
	if !hasLateClaims || len(md.gen.missing) > 0 {
		return false
	}
	return md.sched.reached(md.gen.claimedAt + claimsQuiet)
}

// chooseMode chooses the mode for the members and topics in want. changed means that the group has
// changed since its last generation.
func (md *mode) chooseMode(changed bool) {
	md.coordinated = false
	md.sharedBecause = ""
	md.streams = nil
	md.claimsWereFinal = false
	md.kafkaCounted = md.kafkaMemberCount()
	md.forgetBlockade()
	if _, registered := md.live.regs[md.nonconforming]; !registered {
		md.nonconforming = ""
	}
	if !md.gen.hasPublishedMember() { // what their claims showed may not apply to their successors
		md.assignors = md.inheritedAssignors()
		md.gen.endDispute()
	}
	md.followsKafka = md.kafkaMembersDecide(changed)
	setting, _ := md.View.LegacyAssignment(md.name)
	if setting == state.AssignByClient || len(md.live.want.members) == 0 {
		return
	}
	md.sharedBecause = md.obstacle(setting, changed)
	md.coordinated = md.sharedBecause == ""
}

// obstacle returns why the group cannot use member views now, or "". As far as it gets, it also sets
// streams, claimsWereFinal, granted and assignors.
func (md *mode) obstacle(setting string, changed bool) string {
	if why := md.fallbackReason(); why != "" {
		return why
	}
	for _, memberID := range md.live.want.members {
		if why := md.unidentified(memberID, setting); why != "" {
			return "member " + state.Clip(memberID) + " " + why
		}
	}
	err := md.countStreams()
	if err != nil {
		md.streams = nil
		return err.Error()
	}
	if memberID := md.memberWithoutTopics(); memberID != "" {
		md.streams = nil
		return "the topic filter of member " + state.Clip(memberID) + " matches no topic that it may read"
	}
	md.claimsWereFinal = md.gen.claimsAreFinal()
	md.granted = md.gen.granted
	mayAssign := md.inferAssignor(changed)
	if !mayAssign {
		return "the members' claims have not yet shown whether they use range or roundrobin; set " +
			state.LegacyAssignor + " to skip this"
	}
	if md.switchWouldInterrupt() {
		return "the members are finishing a rebalance, after which the coordinator takes over"
	}
	return ""
}

// switchWouldInterrupt reports whether a switch to member views could catch a member in a rebalance. One that
// reads all partitions before the switch, and a member list with only itself after it, claims everything.
func (md *mode) switchWouldInterrupt() bool {
	switch {
	case md.gen.row.HasMemberViews():
		return false // there is no switch
	case md.gen.disputed || md.isBlocked():
		return false // the members' claims conflict, so their rebalance would never end
	case md.gen.hasPublishedMember() && !md.claimsWereFinal:
		return true
	}
	// Without a generation, the rebalances of active members cannot be observed.
	return !isInForce(md.gen.row) && len(md.View.Claimed(md.name)) > 0
}

// memberWithoutTopics returns a member whose filter matches nothing while others have topics, or "". Up to
// 0.10.1, the round-robin assignor fails unless some member that it sees has a topic.
func (md *mode) memberWithoutTopics() string {
	members := md.live.want.members
	hasTopics := func(memberID string) bool { return len(md.streams[memberID]) > 0 }
	without := slices.IndexFunc(members, func(memberID string) bool {
		return !hasTopics(memberID) && hasFilter(md.live.regs[memberID].reg)
	})
	// If no member has a topic, the shared view is no better.
	if without < 0 || !slices.ContainsFunc(members, hasTopics) {
		return ""
	}
	return members[without]
}

// unidentified returns why a member may not get a member view, as a predicate of a sentence, or "".
func (md *mode) unidentified(memberID, setting string) string {
	p := md.live.regs[memberID]
	registrations := 0 // of its session, counted up to 2
	md.View.GroupsOf(id.SessionID(p.session), func(string) bool {
		registrations++
		return registrations < 2
	})
	consumerID := strings.TrimPrefix(memberID, md.name+"_")
	switch {
	case p.reg.Dialect != state.DialectJVM:
		return "uses " + p.reg.Dialect.String()
	case !p.isJVMConsumer(md.name, memberID): // a member view hides partitions, which is safe for no other library
		return "does not register as the JVM consumer does"
	case registrations != 1: // a member view applies to a whole session
		return "has no ZooKeeper session of its own"
	case memberID == md.nonconforming:
		return nonconformityTexts[md.nonconformity]
	case setting == state.AssignAuto && !generatedID.MatchString(consumerID):
		return fmt.Sprintf("has a fixed consumer.id; set %s=%s if it needs no predictable assignment",
			state.LegacyAssignment, state.AssignByCoordinator)
	}
	return ""
}

// countStreams sets streams. It fails if a member's topics are not known exactly.
func (md *mode) countStreams() error {
	type subscription struct {
		key    string
		writer state.Writer // its ACLs apply
	}
	known := map[subscription]map[string]int{} // members with equal subscriptions share a map
	md.streams = map[string]map[string]int{}
	for _, memberID := range md.live.want.members {
		s := subscription{key: md.live.regs[memberID].subscriptionKey}
		if z, ok := md.registrationZnode(memberID); ok {
			s.writer = writerOf(z)
		}
		if known[s] == nil {
			streams, err := md.streamsOf(memberID, s.writer)
			if err != nil {
				return err
			}
			known[s] = streams
		}
		md.streams[memberID] = known[s]
	}
	return nil
}

// streamsOf returns a member's number of streams for each topic that it subscribes to and can consume.
func (md *mode) streamsOf(memberID string, writer state.Writer) (map[string]int, error) {
	reg := md.live.regs[memberID].reg
	sees := md.cfg.Sees.OfWriter(md.View, writer)
	visible := slices.DeleteFunc(slices.Clone(md.live.want.topics), func(topic string) bool { return !sees(topic) })
	members, err := predict.MembersOf([]predict.Consumer{{ID: memberID, Registration: reg}}, visible)
	if err != nil {
		return nil, err
	}
	if hasFilter(reg) && !supportedFor(reg, sees) {
		return nil, fmt.Errorf("the topic filter of member %s is not a supported regular expression",
			state.Clip(memberID))
	}
	// A member may name a topic that it cannot consume. Partitions assigned to it would go unread.
	reads := md.cfg.Reads.OfWriter(md.View, writer)
	streams := members[0].Streams
	maps.DeleteFunc(streams, func(topic string, _ int) bool {
		return !sees(topic) || !reads(topic)
	})
	return streams, nil
}

// nonconformityTexts has what a nonconforming member did, as the predicate of a sentence.
var nonconformityTexts = map[state.Nonconformity]string{
	state.StrayClaims: "did not claim its assigned partitions as the JVM consumer does",
	state.ListenerFailed: "failed to rebalance in a view of its own; " +
		"its rebalance listener may need the whole group's assignment",
}

// isSwitching reports whether the next generation changes who assigns the published members' partitions.
func (md *mode) isSwitching() bool {
	return md.coordinated != md.gen.row.HasMemberViews() && md.gen.hasPublishedMember()
}

// explainMode adds a change of mode to a generation's history entry.
func (md *mode) explainMode(r *statepb.Rebalance, isOnlyChange bool) {
	if !md.isSwitching() {
		return
	}
	_, source := md.View.LegacyAssignment(md.name)
	text := "the members assign the partitions: " + source
	if md.coordinated {
		text = "the coordinator assigns the partitions: " + source
	} else if md.sharedBecause != "" {
		text = "the members assign the partitions: " + md.sharedBecause
	}
	if isOnlyChange {
		r.Cause = "mode"
		r.Text = text
	} else {
		r.Text += "; " + text
	}
}

// storeSharedReason stores the reason for the shared view, for operators and for the next coordinator.
func (md *mode) storeSharedReason() {
	if md.sharedBecause == "" || md.gen.row == nil {
		return
	}
	isStored := md.gen.row.SharedBecause == md.sharedBecause && md.gen.row.Nonconforming == md.nonconforming
	if isStored {
		return
	}
	mayPropose := md.sched.mayPropose()
	if !mayPropose {
		return
	}
	explain := &statepb.ExplainSharedView{Group: md.name, Reason: md.sharedBecause, Nonconforming: md.nonconforming}
	if md.nonconforming != "" && md.View.Level() >= state.GroupFieldsLevel {
		explain.Nonconformity = uint32(md.nonconformity)
	}
	md.sched.propose(&statepb.Command{
		Body: &statepb.Command_ExplainSharedView{ExplainSharedView: explain},
	})
}
