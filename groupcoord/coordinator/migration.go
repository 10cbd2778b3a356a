package coordinator

import (
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/classic"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Online migration (KIP-848): the first ConsumerGroupHeartbeat converts a classic group to a
// consumer group. Classic members keep their protocol, but none is the leader. JoinGroup reports
// what a member still owns without waiting for the others, SyncGroup returns its current
// assignment, and Heartbeat returns REBALANCE_IN_PROGRESS when it has partitions to revoke or
// receive. The group converts back when the last consumer protocol member leaves.
//
// A member's target is the set of partitions that the coordinator wants it to have. A conversion edits
// the group's draft (group.Draft), and takes effect once that is applied to the metadata. Comments of the
// form "is GroupMetadataManager.x" name the method of Apache Kafka that a function follows.
//
// c.Others stands for any ZooKeeper-based consumers in the same group, which is then called mixed. A session's JoinBy,
// SyncBy and RevokeBy are the deadlines by which its member must rejoin, sync and revoke.

// migration implements consumer.Migration, and serves the classic members of consumer groups.
type migration struct{ *Coordinator }

// classicSubscription decodes a classic member's metadata for protocol, or else for its first protocol:
// all of them carry the same subscription.
func classicSubscription(m *state.Member, protocol string) (*kmsg.ConsumerMemberMetadata, error) {
	raw := classic.Metadata(m, protocol)
	if raw == nil && len(m.Protocols) > 0 {
		raw = m.Protocols[0].Metadata
	}
	meta, err := decodeSubscription(raw)
	if err != nil {
		return nil, fmt.Errorf("member %s: its subscription is malformed: %w", state.Clip(m.ID), err)
	}
	texts := meta.Topics
	if meta.Rack != nil {
		texts = append(slices.Clone(texts), *meta.Rack)
	}
	if slices.ContainsFunc(texts, func(s string) bool { return !utf8.ValidString(s) }) {
		return nil, fmt.Errorf("member %s: its subscription is not valid UTF-8", state.Clip(m.ID))
	}
	return &meta, nil
}

// RefuseUpgrade returns why a non-empty classic group cannot become a consumer group
// (GroupMetadataManager.validateOnlineUpgrade).
func (c *migration) RefuseUpgrade(g *group.Group) (*kerr.Error, string) {
	no := func(why string) (*kerr.Error, string) {
		return kerr.GroupIDNotFound, "Cannot upgrade classic group " + g.Name + " to consumer group because " + why + "."
	}
	switch {
	case g.IsStreams():
		return kerr.GroupIDNotFound, "Group " + g.Name + " is not a consumer group."
	case !c.Config.Migration.Upgrades():
		return no("online upgrade is disabled")
	case g.ProtocolType() != "consumer":
		return no("the group does not use the consumer embedded protocol")
	case len(g.Members()) > c.Config.ConsumerMaxSize:
		return no("the group size exceeds the consumer group maximum size")
	case needsOwnAssignor(g):
		return no("an unsupported custom assignor is in use. " +
			"Please refer to the documentation or switch to a default assignor before re-attempting the upgrade")
	}
	for _, m := range g.Members() {
		if _, err := classicSubscription(m, g.Current().Protocol); err != nil {
			return no("the embedded consumer protocol is malformed")
		}
	}
	if why := c.conflictingOwner(g); why != "" {
		return no(why)
	}
	return nil, ""
}

// conflictingOwner describes an owner znode for a partition assigned to a classic member, or
// returns "". Tools and unregistered consumers leave such znodes behind. After an upgrade, Apply
// would reject that member's assignment indefinitely.
func (c *migration) conflictingOwner(g *group.Group) (why string) {
	if !c.View.HasOwners(g.Name) {
		return ""
	}
	for _, m := range g.Members() {
		c.assigned(m).Each(func(p state.TopicIDPartition, _ int32) {
			topic := c.TopicName(p.Topic)
			if why == "" && c.View.BindsMembers(c.View.Holding(g.Name, topic, p.Partition).Owner) {
				why = fmt.Sprintf("the znode %s/owners/%s/%d marks the partition as owned: delete the znode if it is stale",
					state.GroupDir(g.Name), topic, p.Partition)
			}
		})
	}
	return why
}

// Upgrade converts a classic group to a consumer group. Members keep their assignments until they
// report what they own. Parked joins and syncs fail, so that their members rejoin.
func (c *migration) Upgrade(g *group.Group, because string) {
	if len(g.Joins) > 0 || g.Rebalance != nil || len(g.Syncs) > 0 {
		c.classic.RefuseAll(g, kerr.RebalanceInProgress)
	}
	d := g.Edit()
	stable := d.Row.State == state.GroupStable
	held := map[state.TopicIDPartition]bool{}
	for _, m := range d.Row.Members {
		c.assigned(m).Each(func(p state.TopicIDPartition, _ int32) { held[p] = true })
	}
	d.Completes, d.Assigns = false, false
	d.KindChanged = true
	d.Row.Consumer = true
	d.Row.Streams = nil
	d.Row.Leader = ""
	d.Row.State = state.GroupStable
	for i, m := range d.Row.Members {
		n := *m
		n.Consumer = c.convert(m, &d.Row, stable, held)
		n.Assignment = nil
		d.Row.Members[i] = &n
	}
	if len(d.Row.Members) > 0 {
		c.Do(core.Action{
			Note: core.NewNote("converting classic group to consumer group",
				"group", g.Name, "members", len(d.Row.Members), "reason", because),
		})
	}
}

// convert builds a classic member's consumer group state. During a rebalance, a member without an assignment
// may still hold the owned partitions of its subscription. held has the partitions that members already have,
// and convert adds those that it grants, so that no two members get the same one.
func (c *migration) convert(
	m *state.Member,
	row *state.Group,
	stable bool,
	held map[state.TopicIDPartition]bool,
) *state.ConsumerMember {
	meta, err := classicSubscription(m, row.Protocol)
	if err != nil { // checked by RefuseUpgrade
		meta = &kmsg.ConsumerMemberMetadata{}
	}
	cm := &state.ConsumerMember{Epoch: row.Generation, Previous: row.Generation, Topics: topicsOf(meta)}
	if meta.Rack != nil {
		cm.Rack = *meta.Rack
	}
	owned := c.assigned(m)
	if len(owned) == 0 && !stable {
		var b state.PartitionSetBuilder
		c.owned(meta).Each(func(p state.TopicIDPartition, _ int32) {
			if !held[p] {
				b.Add(p.Topic, p.Partition)
				held[p] = true
			}
		})
		owned = b.Set()
	}
	cm.Target = owned
	cm.Assigned = owned.In(row.Generation)
	return cm
}

// assigned decodes a classic member's assignment.
func (c *migration) assigned(m *state.Member) state.PartitionSet {
	var b state.PartitionSetBuilder
	for _, t := range decodeAssignment(m.Assignment).Topics {
		c.addNamed(&b, t.Topic, t.Partitions)
	}
	return b.Set()
}

func (c *migration) addNamed(b *state.PartitionSetBuilder, topic string, partitions []int32) {
	if t, ok := c.View.Topic(topic); ok {
		b.Add(t.ID, partitions...)
	}
}

// owned returns the owned partitions of a subscription.
func (c *migration) owned(meta *kmsg.ConsumerMemberMetadata) state.PartitionSet {
	var b state.PartitionSetBuilder
	for _, t := range meta.OwnedPartitions {
		c.addNamed(&b, t.Topic, t.Partitions)
	}
	return b.Set()
}

func topicsOf(meta *kmsg.ConsumerMemberMetadata) []string {
	topics := slices.Clone(meta.Topics)
	slices.Sort(topics)
	return slices.Compact(topics)
}

// Downgrades reports whether a consumer group's draft has only classic members and may convert
// back.
func (c *migration) Downgrades(g *group.Group) bool { return c.downgradesAtJoin(g, "") }

// downgradesAtJoin is Downgrades while a member's JoinGroup is processed. A classic group accepts
// commits only in its current generation, so every other member must have reached the group epoch.
// One that has not is about to rejoin, and the last of them converts the group.
func (c *migration) downgradesAtJoin(g *group.Group, joining string) bool {
	row := g.Current()
	if !row.Consumer || len(row.Members) == 0 {
		return false
	}
	if !c.Config.Migration.Downgrades() || len(row.Members) > c.Config.MaxSize {
		return false
	}
	usesConsumerProtocol := func(m *state.Member) bool { return !m.Classic() }
	if slices.ContainsFunc(row.Members, usesConsumerProtocol) {
		return false
	}
	if c.Others.Assigns(g.Name) { // a mixed group needs server-side assignment
		return false
	}
	behind := func(m *state.Member) bool { return m.ID != joining && m.Consumer.Epoch != row.Generation }
	_, haveCommonProtocol := classic.Vote(row.Members)
	return haveCommonProtocol && !slices.ContainsFunc(row.Members, behind)
}

// Downgrade converts a consumer group to a classic group, and starts a rebalance.
func (c *migration) Downgrade(g *group.Group, cause, text string) {
	c.convertToClassic(g, text)
	c.classic.Prepare(g, cause, text+": the group reverted to the classic protocol")
}

// keepsAssignment reports whether a consumer group of classic members can convert without a
// rebalance: no new epoch is due, and every member holds its target under the same protocol.
func keepsAssignment(g *group.Group) bool {
	members := g.Members()
	unsettled := func(m *state.Member) bool {
		holdsTarget := m.Consumer.State == state.MemberStable && m.Consumer.Assigned.Equal(m.Consumer.Target)
		return !holdsTarget || m.Protocols[0].Name != members[0].Protocols[0].Name
	}
	return g.Draft.NewEpoch == nil && g.TopicsMoved == nil && !slices.ContainsFunc(members, unsettled)
}

// downgradeInPlace converts a consumer group without a rebalance, and responds to the JoinGroup of
// a static member. That member must learn that it is the leader, because in a classic group only
// the leader watches for new partitions. It must also skip the assignment, which needs v9.
func (c *migration) downgradeInPlace(g *group.Group, r core.Request, member, text string) {
	c.convertToClassic(g, text)
	g.Draft.Row.Leader = member
	resp := classic.Joined(&g.Draft.Row, member, r.Kafka.Body.GetVersion())
	resp.SkipAssignment = true
	c.RespondAfterDraft(g, r, resp)
}

// convertToClassic rewrites a consumer group's draft as a classic group of the same generation.
func (c *migration) convertToClassic(g *group.Group, text string) {
	d := g.Edit()
	row := &d.Row
	for i, m := range row.Members {
		n := *m
		// This records what the member may still be consuming. If it is revoking partitions, a
		// rebalance follows and the assignment is never sent.
		n.Assignment = c.assignment(m, slices.Concat(m.Consumer.Assigned, m.Consumer.Revoking), assignedUserData(m))
		n.Consumer = nil
		row.Members[i] = &n
		if s := g.Sessions[m.ID]; s != nil {
			s.RevokeBy, s.JoinBy, s.SyncBy = core.Never, core.Never, core.Never
		}
	}
	row.Consumer = false
	row.Subscribed = 0
	row.ProtocolType = "consumer"
	row.Protocol, _ = classic.Vote(row.Members)
	row.Leader = row.Members[0].ID
	for _, t := range d.Replies { // they await an epoch that will not be computed
		c.Refuse(t.Request, kerr.RebalanceInProgress, "")
	}
	d.NewEpoch, d.Replies, d.Gone = nil, nil, nil
	d.KindChanged = true
	g.Converging = nil
	c.Do(core.Action{
		Note: core.NewNote("converting consumer group to classic group",
			"group", g.Name, "members", len(row.Members), "reason", text),
	})
}

// assignment encodes partitions for a classic member, in its subscription's version.
func (c *migration) assignment(m *state.Member, partitions state.PartitionSet, userData []byte) []byte {
	var version int16
	if meta, err := classicSubscription(m, ""); err == nil {
		version = min(meta.Version, newestSubscriptionVersion)
	}
	var topics []kmsg.ConsumerMemberAssignmentTopic
	for _, tp := range partitions.Sorted() {
		if t, ok := c.View.TopicByID(tp.TopicID); ok {
			topics = append(topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Name, Partitions: tp.Partitions})
		}
	}
	return encodeAssignment(version, topics, userData)
}

