package groups

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// breakpoints pauses a simulated member at named protocol steps: close blocks a step and open
// releases it.
type breakpoints struct {
	mu    sync.Mutex
	shut  map[string]chan struct{}
	doing string // what the member does or waits for
}

func (g *breakpoints) close(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut == nil {
		g.shut = map[string]chan struct{}{}
	}
	g.shut[name] = make(chan struct{})
}

func (g *breakpoints) open(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c := g.shut[name]; c != nil {
		close(c)
		delete(g.shut, name)
	}
}

// pass blocks while the breakpoint is closed. It returns false if the scenario ends first.
func (g *breakpoints) pass(s *scenario, name string) bool {
	g.mu.Lock()
	c := g.shut[name]
	if c != nil {
		g.doing = "at " + name
	}
	g.mu.Unlock()
	if c == nil {
		return true
	}
	select {
	case <-c:
		return true
	case <-s.quit:
		return false
	}
}

func (g *breakpoints) does(what string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.doing = what
}

// is returns an error unless the member is at the given step.
func (g *breakpoints) is(what string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.doing != what {
		return fmt.Errorf("a member is %q, not %q", g.doing, what)
	}
	return nil
}

func (s *scenario) awaitDoing(g *breakpoints, what string) {
	s.until(what, func() error { return g.is(what) })
}

// kafkaMember is the state common to classic and heartbeat-based members.
type kafkaMember struct {
	breakpoints
	s        *scenario
	name     string
	instance *string // group.instance.id; nil for a dynamic member
	peer     *coordinatorConn

	state   sync.Mutex
	leaving bool
}

// over reports whether the member is leaving or the scenario has ended.
func (m *kafkaMember) over() bool {
	m.state.Lock()
	defer m.state.Unlock()
	select {
	case <-m.s.quit:
		return true
	default:
		return m.leaving
	}
}

// Classic protocol members.

// classic simulates a member that uses JoinGroup and SyncGroup. Its breakpoints are "join", "lead"
// (the leader's SyncGroup), "follow" (a follower's SyncGroup) and, if cooperative, "revoke" (before
// releasing partitions).
type classic struct {
	kafkaMember
	cooperative bool // keeps its partitions while rejoining (KIP-429)

	// Guarded by state.
	id         string
	generation int32
	leader     bool
	skip       bool // a returning static leader skips assignment (KIP-814)
	members    []kmsg.JoinGroupResponseMember
	in, synced bool
	joins      int  // successful JoinGroup requests
	version    byte // subscription version; changing it triggers a rebalance
	have       []int32
	revoked    []int32 // partitions lost in cooperative rebalances

	ended chan struct{} // closed when the member's goroutine exits
}

func (s *scenario) classic(name string) *classic {
	return &classic{s: s, name: name, peer: s.peer(), ended: make(chan struct{})}
}

// static sets each member's group.instance.id to its name.
func static[M interface{ base() *kafkaMember }](members ...M) {
	for _, m := range members {
		b := m.base()
		b.instance = &b.name
	}
}

func (m *kafkaMember) base() *kafkaMember { return m }

// start runs the member in the background until it leaves or the scenario ends.
func (m *classic) start() *classic {
	m.s.members.Go(func() {
		defer close(m.ended)
		defer m.peer.close()
		for !m.over() {
			m.state.Lock()
			in, synced := m.in, m.synced
			m.state.Unlock()
			switch {
			case !in:
				m.join()
			case !synced:
				m.sync()
			default:
				m.does("heartbeat")
				m.heartbeat()
				time.Sleep(scenarioHeartbeat)
			}
		}
	})
	return m
}

// resubscribe has the member join again with another subscription.
func (m *classic) resubscribe() {
	m.state.Lock()
	defer m.state.Unlock()
	m.version++
	m.in, m.synced = false, false
}

func (m *classic) release() {
	m.state.Lock()
	defer m.state.Unlock()
	m.lose()
}

func (m *classic) lose() {
	for _, p := range m.have {
		m.s.release(m.name, p)
	}
	m.have = nil
}

