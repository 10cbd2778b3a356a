package zookeeper

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/feature"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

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
	coordinated   bool                      // the members get views
	sharedBecause string                    // why not, unless the settings are the reason
	streams       map[string]map[string]int // by member and topic; only for JVM consumers
	settled       bool                      // generation.claimsSettled when this was chosen
	granted       int                       // generation.granted at that time

	// These are stored with each generation.
	assignors     predict.Assignors // that the members may be configured with
	followsKafka  bool              // the Kafka-protocol members' assignor is the group's
	nonconforming string            // see state.Legacy
	nonconformity string            // what that member did, as the predicate of a sentence
}

// restore continues with the previous coordinator's choice. row may be nil.
func (md *mode) restore(row *state.Legacy) {
	md.followsKafka = followedKafka(row)
	if md.assignors = predict.AssignorsOf(row); row != nil {
		md.coordinated, md.nonconforming, md.nonconformity = row.Coordinated, row.Nonconforming, nonconformityOf(row)
	}
}

// blame ends the member views for as long as a member is registered.
func (md *mode) blame(memberID, nonconformity string) {
	md.nonconforming, md.nonconformity = memberID, nonconformity
	md.live.invalidate()
}

// A member view hides partitions, which is safe only for kafka.consumer.ZookeeperConsumerConnector.
// These are the exact formats that it uses from 0.8.1 to 1.1.
var (
	jvmRegistration = regexp.MustCompile(`(?s)^\{"version":1,"subscription":\{.*\},"pattern":"(static|white_list|black_list)","timestamp":"\d+"\}$`)
	generatedID     = regexp.MustCompile(`^.+-\d{13}-[0-9a-f]{8}$`)
)

// isOutdated reports whether claims or Kafka-protocol members have changed what chooseMode relied on.
func (md *mode) isOutdated() bool {
	if reliesOnKafkaMembers := md.followsKafka || md.gen.holdsAssignor(); reliesOnKafkaMembers && md.kafkaMembers() == 0 {
		return true
	}
	if awaitsViews := md.streams != nil && !md.gen.row.HasViews(); !awaitsViews {
		return false
	}
	hasLateClaims := md.settled && md.granted != md.gen.granted && len(md.gen.missing) == 0
	return md.gen.claimsSettled() != md.settled || hasLateClaims && md.sched.reached(md.gen.claimedAt+claimsQuiet)
}