// join is GroupMetadataManager.classicGroupJoinToConsumerGroup.
func (c *migration) join(g *group.Group, r core.Request, req *kmsg.JoinGroupRequest) {
	m := classic.MemberOf(r.Kafka, req)
	if e := c.joinError(g, m, req); e != nil {
		// Kafka's consumer groups do not echo the member ID.
		c.Do(core.Action{Request: r.ID, Answer: group.Failure(req, e, "")})
		return
	}
	session := group.Milliseconds(m.SessionMs)
	switch {
	case m.ID == "" && m.Instance != "":
		m.ID = m.Instance + "-" + r.Kafka.Nonce
	case m.ID == "":
		m.ID = r.Kafka.ClientID + "-" + r.Kafka.Nonce
		if req.Version >= 4 && g.Member(m.ID) == nil {
			c.GiveID(g, r.Kafka, m.ID, session)
			c.Do(core.Action{Request: r.ID, Answer: group.Failure(req, kerr.MemberIDRequired, m.ID)})
			return
		}
	}
	meta, err := classicSubscription(m, "")
	if err != nil {
		c.ExplainRefusal(g.Name, group.ClientText(m.Client, m.Host), err.Error())
		c.Fail(r, kerr.InconsistentGroupProtocol)
		return
	}
	upgrades := !g.IsConsumer() && len(g.Members()) > 0
	if upgrades { // first, because m may be an existing member that keeps its partitions
		c.Upgrade(g, group.MemberText(m)+" joined")
	}
	old := g.Member(m.ID)
	if static := g.Current().Instance(m.Instance); static != nil {
		old = static
	}
	reply := group.Reply{Request: r, Member: m.ID, Owned: c.owned(meta), ReportsOwned: true}
	m.Consumer = &state.ConsumerMember{}
	if old != nil {
		reply.Before = old.Consumer
		*m.Consumer = *old.Consumer
		if old.ID != m.ID { // replaces a static member, and inherits its assignment
			m.Consumer.Epoch, m.Consumer.Previous = 0, 0
		}
	}
	// changed means that the targets must be recomputed. A JoinGroup has no regex, so one that the member had
	// under the consumer protocol ends here.
	changed := upgrades || old == nil || m.Consumer.Regex != "" || !slices.Equal(m.Consumer.Topics, topicsOf(meta))
	if changed {
		// Joins that arrive together share one epoch. A parked one is dispatched here again with its batch.
		parked := c.Gather(g, r)
		if parked {
			return
		}
	}
	m.Consumer.Topics, m.Consumer.Regex = topicsOf(meta), ""
	if meta.Rack != nil {
		m.Consumer.Rack = *meta.Rack
	}
	refused := c.RefuseIfTooLarge(g, r, m)
	if refused {
		return
	}
	if !g.IsConsumer() {
		c.Upgrade(g, group.MemberText(m)+" joined")
	}
	if old != nil && old.ID != m.ID {
		g.DropMember(old.ID)
		delete(g.Sessions, old.ID)
	}
	g.PutMember(m)
	c.StartSession(g, m.ID, group.Milliseconds(m.SessionMs))
	if c.downgradesAtJoin(g, m.ID) {
		what := " joined, and only classic members remain"
		if old != nil && !old.Classic() {
			what = " replaced a consumer protocol member"
			if req.Version >= 9 && !changed && keepsAssignment(g) {
				c.downgradeInPlace(g, r, m.ID, group.MemberText(m)+what)
				return
			}
		}
		c.Downgrade(g, "join", group.MemberText(m)+what)
		c.classic.Park(g, r, g.Member(m.ID), req)
		g.Draft.Requests = append(g.Draft.Requests, r)
		return
	}
	// Asking for range, or ceasing to, can change the group's assignor, which matters only with several
	// topics. old is not nil unless changed is set.
	if changed || len(m.Consumer.Topics) > 1 && m.WantsRange() != old.WantsRange() {
		g.NewEpoch("join", fmt.Sprintf("%s joined%s", group.MemberText(m), group.ReasonText(req.Reason)))
	}
	if g.Draft.NewEpoch != nil {
		g.Draft.Replies = append(g.Draft.Replies, reply)
		return
	}
	// Tell moves the member one step toward its target, and sends the JoinGroup response.
	c.consumer.Tell(g, reply)
}