// protocol returns the name of the assignor.
func (m *classic) protocol() string {
	if m.cooperative {
		return "cooperative-sticky"
	}
	return "range"
}

func (m *classic) join() {
	if !m.cooperative {
		m.release()
	}
	if !m.pass(m.s, "join") {
		return
	}
	m.state.Lock()
	req, version := m.joinRequest(), m.version
	m.state.Unlock()
	asked := m.s.generation()
	m.does("join")
	resp := m.peer.ask(req).(*kmsg.JoinGroupResponse)
	m.state.Lock()
	defer m.state.Unlock()
	m.joined(resp, asked, version)
}

// joinRequest builds a JoinGroup request. The caller holds state.
func (m *classic) joinRequest() *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.MemberID, req.InstanceID, req.ProtocolType = 9, m.s.group, m.id, m.instance, "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = int32(scenarioSession.Milliseconds()), int32(scenarioSession.Milliseconds())
	meta := kmsg.NewConsumerMemberMetadata()
	meta.Version, meta.Topics, meta.UserData = 1, []string{scenarioTopic}, []byte{m.version}
	if len(m.have) > 0 {
		meta.OwnedPartitions = []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: scenarioTopic, Partitions: m.have}}
	}
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: m.protocol(), Metadata: meta.AppendTo(nil)}}
	return req
}

// joined handles a JoinGroup response. asked and version are the highest generation and the
// subscription version when the request was sent. The caller holds state.
func (m *classic) joined(resp *kmsg.JoinGroupResponse, asked int32, version byte) {
	switch resp.ErrorCode {
	case 0:
		m.s.observeGeneration(m.name, asked, resp.Generation)
		m.id, m.generation, m.leader, m.members = resp.MemberID, resp.Generation, resp.LeaderID == resp.MemberID, resp.Members
		m.skip, m.in, m.synced, m.joins = resp.SkipAssignment, m.version == version, false, m.joins+1
	case kerr.MemberIDRequired.Code:
		m.id = resp.MemberID
	case kerr.UnknownMemberID.Code, kerr.RebalanceInProgress.Code:
		m.handleError("JoinGroup", resp.ErrorCode)
	default:
		m.s.fatal("%s: JoinGroup: %v", m.name, kerr.ErrorForCode(resp.ErrorCode))
	}
}

func (m *classic) sync() {
	gate := "follow"
	m.state.Lock()
	if m.leader {
		gate = "lead"
	}
	m.state.Unlock()
	if !m.pass(m.s, gate) {
		return
	}
	m.state.Lock()
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version, req.Group, req.MemberID, req.InstanceID, req.Generation = 5, m.s.group, m.id, m.instance, m.generation
	consumer, protocol := "consumer", m.protocol()
	req.ProtocolType, req.Protocol = &consumer, &protocol
	switch {
	case !m.leader || m.skip:
	case m.cooperative:
		req.GroupAssignment = m.sticky()
	default:
		req.GroupAssignment = assignRoundRobin(m.members)
	}
	m.state.Unlock()
	m.does(gate)
	resp := m.peer.ask(req).(*kmsg.SyncGroupResponse)
	if resp.ErrorCode != 0 {
		m.state.Lock()
		defer m.state.Unlock()
		m.handleError("SyncGroup", resp.ErrorCode)
		return
	}
	var a kmsg.ConsumerMemberAssignment
	if err := a.ReadFrom(resp.MemberAssignment); err != nil {
		m.s.fatal("%s: assignment: %v", m.name, err)
	}
	var assigned []int32
	for _, t := range a.Topics {
		assigned = append(assigned, t.Partitions...)
	}
	m.follow(assigned)
}

// follow applies an assignment. A cooperative member that lost partitions rejoins, so that they are
// reassigned.
func (m *classic) follow(assigned []int32) {
	m.state.Lock()
	lost := slices.DeleteFunc(slices.Clone(m.have), func(p int32) bool { return slices.Contains(assigned, p) })
	m.state.Unlock()
	if len(lost) > 0 && !m.pass(m.s, "revoke") {
		return
	}
	m.state.Lock()
	defer m.state.Unlock()
	for _, p := range lost {
		m.s.release(m.name, p)
	}
	for _, p := range assigned {
		m.s.take(m.name, p)
	}
	m.have, m.revoked = assigned, append(m.revoked, lost...)
	m.synced = m.in
	if len(lost) > 0 {
		m.in, m.synced = false, false
	}
}

