package zookeeper

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// mode is the choice between member views and the shared view for a group's next generation.
type mode struct {
	coordinated   bool
	sharedBecause string                    // why not, unless the settings are the reason
	streams       map[string]map[string]int // by member and topic; only for JVM consumers
	settled       bool                      // Groups.claimsSettled when this was chosen
}

// A member view hides partitions, which is safe only for kafka.consumer.ZookeeperConsumerConnector.
// These are the exact formats that it uses from 0.8.1 to 1.1.
var (
	jvmRegistration = regexp.MustCompile(`(?s)^\{"version":1,"subscription":\{.*\},"pattern":"(static|white_list|black_list)","timestamp":"\d+"\}$`)
	generatedID     = regexp.MustCompile(`^.+-\d{13}-[0-9a-f]{8}$`)
)

// Coordinates reports whether a group's consumers have member views and keep them, or are about to
// get them.
func (c *Groups) Coordinates(group string) bool {
	if g := c.groups[group]; g != nil {
		return g.coordinated
	}
	row, _ := c.View.Legacy(group)
	return row.HasViews()
}

// chooseMode sets g.mode for the members and topics in g.want.
func (c *Groups) chooseMode(g *group) {
	g.mode, g.replan = mode{}, true
	if _, registered := g.regs[g.nonconforming]; !registered {
		g.nonconforming = ""
	}
	if !g.hasPublishedMember() {
		g.assignors, g.disputed = predict.AnyAssignor, false
	}
	setting, _ := c.View.LegacyAssignment(g.name)
	if setting == state.AssignByClient || len(g.want.members) == 0 {
		return
	}
	g.sharedBecause = c.obstacle(g, setting)
	g.coordinated = g.sharedBecause == ""
}

// hasPublishedMember reports whether a member of the published generation is still registered.
func (g *group) hasPublishedMember() bool {
	return slices.ContainsFunc(g.want.members, func(memberID string) bool { return g.row.Shows(memberID) != nil })
}

// obstacle returns why the group cannot use member views now, or "".
func (c *Groups) obstacle(g *group, setting string) string {
	for _, memberID := range g.want.members {
		if why := c.unidentified(g, memberID, setting); why != "" {
			return "member " + state.Clip(memberID) + " " + why
		}
	}
	if err := c.countStreams(g); err != nil {
		g.streams = nil
		return err.Error()
	}
	if memberID := g.memberWithoutTopics(); memberID != "" {
		g.streams = nil
		return "the topic filter of member " + state.Clip(memberID) + " matches no topic that it may read"
	}
	g.settled = c.claimsSettled(g)
	if !c.inferAssignor(g) {
		return "the members' claims have not yet shown whether they use range or roundrobin; set " + state.LegacyAssignor + " to skip this"
	}
	// A member that reads the topics before the switch and the member list after it claims everything.
	claiming := g.hasPublishedMember() && !g.settled
	readsLiveTree := (g.row.Generation() == 0 || g.row.Withdrawn) && len(c.View.Claimed(g.name)) > 0
	if !g.row.HasViews() && !g.disputed && (claiming || readsLiveTree) {
		return "the members are finishing a rebalance, after which the coordinator takes over"
	}
	return ""
}

// memberWithoutTopics returns a member whose filter matches nothing while others have topics, or "". Up to
// 0.10.1, the round-robin assignor fails unless some member that it sees has a topic.
func (g *group) memberWithoutTopics() string {
	without := slices.IndexFunc(g.want.members, func(memberID string) bool {
		return len(g.streams[memberID]) == 0 && g.regs[memberID].reg.Pattern != "static"
	})
	if without < 0 || !slices.ContainsFunc(g.want.members, func(memberID string) bool { return len(g.streams[memberID]) > 0 }) {
		return ""
	}
	return g.want.members[without]
}

// keepsViewMembers reports whether the published members have views, and the next generation has the same.
func (g *group) keepsViewMembers() bool {
	return g.row.HasViews() && len(g.want.members) == len(g.row.Members) &&
		!slices.ContainsFunc(g.want.members, func(memberID string) bool { return g.shownKey(memberID) != g.regs[memberID].key })
}

// unidentified returns why a member may not get a view, as a predicate of a sentence, or "".
func (c *Groups) unidentified(g *group, memberID, setting string) string {
	p, registrations := g.regs[memberID], 0
	c.View.GroupsOf(id.SessionID(p.owner), func(string) bool { registrations++; return registrations < 2 })
	consumerID, prefixed := strings.CutPrefix(memberID, g.name+"_")
	switch {
	case p.reg.Dialect != state.DialectJVM:
		return "uses " + p.reg.Dialect.String()
	case !p.jvmFormat || !prefixed:
		return "does not register as the JVM consumer does"
	case registrations != 1:
		return "has no ZooKeeper session of its own"
	case memberID == g.nonconforming:
		return g.nonconformity
	case setting == state.AssignAuto && !generatedID.MatchString(consumerID):
		return fmt.Sprintf("has a fixed consumer.id; set %s=%s if it needs no predictable assignment", state.LegacyAssignment, state.AssignByCoordinator)
	}
	return ""
}

