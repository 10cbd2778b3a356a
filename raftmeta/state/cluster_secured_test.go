package state

import (
	"fmt"
	"slices"
	"testing"

	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// securedBroker registers a broker with a SASL listener, and a plaintext one on each of the hosts.
func securedBroker(n int32, nonce string, plaintextHosts ...string) *pb.Command {
	c := register(n, fmt.Sprint("dir-", n), nonce)
	r := c.GetRegisterBroker()
	r.Secured = true
	r.Endpoints = []*pb.Endpoint{{Listener: "CLIENTS", Protocol: "SASL_SSL", Host: "kafka.example", Port: 9091 + n}}
	for _, host := range plaintextHosts {
		r.Endpoints = append(r.Endpoints, &pb.Endpoint{Listener: "OLD", Protocol: "PLAINTEXT", Host: host, Port: 9191 + n})
	}
	return c
}

func TestRegistrationSeparatesTheSidesOfASecuredCluster(t *testing.T) {
	open := securedBroker(2, "a", "192.0.2.1")
	fenced := func(f *fixture) {
		fence := &pb.FenceBroker{Broker: 2, Epoch: f.ok(open).Epoch}
		f.ok(&pb.Command{Body: &pb.Command_FenceBroker{FenceBroker: fence}})
	}
	for name, c := range map[string]struct {
		before       func(*fixture)
		registration *pb.Command
		want         string
	}{
		"no plaintext":          {nil, securedBroker(1, "a"), "- 5"},
		"plaintext on loopback": {nil, securedBroker(1, "a", "127.0.0.1", "::1", "LOCALHOST"), "- 5"},
		"plaintext for others":  {nil, securedBroker(1, "a", "kafka.example"), "5 5"},
		"no authentication":     {nil, register(1, "dir-1", "a"), "5 5"},
		"another broker's":      {func(f *fixture) { f.ok(open) }, securedBroker(1, "a"), "5 5"},
		"a restarting broker's": {fenced, securedBroker(1, "a"), "5 5"},
		"the last one secured":  {fenced, securedBroker(2, "b"), "- 5"},
		"a removed broker's": {func(f *fixture) {
			f.broker(3, "a")
			fenced(f)
			f.ok(&pb.Command{Body: &pb.Command_UnregisterBroker{UnregisterBroker: &pb.UnregisterBroker{Broker: 2}}})
		}, securedBroker(1, "a"), "- 5"},
		"the group's choice":   {func(f *fixture) { f.ok(setSides("shared")) }, securedBroker(1, "a"), "5 5"},
		"the cluster's choice": {func(f *fixture) { f.ok(setKey("brokers", AllBrokers, "barnabas.legacy.sides", "shared")) }, securedBroker(1, "a"), "5 5"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.ok(commit("g", "t", 0, 5))
			if c.before != nil {
				c.before(f)
			}
			f.ok(c.registration)
			f.wantSides(c.want)
		})
	}
}

func TestExistingClusterSeparatesItsSidesWithTheLevel(t *testing.T) {
	f := foundedAt(t, SecuredSidesLevel-1)
	f.ok(securedBroker(1, "a", "localhost"))
	f.ok(commit("g", "t", 0, 5))
	f.consumers("old", "a")
	f.consumers("mixed", "b")
	for _, group := range []string{"mixed", "new"} {
		f.ok(commit(group, "t", 0, 5))
		f.ok(put(group, f.version(group), 1, pb.GroupState_GROUP_STABLE, "m"))
	}
	f.wantSides("5 5")
	want := SecuredSides{ChangesDefault: true, Separated: []string{"g", "new", "old"}, Mixed: []string{"mixed"}}
	if got := f.s.View().PreviewSecuredSides(); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("the preview is %+v, want %+v", got, want)
	}

	f.ok(raiseTo(SecuredSidesLevel, true))
	f.wantSides("- 5")
	v := roundTrip(t, f.s).View()
	for _, group := range []string{"g", "new", "old", "mixed", "future"} {
		if v.SidesSeparate(group) != (group != "mixed") || v.SidesSeparateInUse(group) != (group == "old") {
			t.Errorf("group %s: separate %t, in use %t", group, v.SidesSeparate(group), v.SidesSeparateInUse(group))
		}
	}
	if v.PreviewSecuredSides().ChangesDefault {
		t.Error("the preview shows a change that has happened")
	}
}