// handleError schedules a rejoin. The member loses its partitions unless the error is
// REBALANCE_IN_PROGRESS. The caller holds state.
func (m *classic) handleError(what string, code int16) {
	switch code {
	case kerr.UnknownMemberID.Code:
		m.id = ""
	case kerr.RebalanceInProgress.Code, kerr.IllegalGeneration.Code:
	default:
		m.s.fatal("%s: %s: %v", m.name, what, kerr.ErrorForCode(code))
	}
	if code != kerr.RebalanceInProgress.Code {
		m.lose()
	}
	m.in, m.synced = false, false
}

func (m *classic) heartbeat() {
	m.state.Lock()
	req := kmsg.NewPtrHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.InstanceID, req.Generation = 4, m.s.group, m.id, m.instance, m.generation
	m.state.Unlock()
	resp := m.peer.ask(req).(*kmsg.HeartbeatResponse)
	m.state.Lock()
	defer m.state.Unlock()
	if resp.ErrorCode != 0 && m.generation == req.Generation && m.in {
		m.handleError("Heartbeat", resp.ErrorCode)
	}
}

// crash stops the member without sending LeaveGroup.
func (m *classic) crash() {
	m.state.Lock()
	m.leaving = true
	m.state.Unlock()
	<-m.ended
	m.release()
}

// leave sends LeaveGroup on a new connection. A retry may get UNKNOWN_MEMBER_ID.
func (m *classic) leave() {
	m.state.Lock()
	m.leaving = true
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Version, req.Group = 5, m.s.group
	req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: m.id}}
	m.state.Unlock()
	m.release()
	p := m.s.peer()
	defer p.close()
	resp := p.ask(req).(*kmsg.LeaveGroupResponse)
	code := resp.ErrorCode
	if len(resp.Members) > 0 {
		code = max(code, resp.Members[0].ErrorCode)
	}
	if code != 0 && code != kerr.UnknownMemberID.Code {
		m.s.fatal("%s: LeaveGroup: %v", m.name, kerr.ErrorForCode(code))
	}
}

// assignRoundRobin deals the partitions out to members in their order.
func assignRoundRobin(members []kmsg.JoinGroupResponseMember) (all []kmsg.SyncGroupRequestGroupAssignment) {
	for i, m := range members {
		var mine []int32
		for p := range int32(scenarioPartitions) {
			if int(p)%len(members) == i {
				mine = append(mine, p)
			}
		}
		all = append(all, assignment(m.MemberID, mine))
	}
	return all
}

// sticky computes a cooperative assignment: members keep as many partitions as balance allows, and
// a revoked partition stays unassigned until it is released.
func (m *classic) sticky() (all []kmsg.SyncGroupRequestGroupAssignment) {
	owned, free := map[string][]int32{}, []int32{}
	for p := range int32(scenarioPartitions) {
		free = append(free, p)
	}
	for _, o := range m.members {
		var meta kmsg.ConsumerMemberMetadata
		if err := meta.ReadFrom(o.ProtocolMetadata); err != nil {
			m.s.fatal("%s: the subscription of %s: %v", m.name, o.MemberID, err)
		}
		for _, t := range meta.OwnedPartitions {
			owned[o.MemberID] = append(owned[o.MemberID], t.Partitions...)
		}
		free = slices.DeleteFunc(free, func(p int32) bool { return slices.Contains(owned[o.MemberID], p) })
	}
	q, r := scenarioPartitions/len(m.members), scenarioPartitions%len(m.members)
	members := slices.Clone(m.members) // members that own the most get the remainder
	slices.SortStableFunc(members, func(a, b kmsg.JoinGroupResponseMember) int { return len(owned[b.MemberID]) - len(owned[a.MemberID]) })
	for i, o := range members {
		share := q
		if i < r {
			share++
		}
		keeps := owned[o.MemberID][:min(share, len(owned[o.MemberID]))]
		n := min(share-len(keeps), len(free))
		keeps, free = append(slices.Clone(keeps), free[:n]...), free[n:]
		all = append(all, assignment(o.MemberID, keeps))
	}
	return all
}

