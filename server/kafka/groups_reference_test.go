//go:build release

// CI leaves out tests that run Kafka, ZooKeeper or their clients in real time.

package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// assertMatches compares the transcript with the one recorded on Kafka 4.4.
func (d *scenario) assertMatches(kafka *scenario) {
	d.t.Helper()
	for i := range max(len(kafka.lines), len(d.lines)) {
		a, b := "", ""
		if i < len(kafka.lines) {
			a = kafka.lines[i]
		}
		if i < len(d.lines) {
			b = d.lines[i]
		}
		if a != b {
			d.t.Errorf("line %d: Kafka 4.4\n\t%s\nours\n\t%s", i, a, b)
		}
	}
	if d.t.Failed() {
		d.t.Logf("Kafka 4.4:\n%s", strings.Join(kafka.lines, "\n"))
	}
}

func (d *scenario) setGroupConfig(group, name, value string) {
	req := &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}}}}}
	d.note("%s=%s: %d", name, value, roundTrip[*kmsg.IncrementalAlterConfigsResponse](d.conn("tool"), req).Resources[0].ErrorCode)
	d.conn("tool").awaitKafkaMetadata()
}

func (d *scenario) mask(s string) string {
	for name, id := range d.ids {
		if id == s && id != "" {
			return "<" + name + ">"
		}
	}
	return s
}

func (d *scenario) joinRequest(name, protocolType string, session int32, protocols ...string) *kmsg.JoinGroupRequest {
	req := d.versioned(kmsg.NewPtrJoinGroupRequest()).(*kmsg.JoinGroupRequest)
	req.Group, req.MemberID, req.ProtocolType, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = "g", d.ids[name], protocolType, session, 60_000
	if name == strings.ToUpper(name) && req.Version >= 5 { // static members have names in capitals
		req.InstanceID = &name
	}
	meta := kmsg.NewConsumerMemberMetadata()
	meta.Topics = []string{"t"}
	for _, p := range protocols {
		req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: p, Metadata: meta.AppendTo(nil)})
	}
	return req
}

func (d *scenario) finishJoin(name string, req *kmsg.JoinGroupRequest) {
	d.t.Helper()
	resp := d.conn(name).receive(req).(*kmsg.JoinGroupResponse)
	if resp.ErrorCode == 0 || resp.ErrorCode == 79 {
		d.ids[name] = resp.MemberID
	}
	if resp.ErrorCode != 0 {
		d.note("%s join: %d", name, resp.ErrorCode)
		return
	}
	d.note("%s join: generation %d, %s, leader %s, %d members, skip %v", name, resp.Generation, *resp.Protocol, d.mask(resp.LeaderID), len(resp.Members), resp.SkipAssignment)
}

// join completes a JoinGroup, retrying after MEMBER_ID_REQUIRED.
func (d *scenario) join(name string, protocols ...string) {
	d.t.Helper()
	req := d.startJoin(name, protocols...)
	d.finishJoin(name, req)
}

func (d *scenario) startJoin(name string, protocols ...string) *kmsg.JoinGroupRequest {
	d.t.Helper()
	if len(protocols) == 0 {
		protocols = []string{"range", "other"}
	}
	req := d.joinRequest(name, "consumer", 60_000, protocols...)
	if req.MemberID == "" && req.Version >= 4 && req.InstanceID == nil {
		d.conn(name).send(req)
		d.finishJoin(name, req)
		req.MemberID = d.ids[name]
	}
	d.conn(name).send(req)
	return req
}

func (d *scenario) sync(name string, generation int32, assign ...string) {
	d.t.Helper()
	req := d.startSync(name, generation, assign...)
	d.finishSync(name, req)
}

func (d *scenario) startSync(name string, generation int32, assign ...string) kmsg.Request {
	req := d.versioned(kmsg.NewPtrSyncGroupRequest()).(*kmsg.SyncGroupRequest)
	req.Group, req.MemberID, req.Generation = "g", d.id(name), generation
	if name == strings.ToUpper(name) && req.Version >= 3 {
		req.InstanceID = &name
	}
	if req.Version >= 5 {
		consumer, protocol := "consumer", "range"
		req.ProtocolType, req.Protocol = &consumer, &protocol
	}
	for _, a := range assign {
		req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: d.id(a), MemberAssignment: []byte("for " + a)})
	}
	d.conn(name).send(req)
	return req
}

func (d *scenario) finishSync(name string, req kmsg.Request) {
	d.t.Helper()
	resp := d.conn(name).receive(req).(*kmsg.SyncGroupResponse)
	d.note("%s sync: %d %q", name, resp.ErrorCode, resp.MemberAssignment)
}