// joinError returns the error for a classic member that may not join a consumer group, or nil. It sends no
// response, but records some rejections in the group's history.
func (c *migration) joinError(g *group.Group, m *state.Member, req *kmsg.JoinGroupRequest) *kerr.Error {
	session := group.Milliseconds(m.SessionMs)
	static := g.Current().Instance(m.Instance) // the member that has m's instance ID, or nil
	known := g.Member(m.ID) != nil || static != nil
	unknownInstance := m.Instance != "" && static == nil
	unknownID := !known && g.Sessions[m.ID] == nil // an ID that was just handed out has a session
	switch {
	case session < c.Config.MinSession || session > c.Config.MaxSession:
		return kerr.InvalidSessionTimeout
	case !known && len(g.Members()) >= c.Config.ConsumerMaxSize:
		return kerr.GroupMaxSizeReached
	case req.ProtocolType != "consumer" || len(m.Protocols) == 0 || c.Config.Migration == core.MigrateNone:
		return kerr.InconsistentGroupProtocol
	case !sharesProtocol(g, m, static):
		return kerr.InconsistentGroupProtocol
	case m.ID != "" && (unknownInstance || unknownID):
		// Kafka accepts unknown IDs, but a removed member may still be consuming its old partitions
		// and must learn that it lost them.
		return kerr.UnknownMemberID
	case m.ID != "" && m.Instance != "" && static.ID != m.ID:
		return kerr.FencedInstanceID
	case !known && isStreamsThread(m):
		c.ExplainRefusal(g.Name, group.ClientText(m.Client, m.Host),
			"Kafka Streams cannot share a group with other consumers: stop them, or change application.id")
		return kerr.InconsistentGroupProtocol
	case !known && c.Others.Refusal(g.Name) != "":
		c.ExplainRefusal(g.Name, group.ClientText(m.Client, m.Host), c.Others.Refusal(g.Name))
		return kerr.InconsistentGroupProtocol
	}
	if !g.IsConsumer() && len(g.Members()) > 0 {
		if e, _ := c.RefuseUpgrade(g); e != nil {
			return kerr.InconsistentGroupProtocol
		}
	}
	return nil
}