func assignment(member string, partitions []int32) kmsg.SyncGroupRequestGroupAssignment {
	a, t := kmsg.NewConsumerMemberAssignment(), kmsg.NewConsumerMemberAssignmentTopic()
	t.Topic, t.Partitions = scenarioTopic, partitions
	a.Topics = append(a.Topics, t)
	return kmsg.SyncGroupRequestGroupAssignment{MemberID: member, MemberAssignment: a.AppendTo(nil)}
}

// sameGeneration returns a check that all members have synced in the same generation.
func sameGeneration(members ...*classic) func() error {
	return func() error {
		generation := int32(0)
		for _, m := range members {
			m.state.Lock()
			synced, g := m.synced, m.generation
			m.state.Unlock()
			if !synced || generation != 0 && g != generation {
				return fmt.Errorf("%s: synced %v in generation %d, another member is in %d", m.name, synced, g, generation)
			}
			generation = g
		}
		return nil
	}
}

func (m *classic) leads() bool {
	m.state.Lock()
	defer m.state.Unlock()
	return m.leader
}

// joinCount returns the number of successful joins.
func (m *classic) joinCount() int {
	m.state.Lock()
	defer m.state.Unlock()
	return m.joins
}

func (m *classic) parts() []int32 {
	m.state.Lock()
	defer m.state.Unlock()
	return slices.Sorted(slices.Values(m.have))
}

func (m *classic) identity() (id string, generation int32) {
	m.state.Lock()
	defer m.state.Unlock()
	return m.id, m.generation
}

// Members that use ConsumerGroupHeartbeat or StreamsGroupHeartbeat.

// consumer simulates a KIP-848 member, or a streams member (KIP-1071) with one task per partition.
// Its breakpoints are "beat" (before each heartbeat) and "revoke" (before releasing partitions).
type consumer struct {
	kafkaMember
	streams bool

	// Guarded by state.
	id    string
	epoch int32
	own   []int32
}

func (s *scenario) consumer(name string) *consumer {
	return &consumer{s: s, name: name, peer: s.peer(), id: s.group + "-" + name}
}

func (m *consumer) start() *consumer {
	m.s.members.Go(func() {
		defer m.peer.close()
		for m.pass(m.s, "beat") && !m.over() {
			m.does("beat")
			m.beat()
			time.Sleep(scenarioHeartbeat)
		}
	})
	return m
}

// streamsMember is a member of a streams group.
func (s *scenario) streamsMember(name string) *consumer {
	m := s.consumer(name)
	m.streams = true
	return m
}

func (m *consumer) request(epoch int32) kmsg.Request {
	if m.streams {
		return m.streamsRequest(epoch)
	}
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, m.s.group, m.id, epoch
	req.InstanceID, req.RebalanceTimeoutMillis = m.instance, int32(scenarioSession.Milliseconds())
	req.SubscribedTopicNames = []string{scenarioTopic}
	req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	if len(m.own) > 0 {
		req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: m.s.topic, Partitions: slices.Clone(m.own)})
	}
	return req
}

func (m *consumer) streamsRequest(epoch int32) *kmsg.StreamsGroupHeartbeatRequest {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch, req.InstanceID = 1, m.s.group, m.id, epoch, m.instance
	req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	if epoch != 0 {
		if len(m.own) > 0 {
			req.ActiveTasks = append(req.ActiveTasks, kmsg.TaskIDs{SubtopologyID: "0", Partitions: slices.Clone(m.own)})
		}
		return req
	}
	req.RebalanceTimeoutMillis, req.ProcessID = int32(scenarioSession.Milliseconds()), &m.id
	req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
		{SubtopologyID: "0", SourceTopics: []string{scenarioTopic}}}}
	return req
}