func (d *scenario) heartbeat(name string, generation int32) {
	d.t.Helper()
	req := d.versioned(kmsg.NewPtrHeartbeatRequest()).(*kmsg.HeartbeatRequest)
	req.Group, req.MemberID, req.Generation = "g", d.id(name), generation
	d.note("%s heartbeat in %d: %d", name, generation, roundTrip[*kmsg.HeartbeatResponse](d.conn("tool"), req).ErrorCode)
}

func (d *scenario) commit(name string, generation int32) {
	d.t.Helper()
	req := d.versioned(commitRequest(0, d.id(name), generation)).(*kmsg.OffsetCommitRequest)
	d.note("%q commit in %d: %d", name, generation, roundTrip[*kmsg.OffsetCommitResponse](d.conn("tool"), req).Topics[0].Partitions[0].ErrorCode)
}

func (d *scenario) leave(names ...string) {
	d.t.Helper()
	req := d.versioned(kmsg.NewPtrLeaveGroupRequest()).(*kmsg.LeaveGroupRequest)
	req.Group = "g"
	if req.Version < 3 {
		req.MemberID = d.id(names[0])
	} else {
		for _, n := range names {
			req.Members = append(req.Members, kmsg.LeaveGroupRequestMember{MemberID: d.id(n)})
		}
	}
	resp := roundTrip[*kmsg.LeaveGroupResponse](d.conn("tool"), req)
	codes := []int16{resp.ErrorCode}
	for _, m := range resp.Members {
		codes = append(codes, m.ErrorCode)
	}
	d.note("%v leave: %v", names, codes)
}

// unrecordedOn111 runs do, but omits it from the transcript for Kafka 1.1.1. Unlike later releases,
// that one returns REBALANCE_IN_PROGRESS to heartbeats and commits until the assignment is synced,
// and generation 0 for a rejected join.
func (d *scenario) unrecordedOn111(do func()) {
	n := len(d.lines)
	if do(); d.versions[11] < 5 {
		d.lines = d.lines[:n]
	}
}

func (d *scenario) describe() {
	d.t.Helper()
	req := d.versioned(kmsg.NewPtrDescribeGroupsRequest()).(*kmsg.DescribeGroupsRequest)
	req.Groups = []string{"g"}
	g := roundTrip[*kmsg.DescribeGroupsResponse](d.conn("tool"), req).Groups[0]
	d.note("describe: %d %s %q %q", g.ErrorCode, g.State, g.ProtocolType, g.Protocol)
	var members []string
	for _, m := range g.Members {
		if g.State != "Stable" { // 4.4 still shows the assignment of the generation before, 1.1.1 and ours do not
			m.MemberAssignment = nil
		}
		members = append(members, fmt.Sprintf("  %s %s %x %q", m.ClientID, m.ClientHost, m.ProtocolMetadata, m.MemberAssignment))
	}
	slices.Sort(members)
	d.lines = append(d.lines, members...)
}

func (d *scenario) remove() {
	d.t.Helper()
	d.note("delete: %d", deleteGroup(d.conn("tool"), min(1, d.versions[42]), "g"))
}

// play runs the scenario. It skips static membership for Kafka 1.1.1.
func (d *scenario) play() {
	d.heartbeat("x", 1)
	d.commit("x", 1)
	d.leave("x")
	d.describe()
	d.remove()
	d.commit("", -1)
	d.describe()
	d.ids["x"] = "x"
	for _, req := range []*kmsg.JoinGroupRequest{d.joinRequest("x", "consumer", 10_000, "range"), d.joinRequest("y", "consumer", 1, "range"),
		d.joinRequest("y", "consumer", 10_000_000, "range"), d.joinRequest("y", "consumer", 10_000), d.joinRequest("y", "", 10_000, "range")} {
		d.conn("tool").send(req)
		resp := d.conn("tool").receive(req).(*kmsg.JoinGroupResponse)
		d.note("refused: %d, protocol %v, leader %q", resp.ErrorCode, resp.Protocol == nil, resp.LeaderID)
		d.unrecordedOn111(func() { d.note("generation %d", resp.Generation) })
	}
	d.join("a")
	d.describe()
	d.commit("a", 1)
	d.unrecordedOn111(func() {
		for _, generation := range []int32{0, 1, 2} {
			d.commit("a", generation)
			d.heartbeat("a", generation)
		}
	})
	d.sync("a", 0)
	d.sync("a", 1, "a")
	d.sync("a", 1, "a")
	d.sync("x", 1)
	d.describe()
	for _, who := range []string{"a", "x", ""} {
		for _, generation := range []int32{-1, 0, 1} {
			d.commit(who, generation)
		}
	}
	d.addSecondMember()
	d.leave("x")
	d.leave("a")
	d.heartbeat("b", 2)
	d.join("b")
	d.sync("b", 3, "b")
	if d.versions[11] >= 5 {
		d.staticMembers()
	}
	d.leave("b")
	d.describe()
	d.heartbeat("b", 3)
	d.commit("b", 3)
	d.commit("", -1)
	d.remove()
	d.describe()
	d.remove()
}

