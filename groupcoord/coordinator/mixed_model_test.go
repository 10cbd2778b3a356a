package coordinator

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// mixedGroup simulates a group with both ZooKeeper-based and Kafka-protocol members.
type mixedGroup struct {
	*zkGroup
	kafkaMembers []*kafkaMember
}

// kafkaMember simulates a client of the consumer protocol or the classic one (eager or cooperative).
type kafkaMember struct {
	w        *mixedGroup
	name     string
	topics   []string
	classic  bool
	eager    bool          // classic: revokes everything before rejoining
	assignor string        // classic: replaces range or cooperative-sticky
	maxPoll  time.Duration // max.poll.interval.ms; 0 means a minute

	up       bool
	paused   bool           // the application does not poll, so ownership does not change
	next     time.Duration  // of the next heartbeat
	asked    core.RequestID // request in flight, or 0
	id       string
	epoch    int32
	joined   bool // classic: it has an assignment
	owned    map[id.TopicPartition]bool
	assigned map[id.TopicPartition]bool // consumer: assignment to adopt at the next poll
	fresh    bool                       // consumer: owned has not been reported yet
	errors   []string
	led      int32 // classic: number of partitions that it assigned as leader
}

func newMixedGroup(t testing.TB) *mixedGroup { return mixedGroupOf(newZKGroup(t)) }

func mixedGroupOf(g *zkGroup) *mixedGroup {
	w := &mixedGroup{zkGroup: g}
	w.onReply = func(name string, r core.Request, resp kmsg.Response, res *pb.Result) {
		if m := w.member(name); m != nil && m.asked != 0 {
			if res.Code == pb.Code_STALE_TERM { // the node retries after an unknown outcome
				r.Repeat = true
				w.ask(name, r)
				return
			}
			m.asked = r.ID // a failover renumbers the member's only request
			w.replied(name, r, res)
			return
		}
		if m := w.kafkaMember(name); m != nil && m.asked != 0 {
			m.asked = 0
			m.answered(resp)
		}
	}
	w.check = w.checkOneOwner
	return w
}

func (w *mixedGroup) consumer(name string, topics ...string) *kafkaMember {
	m := &kafkaMember{w: w, name: name, topics: topics}
	w.kafkaMembers = append(w.kafkaMembers, m)
	return m
}

func (w *mixedGroup) kafkaMember(name string) *kafkaMember {
	for _, m := range w.kafkaMembers {
		if m.name == name {
			return m
		}
	}
	return nil
}

func (m *kafkaMember) start() *kafkaMember {
	*m = kafkaMember{w: m.w, name: m.name, topics: m.topics, classic: m.classic, eager: m.eager, assignor: m.assignor, maxPoll: cmp.Or(m.maxPoll, time.Minute), up: true, next: m.w.now, errors: m.errors,
		owned: map[id.TopicPartition]bool{}}
	if !m.classic {
		m.id = fmt.Sprintf("%s.%d", m.name, m.w.nonces)
	}
	return m
}

// kill stops the client without leaving the group.
func (m *kafkaMember) kill() {
	m.up, m.owned = false, nil
	for r, n := range m.w.names {
		if _, open := m.w.open[r]; open && n == m.name {
			delete(m.w.open, r)
			m.w.act(m.w.coordinator.Cancel(m.w.s.View(), r, m.w.now-m.w.start))
		}
	}
}

// leave shuts the client down cleanly.
func (m *kafkaMember) leave() {
	memberID, epoch := m.id, m.epoch
	m.kill()
	switch {
	case epoch == 0 || memberID == "":
	case m.classic:
		req := kmsg.NewPtrLeaveGroupRequest()
		req.Version, req.Group = 5, "g"
		req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: memberID}}
		m.w.kafka("gone", req)
	default:
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = 1, "g", memberID, -1, -1
		m.w.kafka("gone", req)
	}
}

func (m *kafkaMember) topicID(name string) id.TopicID {
	t, _ := m.w.s.View().Topic(name)
	return t.ID
}