// heartbeatResult holds the fields common to both heartbeat responses.
type heartbeatResult struct {
	code     int16
	epoch    int32
	assigned []int32 // nil if the assignment is unchanged
}

func parseHeartbeat(resp kmsg.Response) (a heartbeatResult) {
	switch resp := resp.(type) {
	case *kmsg.ConsumerGroupHeartbeatResponse:
		a = (heartbeatResult{code: resp.ErrorCode, epoch: resp.MemberEpoch})
		if resp.Assignment != nil {
			a.assigned = []int32{}
			for _, t := range resp.Assignment.Topics {
				a.assigned = append(a.assigned, t.Partitions...)
			}
		}
	case *kmsg.StreamsGroupHeartbeatResponse:
		a = (heartbeatResult{code: resp.ErrorCode, epoch: resp.MemberEpoch})
		if resp.ActiveTasks != nil {
			a.assigned = []int32{}
			for _, t := range resp.ActiveTasks {
				a.assigned = append(a.assigned, t.Partitions...)
			}
		}
	}
	return a
}

func (m *consumer) beat() {
	m.state.Lock()
	req := m.request(m.epoch)
	m.state.Unlock()
	answer := parseHeartbeat(m.peer.ask(req))
	switch answer.code {
	case 0:
	case kerr.FencedMemberEpoch.Code, kerr.UnknownMemberID.Code: // rejoin from epoch 0
		m.state.Lock()
		defer m.state.Unlock()
		for _, p := range m.own {
			m.s.release(m.name, p)
		}
		m.epoch, m.own = 0, nil
		return
	default:
		m.s.fatal("%s: %s: %v", m.name, kmsg.NameForKey(req.Key()), kerr.ErrorForCode(answer.code))
	}
	m.state.Lock()
	epoch := m.epoch
	m.epoch = answer.epoch
	m.state.Unlock()
	m.s.observeGeneration(m.name, epoch, answer.epoch)
	if answer.assigned != nil {
		m.follow(answer.assigned)
	}
}

// follow applies an assignment.
func (m *consumer) follow(assigned []int32) {
	m.state.Lock()
	lost := slices.DeleteFunc(slices.Clone(m.own), func(p int32) bool { return slices.Contains(assigned, p) })
	m.state.Unlock()
	if len(lost) > 0 && !m.pass(m.s, "revoke") {
		return
	}
	for _, p := range lost {
		m.s.release(m.name, p)
	}
	m.state.Lock()
	defer m.state.Unlock()
	if m.leaving { // it has given up everything
		return
	}
	for _, p := range assigned {
		m.s.take(m.name, p)
	}
	m.own = assigned
}

func (m *consumer) leave() { m.leaves(-1) }

// leaves sends the final heartbeat. Epoch -2 marks a static member's temporary leave.
func (m *consumer) leaves(epoch int32) {
	m.state.Lock()
	m.leaving = true
	for _, p := range m.own {
		m.s.release(m.name, p)
	}
	m.own = nil
	req := m.request(epoch)
	m.state.Unlock()
	p := m.s.peer()
	defer p.close()
	if code := parseHeartbeat(p.ask(req)).code; code != 0 && code != kerr.UnknownMemberID.Code {
		m.s.fatal("%s: leaving: %v", m.name, kerr.ErrorForCode(code))
	}
}

func (m *consumer) assignment() (own []int32, epoch int32) {
	m.state.Lock()
	defer m.state.Unlock()
	return slices.Clone(m.own), m.epoch
}

// sameEpoch returns a check that all members own partitions and have the same epoch.
func sameEpoch(members ...*consumer) func() error {
	return func() error {
		epoch := int32(0)
		for _, m := range members {
			own, e := m.assignment()
			if len(own) == 0 || epoch != 0 && e != epoch {
				return fmt.Errorf("%s has %v in epoch %d, another is in %d", m.name, own, e, epoch)
			}
			epoch = e
		}
		return nil
	}
}