// awaitRebalance heartbeats until REBALANCE_IN_PROGRESS, which shows that a pending join has
// arrived.
func (d *scenario) awaitRebalance(name string, generation int32) {
	d.t.Helper()
	n := len(d.lines)
	waitFor(d.t, func() bool {
		d.lines = d.lines[:n]
		d.heartbeat(name, generation)
		return strings.HasSuffix(d.lines[n], ": 27")
	})
}

// addSecondMember rebalances the group from one member to two.
func (d *scenario) addSecondMember() {
	b := d.startJoin("b", "range", "third")
	d.awaitRebalance("a", 1)
	d.commit("a", 1)
	d.sync("a", 1)
	d.describe()
	d.remove()
	d.join("a")
	d.finishJoin("b", b)
	d.commit("b", 2)
	d.unrecordedOn111(func() {
		d.commit("b", 1)
		d.heartbeat("b", 2)
	})
	d.join("b", "range", "third")
	wait := d.startSync("b", 2)
	d.sync("a", 2, "a", "b")
	d.finishSync("b", wait)
	d.join("b", "range", "third")
	d.describe()
	for _, req := range []*kmsg.JoinGroupRequest{d.joinRequest("y", "connect", 10_000, "range"), d.joinRequest("y", "consumer", 10_000, "none")} {
		d.conn("tool").send(req)
		d.note("inconsistent protocol: %d", d.conn("tool").receive(req).(*kmsg.JoinGroupResponse).ErrorCode)
	}
	d.remove()
}

func (d *scenario) staticMembers() {
	c := d.startJoin("C")
	d.awaitRebalance("b", 3)
	d.join("b")
	d.finishJoin("C", c)
	wait := d.startSync("C", 4)
	d.sync("b", 4, "b", "C")
	d.finishSync("C", wait)
	former := d.ids["C"]
	d.ids["C"] = ""
	d.join("C")
	d.sync("C", 4)
	d.ids["former"], d.ids["C"] = d.ids["C"], former
	d.sync("C", 4)
	d.heartbeat("C", 4)
	d.ids["C"] = d.ids["former"]
	delete(d.ids, "former")
	d.leave("C", "x")
	d.join("b")
	d.sync("b", 5, "b")
}

// The scenario produces the same transcript on Apache Kafka and on barnabas.
func TestGroupsLikeKafka(t *testing.T) {
	for name, ref := range map[string]struct {
		start func(t *testing.T) *reference.Server
		top   map[int16]int16
	}{
		"1.1.1": {
			start: func(t *testing.T) *reference.Server {
				zk := reference.ZooKeeper(t)
				return reference.Kafka(t, testtool.Kafka111, zk.Addr, "broker.id=1", "group.initial.rebalance.delay.ms=0", "offsets.topic.replication.factor=1",
					"offsets.topic.num.partitions=1", "group.max.session.timeout.ms=1800000")
			},
			top: map[int16]int16{8: 3, 11: 2, 12: 1, 13: 1, 14: 1, 15: 1, 42: 0},
		},
		"4.4": {
			start: func(t *testing.T) *reference.Server {
				return reference.Kafka44(t, "group.initial.rebalance.delay.ms=0", "offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1")
			},
			top: map[int16]int16{8: 8, 11: 9, 12: 4, 13: 5, 14: 5, 15: 5, 42: 2},
		},
	} {
		t.Run(name, func(t *testing.T) {
			kafka := ref.start(t)
			theirs := &scenario{t: t, addr: kafka.Addr, kafka: kafka, versions: ref.top, conns: map[string]*client{}, ids: map[string]string{}}
			createTopic(theirs.conn("tool"), 2, "t", 1, 1, nil)
			theirs.awaitCoordinator()
			theirs.play()
			f := start(t, nil)
			ours := &scenario{t: t, addr: f.addr, versions: ref.top, conns: map[string]*client{}, ids: map[string]string{}}
			createTopic(ours.conn("tool"), 2, "t", 1, 1, nil)
			ours.play()
			if a, b := strings.Join(theirs.lines, "\n"), strings.Join(ours.lines, "\n"); a != b {
				t.Errorf("Kafka %s:\n%s\n\nours:\n%s", name, a, b)
			}
		})
	}
}