// step sends a heartbeat every second or after an ownership change, and reports whether it acted.
func (m *kafkaMember) step() bool {
	if !m.up || m.asked != 0 {
		return false
	}
	if m.classic {
		return m.stepClassic()
	}
	if m.paused { // the heartbeat thread keeps running
		if m.epoch == 0 || m.w.now < m.next {
			return false
		}
	} else if m.assigned != nil && m.epoch > 0 { // a poll adopts the new assignment
		m.owned, m.assigned, m.fresh = m.assigned, nil, true
		m.w.checkOneOwner()
	}
	if m.w.now < m.next && !m.fresh {
		return false
	}
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = 1, "g", m.id, m.epoch, -1
	if m.epoch == 0 {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = int32(m.maxPoll.Milliseconds()), m.topics, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	} else if m.fresh {
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for topic, ps := range byTopic(m.owned) {
			req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: m.topicID(topic), Partitions: ps})
		}
	}
	m.fresh, m.next = false, m.w.now+time.Second
	m.send(req)
	return true
}

func (m *kafkaMember) send(req kmsg.Request) {
	m.asked = m.w.next + 1
	m.w.kafka(m.name, req)
}

func byTopic(owned map[id.TopicPartition]bool) map[string][]int32 {
	out := map[string][]int32{}
	for tp := range owned {
		out[tp.Topic] = append(out[tp.Topic], tp.Partition)
	}
	for _, ps := range out {
		slices.Sort(ps)
	}
	return out
}

func (m *kafkaMember) stepClassic() bool {
	switch {
	case m.w.now < m.next, m.paused && m.epoch == 0:
		return false
	case m.joined && !m.paused && m.led > 0 && m.led != m.w.partitions(): // the leader rejoins when partitions are added
		m.joined, m.led = false, 0
		return true
	case m.joined || m.paused: // the heartbeat thread runs even if a rejoin is due
		m.next = m.w.now + time.Second
		req := kmsg.NewPtrHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.Generation = 4, "g", m.id, m.epoch
		m.send(req)
		return true
	}
	if m.eager {
		clear(m.owned)
	}
	meta := kmsg.NewConsumerMemberMetadata()
	meta.Version, meta.Topics = 1, m.topics
	for topic, ps := range byTopic(m.owned) {
		meta.OwnedPartitions = append(meta.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition{Topic: topic, Partitions: ps})
	}
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.MemberID, req.ProtocolType, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 5, "g", m.id, "consumer", 10_000, int32(m.maxPoll.Milliseconds())
	name := "cooperative-sticky"
	if m.eager {
		name = "range"
	}
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: cmp.Or(m.assignor, name), Metadata: meta.AppendTo(nil)}}
	m.send(req)
	return true
}

// failed handles an error code, and reports whether it is nonzero.
func (m *kafkaMember) failed(code int16) bool {
	switch code {
	case 0:
		return false
	case kerr.RebalanceInProgress.Code:
		m.joined = false
		if !m.paused {
			m.next = m.w.now
		}
	case kerr.MemberIDRequired.Code:
	case kerr.UnknownMemberID.Code, kerr.FencedMemberEpoch.Code, kerr.IllegalGeneration.Code:
		m.joined, m.epoch, m.assigned, m.fresh, m.next = false, 0, nil, false, m.w.now
		clear(m.owned)
		if m.classic && code != kerr.IllegalGeneration.Code {
			m.id = ""
		}
	default:
		m.errors = append(m.errors, errName(code))
		m.next = m.w.now + time.Second
	}
	return true
}

func (m *kafkaMember) answered(resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.ConsumerGroupHeartbeatResponse:
		if m.failed(resp.ErrorCode) {
			return
		}
		m.epoch = resp.MemberEpoch
		if resp.Assignment != nil {
			m.assigned = map[id.TopicPartition]bool{}
			for _, t := range resp.Assignment.Topics {
				row, ok := m.w.s.View().TopicByID(t.TopicID)
				for _, n := range t.Partitions {
					if ok {
						m.assigned[id.TopicPartition{Topic: row.Name, Partition: n}] = true
					}
				}
			}
		}
	case *kmsg.JoinGroupResponse:
		if resp.ErrorCode == kerr.MemberIDRequired.Code {
			m.id = resp.MemberID
		}
		if m.failed(resp.ErrorCode) {
			return
		}
		m.id, m.epoch = resp.MemberID, resp.Generation
		req := kmsg.NewPtrSyncGroupRequest()
		req.Version, req.Group, req.MemberID, req.Generation = 5, "g", m.id, m.epoch
		m.led = 0
		if resp.LeaderID == m.id {
			m.led = m.w.partitions()
			req.GroupAssignment = m.lead(resp)
		}
		m.send(req)
	case *kmsg.SyncGroupResponse:
		if !m.failed(resp.ErrorCode) {
			m.synced(resp)
		}
	case *kmsg.HeartbeatResponse:
		m.failed(resp.ErrorCode)
	}
}