// chooseMode chooses the mode for the members and topics in want. changed means that the group has
// changed since its last generation.
func (md *mode) chooseMode(changed bool) {
	md.coordinated, md.sharedBecause, md.streams, md.settled = false, "", nil, false
	if _, registered := md.live.regs[md.nonconforming]; !registered {
		md.nonconforming = ""
	}
	if !md.gen.hasPublishedMember() {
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

// obstacle returns why the group cannot use member views now, or "".
func (md *mode) obstacle(setting string, changed bool) string {
	if why := md.fallbackReason(); why != "" {
		return why
	}
	for _, memberID := range md.live.want.members {
		if why := md.unidentified(memberID, setting); why != "" {
			return "member " + state.Clip(memberID) + " " + why
		}
	}
	if err := md.countStreams(); err != nil {
		md.streams = nil
		return err.Error()
	}
	if memberID := md.memberWithoutTopics(); memberID != "" {
		md.streams = nil
		return "the topic filter of member " + state.Clip(memberID) + " matches no topic that it may read"
	}
	md.settled, md.granted = md.gen.claimsSettled(), md.gen.granted
	if !md.inferAssignor(changed) {
		return "the members' claims have not yet shown whether they use range or roundrobin; set " + state.LegacyAssignor + " to skip this"
	}
	// A member that reads the topics before the switch and the member list after it claims everything.
	claiming := md.gen.hasPublishedMember() && !md.settled
	readsLiveTree := (md.gen.row.Generation() == 0 || md.gen.row.Withdrawn) && len(md.View.Claimed(md.name)) > 0
	if !md.gen.row.HasViews() && !md.gen.disputed && (claiming || readsLiveTree) {
		return "the members are finishing a rebalance, after which the coordinator takes over"
	}
	return ""
}

// memberWithoutTopics returns a member whose filter matches nothing while others have topics, or "". Up to
// 0.10.1, the round-robin assignor fails unless some member that it sees has a topic.
func (md *mode) memberWithoutTopics() string {
	without := slices.IndexFunc(md.live.want.members, func(memberID string) bool {
		return len(md.streams[memberID]) == 0 && md.live.regs[memberID].reg.Pattern != "static"
	})
	if without < 0 || !slices.ContainsFunc(md.live.want.members, func(memberID string) bool { return len(md.streams[memberID]) > 0 }) {
		return ""
	}
	return md.live.want.members[without]
}

// unidentified returns why a member may not get a view, as a predicate of a sentence, or "".
func (md *mode) unidentified(memberID, setting string) string {
	p, registrations := md.live.regs[memberID], 0
	md.View.GroupsOf(id.SessionID(p.owner), func(string) bool { registrations++; return registrations < 2 })
	consumerID, prefixed := strings.CutPrefix(memberID, md.name+"_")
	switch {
	case p.reg.Dialect != state.DialectJVM:
		return "uses " + p.reg.Dialect.String()
	case !p.jvmFormat || !prefixed:
		return "does not register as the JVM consumer does"
	case registrations != 1:
		return "has no ZooKeeper session of its own"
	case memberID == md.nonconforming:
		return md.nonconformity
	case setting == state.AssignAuto && !generatedID.MatchString(consumerID):
		return fmt.Sprintf("has a fixed consumer.id; set %s=%s if it needs no predictable assignment", state.LegacyAssignment, state.AssignByCoordinator)
	}
	return ""
}

// countStreams sets streams. It fails if a member's topics are not known exactly.
func (md *mode) countStreams() error {
	type subscription struct {
		key    string
		writer state.Writer
	}
	known := map[subscription]map[string]int{}
	md.streams = map[string]map[string]int{}
	for _, memberID := range md.live.want.members {
		p := md.live.regs[memberID]
		s := subscription{key: p.key}
		if z, ok := md.View.Znode(state.GroupDir(md.name) + "/ids/" + memberID); ok && z.Writer != nil {
			s.writer = *z.Writer
		}
		if known[s] == nil {
			sees := md.cfg.Sees.OfWriter(md.View, s.writer)
			visible := slices.DeleteFunc(slices.Clone(md.live.want.topics), func(topic string) bool { return !sees(topic) })
			members, err := predict.MembersOf([]predict.Consumer{{ID: memberID, Registration: p.reg}}, visible)
			if err != nil {
				return err
			}
			if p.reg.Pattern != "static" && !supportedFor(p.reg, sees) {
				return fmt.Errorf("the topic filter of member %s is not a supported regular expression", state.Clip(memberID))
			}
			reads := md.cfg.Reads.OfWriter(md.View, s.writer)
			known[s] = members[0].Streams
			maps.DeleteFunc(known[s], func(topic string, _ int) bool { return !sees(topic) || !reads(topic) || !md.View.HasZnodes(topic) })
		}
		md.streams[memberID] = known[s]
	}
	return nil
}

// The values of mode.nonconformity.
const (
	strayedFromView = "did not claim its assigned partitions as the JVM consumer does"
	failedInView    = "failed to rebalance in a view of its own; its rebalance listener may need the whole group's assignment"
)

// nonconformityOf returns what the nonconforming member of a generation did.
func nonconformityOf(row *state.Legacy) string {
	if strings.HasSuffix(row.SharedBecause, failedInView) {
		return failedInView
	}
	return strayedFromView
}

// explainMode adds a change of mode to a generation's history entry.
func (md *mode) explainMode(r *statepb.Rebalance, isOnlyChange bool) {
	if md.coordinated == md.gen.row.HasViews() || !md.gen.hasPublishedMember() {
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
		r.Cause, r.Text = "mode", text
	} else {
		r.Text += "; " + text
	}
}

// turnSharedReason stores the reason for the shared view, for operators and for the next coordinator.
func (md *mode) turnSharedReason() {
	if md.sharedBecause == "" || md.gen.row == nil {
		return
	}
	if changed := md.gen.row.SharedBecause != md.sharedBecause || md.gen.row.Nonconforming != md.nonconforming; changed && md.sched.mayPut() {
		md.sched.put(&statepb.Command{Level: feature.MemberViews, Body: &statepb.Command_ExplainSharedView{
			ExplainSharedView: &statepb.ExplainSharedView{Group: md.name, Reason: md.sharedBecause, Nonconforming: md.nonconforming}}})
	}
}