// sharesProtocol reports whether m has a protocol in common with the other classic members. replaced is
// the static member that it replaces, or nil.
func sharesProtocol(g *group.Group, m, replaced *state.Member) bool {
	others := []*state.Member{m}
	for _, o := range g.Members() {
		if len(o.Protocols) > 0 && o.ID != m.ID && (replaced == nil || o.ID != replaced.ID) {
			others = append(others, o)
		}
	}
	_, ok := classic.Vote(others)
	return ok
}

// findClassicMember looks up a classic member of a consumer group, and validates its instance ID and
// generation.
func findClassicMember(g *group.Group, member string, instance *string, generation int32) (*state.Member, *kerr.Error) {
	m, e := classic.Find(g, member, instance)
	switch {
	case e != nil:
		return nil, e
	case len(m.Protocols) == 0:
		return nil, kerr.UnknownMemberID
	case m.Consumer.Epoch != generation:
		return nil, kerr.IllegalGeneration
	}
	return m, nil
}

// sync is GroupMetadataManager.classicGroupSyncToConsumerGroup.
func (c *migration) sync(g *group.Group, r core.Request, req *kmsg.SyncGroupRequest) {
	m, e := findClassicMember(g, req.MemberID, req.InstanceID, req.Generation)
	if e != nil {
		c.Fail(r, e)
		return
	}
	otherType := req.ProtocolType != nil && *req.ProtocolType != "consumer"
	otherProtocol := req.Protocol != nil && *req.Protocol != m.Protocols[0].Name
	if otherType || otherProtocol {
		c.Fail(r, kerr.InconsistentGroupProtocol)
		return
	}
	// In a mixed group, a member may be about to get partitions that ZooKeeper-based consumers are releasing. Its
	// SyncGroup waits for a bounded time, and fails below once they are free, so that it rejoins and receives them
	// at once (mixed_newcomers.go).
	if c.awaitsFirstPartitions(g, m) {
		parked := c.Postpone(g, r)
		if parked {
			return
		}
	}
	// The assignment is outdated already if the group has a later epoch, so the member rejoins at once. One
	// that must revoke partitions (MemberUnrevoked) needs this assignment to learn which.
	canAdvance := g.Current().Generation > m.Consumer.Epoch && m.Consumer.State != state.MemberUnrevoked
	if c.firstPartitionsFree(g, m) || canAdvance {
		c.startRejoinTimer(g, m)
		c.Fail(r, kerr.RebalanceInProgress)
		return
	}
	if s := g.Sessions[m.ID]; s != nil {
		s.SyncBy = core.Never
	}
	c.KeepAlive(g, m.ID)
	resp := req.ResponseKind().(*kmsg.SyncGroupResponse)
	resp.ProtocolType, resp.Protocol = req.ProtocolType, req.Protocol
	resp.MemberAssignment = c.assignment(m, m.Consumer.Assigned, assignedUserData(m))
	c.RespondAfterDraft(g, r, resp)
}