func (w *mixedGroup) partitions() (n int32) {
	w.s.View().Topics(func(t *state.Topic) bool { n += t.Partitions; return true })
	return n
}

// lead assigns round-robin, as the group leader.
func (m *kafkaMember) lead(resp *kmsg.JoinGroupResponse) (out []kmsg.SyncGroupRequestGroupAssignment) {
	holder, readers := map[id.TopicPartition]string{}, map[string][]string{}
	for _, o := range resp.Members {
		var meta kmsg.ConsumerMemberMetadata
		if meta.ReadFrom(o.ProtocolMetadata) != nil {
			continue
		}
		for _, t := range meta.Topics {
			readers[t] = append(readers[t], o.MemberID)
		}
		for _, t := range meta.OwnedPartitions {
			for _, n := range t.Partitions {
				holder[id.TopicPartition{Topic: t.Topic, Partition: n}] = o.MemberID
			}
		}
	}
	of := map[string]*kmsg.ConsumerMemberAssignment{}
	for _, o := range resp.Members {
		of[o.MemberID] = &kmsg.ConsumerMemberAssignment{Version: 1}
	}
	assigned := 0
	for _, topic := range slices.Sorted(maps.Keys(readers)) {
		members := readers[topic]
		t, _ := m.w.s.View().Topic(topic)
		for n := range t.Partitions {
			to := members[int(n)%len(members)]
			if m.assignor != "" && m.assignor != "range" { // it evens out the totals
				to = members[assigned%len(members)]
			}
			assigned++
			if has := holder[id.TopicPartition{Topic: topic, Partition: n}]; has != "" && has != to {
				continue // its owner must revoke it first
			}
			of[to].Topics = append(of[to].Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: topic, Partitions: []int32{n}})
		}
	}
	for _, o := range resp.Members {
		out = append(out, kmsg.SyncGroupRequestGroupAssignment{MemberID: o.MemberID, MemberAssignment: of[o.MemberID].AppendTo(nil)})
	}
	return out
}

func (m *kafkaMember) synced(resp *kmsg.SyncGroupResponse) {
	var a kmsg.ConsumerMemberAssignment
	if err := a.ReadFrom(resp.MemberAssignment); err != nil && len(resp.MemberAssignment) > 0 {
		m.w.t.Fatal(err)
	}
	to, gives := map[id.TopicPartition]bool{}, false
	for _, t := range a.Topics {
		for _, n := range t.Partitions {
			to[id.TopicPartition{Topic: t.Topic, Partition: n}] = true
		}
	}
	for tp := range m.owned {
		gives = gives || !to[tp]
	}
	m.owned, m.joined, m.next = to, !gives, m.w.now
	if !gives {
		m.next += time.Second
	}
	m.w.checkOneOwner()
}

// run is zkGroup.run for both kinds of members.
func (w *mixedGroup) run() {
	for range 1000 {
		acted := false
		for _, m := range w.members {
			acted = m.step() || acted
		}
		for _, m := range w.kafkaMembers {
			acted = m.step() || acted
		}
		if !acted {
			return
		}
	}
	w.t.Fatal("the members never become idle")
}

func (w *mixedGroup) pass(d time.Duration) {
	for end := w.now + d; ; {
		w.run()
		if w.now >= end {
			return
		}
		w.advance(min(50*time.Millisecond, end-w.now))
	}
}

// checkOneOwner fails if a partition has two owners, in the metadata or among the clients.
func (w *mixedGroup) checkOneOwner() {
	v := w.s.View()
	row, _ := v.Group("g")
	owner := map[id.TopicPartition]string{}
	own := func(tp id.TopicPartition, who string) {
		if other, ok := owner[tp]; ok && other != who {
			w.t.Fatalf("at %s %s-%d belongs to %s and %s\n%s", w.now, tp.Topic, tp.Partition, other, who, w.out.String())
		}
		owner[tp] = who
	}
	v.ZnodeChildren("/consumers/g/owners", func(topic string, _ *state.Znode) bool {
		v.Owners("g", topic, func(name string, z *state.Znode) bool {
			if n, ok := state.ParsePartition(name); ok && v.BindsMembers(z) && !v.SidesSeparate("g") {
				own(id.TopicPartition{Topic: topic, Partition: n}, string(z.Data))
			}
			return true
		})
		return true
	})
	if l, ok := v.ZooKeeperGroup("g"); ok {
		for _, r := range l.Reserved {
			own(id.TopicPartition{Topic: r.Topic, Partition: r.Partition}, "reserved for "+r.Member)
		}
	}
	if row != nil && row.Consumer {
		for _, m := range row.Members {
			for _, ps := range [][]state.TopicPartitions{m.Consumer.Assigned, m.Consumer.Revoking} {
				for _, tp := range ps {
					if t, ok := v.TopicByID(tp.TopicID); ok {
						for _, n := range tp.Partitions {
							own(id.TopicPartition{Topic: t.Name, Partition: n}, m.ID)
						}
					}
				}
			}
		}
	}
	for _, m := range w.kafkaMembers {
		if row == nil || row.Member(m.id) == nil || !m.up {
			continue // removed, so it cannot commit
		}
		for tp := range m.owned {
			own(tp, m.id)
		}
	}
}