// countStreams sets g.streams. It fails if a member's topics are not known exactly.
func (c *Groups) countStreams(g *group) error {
	type subscription struct {
		key    string
		writer state.Writer
	}
	known := map[subscription]map[string]int{}
	g.streams = map[string]map[string]int{}
	for _, memberID := range g.want.members {
		p := g.regs[memberID]
		s := subscription{key: p.key}
		if z, ok := c.View.Znode(state.GroupDir(g.name) + "/ids/" + memberID); ok && z.Writer != nil {
			s.writer = *z.Writer
		}
		if known[s] == nil {
			sees := c.cfg.Sees.OfWriter(c.View, s.writer)
			visible := slices.DeleteFunc(slices.Clone(g.want.topics), func(topic string) bool { return !sees(topic) })
			members, err := predict.MembersOf([]predict.Consumer{{ID: memberID, Registration: p.reg}}, visible)
			if err != nil {
				return err
			}
			if p.reg.Pattern != "static" && !supportedFor(p.reg, sees) {
				return fmt.Errorf("the topic filter of member %s is not a supported regular expression", state.Clip(memberID))
			}
			reads := c.cfg.Reads.OfWriter(c.View, s.writer)
			known[s] = members[0].Streams
			maps.DeleteFunc(known[s], func(topic string, _ int) bool { return !sees(topic) || !reads(topic) || !c.View.HasZnodes(topic) })
		}
		g.streams[memberID] = known[s]
	}
	return nil
}

// strayClaim identifies a refused claim, so that a repetition is recognized.
type strayClaim struct {
	takenKey
	view       id.ZXID // MemberView.Changed
	session    id.SessionID
	connection uint64 // the session's attach epoch: clients repeat a request after a reconnect
}

// checkConformance returns the group to the shared view if a claim shows that its member is not a JVM
// consumer. One stray claim proves nothing, since the view may have changed after the member read it.
// Its next attempt reads the view again, and so cannot make the same claim.
func (c *Groups) checkConformance(g *group, h *parked, refused bool) {
	memberID, _ := c.View.MemberOf(h.session, g.name)
	row, _ := c.View.Legacy(g.name)
	view, p := row.ViewOf(memberID), g.progress[memberID]
	session, alive := c.View.Session(h.session)
	if view == nil || p == nil || !alive {
		return
	}
	claim := h.req.Command.GetClaimOwner()
	_, plainName := state.ParsePartition(claim.Name)
	conforms := plainName && claim.Ephemeral && strings.HasPrefix(string(claim.Data), memberID+"-")
	if topic, _ := row.Topic(h.topic); refused && !view.Holds(state.TopicIDPartition{Topic: topic.ID, Partition: h.partition}) {
		stray := strayClaim{takenKey{h.group, h.topic, h.partition}, view.Changed, h.session, session.AttachEpoch}
		conforms = conforms && (stray != p.stray || h.req.Repeat)
		if p.stray.view != stray.view || p.stray.session != stray.session || p.stray.connection != stray.connection {
			p.stray = stray
		}
	}
	if !conforms {
		g.nonconforming, g.nonconformity, g.stale = memberID, strayedFromView, true
	}
}

// The values of views.nonconformity.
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

// viewFailed returns a group to the shared view at the request of a member's node, which has seen the
// member fail in its view.
func (c *Groups) viewFailed(r core.Request, report *statepb.ExplainSharedView) {
	c.Do(core.Action{Request: r.ID, Reply: &statepb.Result{Index: uint64(c.View.Index())}})
	if g := c.groups[report.Group]; g != nil && g.coordinated {
		g.nonconforming, g.nonconformity, g.stale = report.Nonconforming, failedInView, true
		c.turn(g)
	}
}

// explainMode adds a change of mode to a generation's history entry.
func (c *Groups) explainMode(g *group, r *statepb.Rebalance) {
	if g.coordinated == g.row.HasViews() || !g.hasPublishedMember() {
		return
	}
	_, source := c.View.LegacyAssignment(g.name)
	text := "the members assign the partitions: " + source
	if g.coordinated {
		text = "the coordinator assigns the partitions: " + source
	} else if g.sharedBecause != "" {
		text = "the members assign the partitions: " + g.sharedBecause
	}
	if len(g.why) == 0 {
		r.Cause, r.Text = "mode", text
	} else {
		r.Text += "; " + text
	}
}

// turnSharedReason stores the reason for the shared view, for operators and for the next coordinator.
func (c *Groups) turnSharedReason(g *group) {
	if g.sharedBecause == "" || g.row == nil || g.since != core.Never {
		return
	}
	if changed := g.row.SharedBecause != g.sharedBecause || g.row.Nonconforming != g.nonconforming; changed && c.mayPut(g) {
		c.put(g, &statepb.Command{Level: state.Release04Level, Body: &statepb.Command_ExplainSharedView{
			ExplainSharedView: &statepb.ExplainSharedView{Group: g.name, Reason: g.sharedBecause, Nonconforming: g.nonconforming}}})
	}
}

// groupsSharingSession returns the groups with views in which a new registration's session has a member.
func (c *Groups) groupsSharingSession(path string) (groups []*group) {
	if z, ok := c.View.Znode(path); ok {
		c.View.GroupsOf(z.Stat.Session(), func(name string) bool {
			if g := c.groups[name]; g != nil && g.coordinated {
				groups = append(groups, g)
			}
			return true
		})
	}
	return groups
}

// Reconsider chooses every group's mode and targets again, after a change of cluster settings or ACLs.
func (c *Groups) Reconsider() {
	c.toReconsider = slices.Sorted(maps.Keys(c.groups))
	c.reconsiderSome()
}

// maxReconsidered limits the groups of one step, so that requests are served between the steps.
const maxReconsidered = 100

func (c *Groups) reconsiderSome() {
	step := c.toReconsider[:min(len(c.toReconsider), maxReconsidered)]
	if c.toReconsider = c.toReconsider[len(step):]; len(c.toReconsider) > 0 {
		c.At(c.Now)
	}
	for _, name := range step {
		g := c.groups[name]
		if g == nil {
			continue
		}
		if setting, _ := c.View.LegacyAssignment(name); g.coordinated || g.want.hides != nil || setting != state.AssignByClient {
			g.stale = true
			c.turn(g)
		}
	}
}
