package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/groupcoord/core"
)

// member is a consumer using the KIP-848 or the classic protocol. All members share one group.
type member struct {
	machine
	classic bool

	id    string
	epoch int32 // member epoch or classic generation; 0 until it joins
	at    *node // broker that it sends group requests to
	asked int   // number of the outstanding request

	owned        []int32 // partitions that it reads now
	assigned     []int32 // assignment to adopt at the next poll
	ownedChanged bool    // owned has not been reported yet
	lost         bool    // a response was lost, so send a full heartbeat to get a full response
	settled      bool    // classic: it has an assignment
}

const (
	group          = "g"
	sessionTimeout = 8 * time.Second
	pollWithin     = 6 * time.Second // max.poll.interval.ms
)

func (m *member) boot() {
	m.start()
	*m = member{machine: m.machine, classic: m.classic, id: m.id, at: m.w.cluster[m.w.random.IntN(len(m.w.cluster))]}
	if m.id = ""; !m.classic {
		m.id = fmt.Sprintf("%s/%d", m.name, m.process)
	}
	m.after(m.w.between(2*time.Second, 5*time.Second), m.step)
}

// step sends the next request. Only one is outstanding at a time.
func (m *member) step() {
	switch {
	case !m.classic:
		m.heartbeat()
	case m.settled:
		req := kmsg.NewPtrHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.Generation = 4, group, m.id, m.epoch
		m.request(req, 5*time.Second)
	default:
		m.join()
	}
}

func (m *member) request(req kmsg.Request, requestTimeout time.Duration) {
	m.asked++
	number, at := m.asked, m.at
	stop := func() {}
	r := core.Request{Kafka: &core.KafkaRequest{Body: req, ClientID: m.name, Client: acl.Client{Host: m.name}, Nonce: fmt.Sprintf("%s-%d-%d", m.name, m.process, number)}}
	m.ask(&at.machine, func(answer func(func())) {
		stop = at.askGroups(r, func(re *reply) {
			answer(func() {
				if m.asked == number {
					m.asked++
					m.answered(re.response)
				}
			})
		})
	})
	m.after(requestTimeout, func() { // it closes the connection, and tries another broker
		if m.asked == number {
			m.asked++
			m.lost = true
			m.send(&at.machine, func() { stop() })
			m.at = m.w.cluster[m.w.random.IntN(len(m.w.cluster))]
			m.step()
		}
	})
}

func (m *member) heartbeat() {
	if m.assigned != nil && m.epoch > 0 { // a poll applies the new assignment
		m.owned, m.assigned, m.ownedChanged = m.assigned, nil, true
	}
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = 1, group, m.id, m.epoch, -1
	if m.epoch == 0 || m.lost {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames = int32(pollWithin.Milliseconds()), []string{topic}
	}
	if m.epoch == 0 || m.lost || m.ownedChanged {
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		if len(m.owned) > 0 {
			req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: [16]byte(topicID), Partitions: slices.Clone(m.owned)})
		}
	}
	m.ownedChanged, m.lost = false, false
	m.request(req, 5*time.Second)
}

func (m *member) join() {
	m.owned = nil // the eager protocol revokes everything first
	meta := kmsg.NewConsumerMemberMetadata()
	meta.Version, meta.Topics = 1, []string{topic}
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.MemberID, req.ProtocolType = 5, group, m.id, "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = int32(sessionTimeout.Milliseconds()), int32(pollWithin.Milliseconds())
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: meta.AppendTo(nil)}}
	m.request(req, pollWithin+5*time.Second)
}

// answered handles a response and schedules the next request.
func (m *member) answered(resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.ConsumerGroupHeartbeatResponse:
		if m.failed(resp.ErrorCode) {
			return
		}
		m.epoch = resp.MemberEpoch
		if resp.Assignment != nil {
			m.assigned = []int32{}
			for _, t := range resp.Assignment.Topics {
				m.assigned = append(m.assigned, t.Partitions...)
			}
		}
		m.after(m.w.between(100*time.Millisecond, time.Second), m.step)
	case *kmsg.JoinGroupResponse:
		if resp.ErrorCode == kerr.MemberIDRequired.Code {
			m.id = resp.MemberID
		}
		if m.failed(resp.ErrorCode) {
			return
		}
		m.id, m.epoch = resp.MemberID, resp.Generation
		req := kmsg.NewPtrSyncGroupRequest()
		req.Version, req.Group, req.MemberID, req.Generation = 5, group, m.id, m.epoch
		if resp.LeaderID == m.id {
			req.GroupAssignment = assignRoundRobin(resp)
		}
		m.request(req, pollWithin+5*time.Second)
	case *kmsg.SyncGroupResponse:
		if m.failed(resp.ErrorCode) {
			return
		}
		var a kmsg.ConsumerMemberAssignment
		if err := a.ReadFrom(resp.MemberAssignment); err != nil && len(resp.MemberAssignment) > 0 {
			panic(err)
		}
		m.owned, m.settled = nil, true
		for _, t := range a.Topics {
			m.owned = append(m.owned, t.Partitions...)
		}
		m.after(time.Second, m.step)
	case *kmsg.HeartbeatResponse:
		if !m.failed(resp.ErrorCode) {
			m.after(time.Second, m.step)
		}
	}
}

// failed reports whether code is an error, and if so schedules a retry or rejoin.
func (m *member) failed(code int16) bool {
	if code == 0 {
		return false
	}
	switch code {
	case kerr.RebalanceInProgress.Code:
		m.settled = false
	case kerr.UnknownMemberID.Code, kerr.FencedMemberEpoch.Code, kerr.IllegalGeneration.Code:
		m.epoch, m.owned, m.assigned, m.ownedChanged, m.settled = 0, nil, nil, false, false
		if m.classic && code != kerr.IllegalGeneration.Code {
			m.id = ""
		}
	}
	m.after(m.w.between(10*time.Millisecond, 200*time.Millisecond), m.step)
	return true
}

// assignRoundRobin computes the assignment as the leader of a classic group.
func assignRoundRobin(resp *kmsg.JoinGroupResponse) (all []kmsg.SyncGroupRequestGroupAssignment) {
	for i, m := range resp.Members {
		a := kmsg.ConsumerMemberAssignment{Version: 1, Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic}}}
		for p := range int32(partitions) {
			if int(p)%len(resp.Members) == i {
				a.Topics[0].Partitions = append(a.Topics[0].Partitions, p)
			}
		}
		all = append(all, kmsg.SyncGroupRequestGroupAssignment{MemberID: m.MemberID, MemberAssignment: a.AppendTo(nil)})
	}
	return all
}