// isReader reports whether a live member reads a topic.
func (w *mixedGroup) isReader(topic string) bool {
	return slices.ContainsFunc(w.members, func(m *zkMember) bool {
		return m.act != actGone && (strings.Contains(m.topics, topic+":") || strings.HasPrefix(m.topics, "~") && !w.hidden[topic])
	}) || slices.ContainsFunc(w.kafkaMembers, func(m *kafkaMember) bool { return m.up && slices.Contains(m.topics, topic) })
}

// assignments formats each member's partitions, followed by the unowned ones under "nobody".
func (w *mixedGroup) assignments() string {
	left, by := map[id.TopicPartition]bool{}, map[string]map[id.TopicPartition]bool{}
	v := w.s.View()
	v.Topics(func(t *state.Topic) bool {
		for n := range t.Partitions {
			if !w.isReader(t.Name) {
				break
			}
			left[id.TopicPartition{Topic: t.Name, Partition: n}] = true
		}
		return true
	})
	for _, m := range w.members {
		if m.act != actGone && !m.expired {
			by[m.name] = map[id.TopicPartition]bool{}
			for _, tp := range m.owned {
				by[m.name][tp] = true
			}
		}
	}
	for _, m := range w.kafkaMembers {
		if m.up {
			by[m.name] = m.owned
		}
	}
	var out []string
	show := func(who string, owned map[id.TopicPartition]bool) {
		word := who
		topics := byTopic(owned)
		for _, topic := range slices.Sorted(maps.Keys(topics)) {
			word += fmt.Sprintf(" %s%v", topic, topics[topic])
		}
		out = append(out, word)
	}
	for _, who := range slices.Sorted(maps.Keys(by)) {
		show(who, by[who])
		for tp := range by[who] {
			delete(left, tp)
		}
	}
	if len(left) > 0 {
		show("nobody", left)
	}
	return strings.Join(out, "; ")
}

// roundRobinAssignment relies on package predict, which is tested against the real assignors.
func (m *zkMember) roundRobinAssignment(ids []string) ([]id.TopicPartition, bool) {
	v, o := m.view(), m.observer()
	all := m.matching(".*")
	var members []predict.Consumer
	for _, memberID := range ids {
		n, ok := v.Node("/consumers/g/ids/"+memberID, o)
		if !ok {
			return nil, false
		}
		reg, ok := state.ParseRegistration(n.Data)
		if !ok {
			return nil, false
		}
		members = append(members, predict.Consumer{ID: memberID, Registration: reg})
	}
	counted, err := predict.MembersOf(members, all)
	if err != nil {
		m.p.t.Fatal(err)
	}
	partitions := map[string][]int32{}
	for _, topic := range all {
		var doc struct{ Partitions map[int32][]int32 }
		if n, ok := v.Node("/brokers/topics/"+topic, o); ok {
			if err := json.Unmarshal(n.Data, &doc); err != nil {
				m.p.t.Fatal(err)
			}
		}
		partitions[topic] = slices.Sorted(maps.Keys(doc.Partitions))
	}
	if m.assignor == predict.RoundRobin011 && !predict.Even(counted) {
		return nil, false // releases up to 0.10.1 throw
	}
	shares, err := m.assignor.Share(counted, partitions)
	if err != nil {
		m.p.t.Fatal(err)
	}
	var want []id.TopicPartition
	for _, topic := range slices.Sorted(maps.Keys(shares)) {
		for n, thread := range shares[topic] {
			if strings.HasPrefix(thread, m.name+"-") {
				tp := id.TopicPartition{Topic: topic, Partition: n}
				want = append(want, tp)
				m.threads[tp] = thread
			}
		}
	}
	slices.SortFunc(want, func(a, b id.TopicPartition) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), int(a.Partition-b.Partition))
	})
	return want, true
}