// startRejoinTimer starts the member's rebalance timeout, unless it is already running.
func (c *migration) startRejoinTimer(g *group.Group, m *state.Member) {
	if s := g.Sessions[m.ID]; s != nil && s.JoinBy == core.Never {
		s.JoinBy = c.At(c.Now + group.Milliseconds(m.RebalanceMs))
	}
}

// heartbeat is GroupMetadataManager.classicGroupHeartbeatToConsumerGroup.
func (c *migration) heartbeat(g *group.Group, req *kmsg.HeartbeatRequest) *kerr.Error {
	m, e := findClassicMember(g, req.MemberID, req.InstanceID, req.Generation)
	if e != nil {
		return e
	}
	c.KeepAlive(g, m.ID)
	// A classic member changes its assignment only by rejoining, which REBALANCE_IN_PROGRESS requests.
	behindGroupEpoch := m.Consumer.Epoch < g.Row.Generation
	mustRevoke := m.Consumer.State == state.MemberUnrevoked
	awaitsPartitions := m.Consumer.State == state.MemberUnreleased
	if behindGroupEpoch || mustRevoke || awaitsPartitions && !c.awaitsHeldPartitions(g, m) {
		c.startRejoinTimer(g, m)
		return kerr.RebalanceInProgress
	}
	return nil
}

// maxPartialWait is how long after its JoinGroup a classic member waits for all its new partitions, so that
// one more rebalance suffices. It ends just before the second heartbeat at the default interval.
const maxPartialWait = 5500 * time.Millisecond

// awaitsHeldPartitions reports whether a classic member should not rejoin yet, because somebody else still holds a
// partition of its target. A slow holder does not keep it from the free ones for long.
func (c *migration) awaitsHeldPartitions(g *group.Group, m *state.Member) bool {
	var someFree, someHeld bool
	free := c.consumer.Free(g)
	s := g.Sessions[m.ID]
	acceptsPartial := s != nil && c.Now >= s.JoinedAt+maxPartialWait
	m.Consumer.Target.Each(func(p state.TopicIDPartition, _ int32) {
		switch {
		case m.Consumer.Assigned.Has(p), someHeld && !acceptsPartial:
		case free(p):
			someFree = true
		default:
			someHeld = true
		}
	})
	return someHeld && !(someFree && acceptsPartial)
}