func TestSettingsOverrideTheSecuredDefault(t *testing.T) {
	f := newFixture(t)
	f.ok(securedBroker(1, "a"))
	f.ok(commit("g", "t", 0, 5))
	f.ok(setKey("brokers", AllBrokers, "barnabas.legacy.sides", "shared"))
	f.ok(securedBroker(1, "b"))
	f.wantSides("5 5")
	f.ok(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: "brokers", Name: AllBrokers, ZnodeVersion: -1, Replace: true}}})
	f.wantSides("- 5")
	f.ok(securedBroker(1, "c", "kafka.example")) // joining is never automatic
	f.wantSides("- 5")
	f.ok(setSides("shared"))
	f.wantSides("5 5")
}

func TestTopicBackupOfASecuredClusterKeepsEachGroupsSides(t *testing.T) {
	f := newFixture(t)
	f.ok(securedBroker(1, "a"))
	f.ok(mkTopic("t", 1, []int32{1}))
	f.ok(setSides("shared"))
	f.ok(commit("g", "t", 0, 5))
	job := commitV0(3)
	job.GetCommitOffsets().Group = "team/job"
	f.ok(job)
	saved := f.s.View()
	topic, _ := saved.Topic("t")

	target := emptyCluster(t)
	target.ok(restoreTopic(saved, topic, "t", 2, 200))
	v := target.s.View()
	o, restored := v.ZooKeeperOffset("team/job", "t", 0)
	if got := []bool{v.SidesSeparate("g"), v.SidesSeparate("team/job")}; !slices.Equal(got, []bool{false, true}) || !restored || o.Offset != 3 {
		t.Errorf("separate: %v; the job is at %+v", got, o)
	}
}

// Nobody has chosen this separation, so a stopped Kafka-protocol consumer must continue where it would have.
func TestSecuredDefaultKeepsTheOffsetsOfKafkaProtocolConsumers(t *testing.T) {
	inOtherTopic := func(f *fixture) { f.ok(commit("g", "other", 0, 1)) }
	for name, c := range map[string]struct {
		before func(*fixture)
		want   string
	}{
		"a job":                      {func(*fixture) {}, "50 -"},
		"a commit in another topic":  {inOtherTopic, "50 50"},
		"a reset through the znode":  {func(f *fixture) { f.ok(commit("g", "t", 0, 10)); f.ok(commitV0(60)) }, "60 60"},
		"a znode without an offset":  {func(f *fixture) { f.ok(commit("g", "t", 0, 10)); f.ok(commitV0(-1)) }, "-1 10"},
		"members that never commit":  {func(f *fixture) { f.ok(put("g", f.version("g"), 1, pb.GroupState_GROUP_EMPTY)) }, "50 50"},
		"running old consumers":      {inOtherTopic, "50 -"},
		"separation by the operator": {func(f *fixture) { inOtherTopic(f); f.ok(setSides("separate")) }, "50 -"},
		"separation of all by choice": {func(f *fixture) {
			inOtherTopic(f)
			f.ok(setKey("brokers", AllBrokers, "barnabas.legacy.sides", "separate"))
		}, "50 -"},
	} {
		t.Run(name, func(t *testing.T) {
			f := foundedAt(t, SecuredSidesLevel-1)
			f.ok(securedBroker(1, "a"))
			f.ok(mkTopic("t", 1, []int32{1}))
			f.ok(mkTopic("other", 2, []int32{1}))
			if name == "running old consumers" {
				f.consumers("g", "a")
			}
			f.ok(commitV0(50))
			c.before(f)
			f.ok(raiseTo(SecuredSidesLevel, true))
			f.wantSides(c.want)
		})
	}
}
