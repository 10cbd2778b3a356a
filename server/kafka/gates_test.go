package kafka

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A group can be configured before it has members. That includes disabling gates, the rebalance
// safeguards for ZooKeeper-based consumers.
func TestGroupConfigs(t *testing.T) {
	f := start(t, nil)
	c := f.dial(t)
	setting := func(name string, op kmsg.IncrementalAlterConfigOp, value string) int16 {
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		r := kmsg.NewIncrementalAlterConfigsRequestResource()
		r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeGroupConfig, "g"
		r.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Op: op, Value: &value}}
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{r}
		return roundTrip[*kmsg.IncrementalAlterConfigsResponse](c, req).Resources[0].ErrorCode
	}
	set := func(op kmsg.IncrementalAlterConfigOp, value string) int16 { return setting(state.GatesOff, op, value) }
	for _, own := range []struct {
		name, value string
		want        int16
	}{
		{state.GroupHeartbeat, "46000", kerr.InvalidConfig.Code}, // exceeds the default session timeout
		{state.GroupSession, "0", kerr.InvalidConfig.Code},
		{state.GroupSession, "60000", 0},
		{state.GroupHeartbeat, "46000", 0},
		{state.GroupSession, "45000", kerr.InvalidConfig.Code},
	} {
		if code := setting(own.name, kmsg.IncrementalAlterConfigOpSet, own.value); code != own.want {
			t.Errorf("%s=%s: %d, want %d", own.name, own.value, code, own.want)
		}
	}
	if code := set(kmsg.IncrementalAlterConfigOpSet, "claim,fence"); code != 0 {
		t.Fatal(code)
	}
	if code := set(kmsg.IncrementalAlterConfigOpSubtract, "fence"); code != 0 {
		t.Fatal(code)
	}
	if code := set(kmsg.IncrementalAlterConfigOpSet, "door"); code != kerr.InvalidConfig.Code {
		t.Fatal(code)
	}
	v := f.meta.View()
	if v.GateOn("g", state.GateClaim) || !v.GateOn("g", state.GateFence) || !v.GateOn("other", state.GateClaim) {
		t.Error("the gates are not as they were set")
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Version = 4
	r := kmsg.NewDescribeConfigsRequestResource()
	r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeGroupConfig, "g"
	req.Resources = []kmsg.DescribeConfigsRequestResource{r}
	got := roundTrip[*kmsg.DescribeConfigsResponse](c, req).Resources[0]
	if got.ErrorCode != 0 || len(got.Configs) != len(groupSettings) {
		t.Fatalf("%+v", got)
	}
	for name, want := range map[string]string{"consumer.heartbeat.interval.ms": "46000", "consumer.session.timeout.ms": "60000", "legacy.gates.off": "claim"} {
		i := slices.IndexFunc(got.Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool { return c.Name == name })
		if o := got.Configs[i]; *o.Value != want || o.Source != kmsg.ConfigSourceGroupConfig {
			t.Errorf("%+v, want %s", o, want)
		}
	}
}

// A gate delays the response and leaves its records and high watermark intact. It spares clients at
// other hosts, and clients that may not read the group.
func TestPausedFetchIsOnlyDelayed(t *testing.T) {
	const group = "cli" // the client ID of the test's connections
	for _, c := range []struct {
		host    string // of the owner that is to release the partition
		access  permission
		delayed int64
	}{
		{"127.0.0.1", permission{acl.Read, acl.Group, group}, 1},
		{"127.0.0.1", permission{acl.Describe, acl.Group, group}, 0},
		{"10.0.0.9", permission{acl.Read, acl.Group, group}, 0},
	} {
		f := startWithACLs(t)
		f.grant(t, c.access, onT(acl.Read, acl.Topic), onT(acl.Write, acl.Topic))
		client := f.dial(t)
		if got := produceResult(client, produceOne(3, 1, "t", 0, batch(t, "x"))); got.ErrorCode != 0 {
			t.Fatal(got)
		}
		publish, claim := f.addZooKeeperConsumer(t, group, c.host)
		publish(1)
		for _, step := range []func(){claim, func() { publish(2, &statepb.Placeholder{Id: "n", Topics: []string{"t"}}) }, func() {}} {
			step()
			p := roundTrip[*kmsg.FetchResponse](client, fetchOne(3, "t", 0, 10_000, 1)).Topics[0].Partitions[0]
			if p.ErrorCode != 0 || len(p.RecordBatches) == 0 || p.HighWatermark != 1 {
				t.Errorf("%+v: %+v", c, p)
			}
		}
		if got := f.Paused(); got != c.delayed {
			t.Errorf("%+v: %d responses were delayed", c, got)
		}
	}
}

// addZooKeeperConsumer registers a group's only consumer. The returned functions publish a
// generation and claim partition 0 of topic "t".
func (f *fixture) addZooKeeperConsumer(t *testing.T, group, host string) (publish func(generation int32, others ...*statepb.Placeholder), claim func()) {
	t.Helper()
	ses := f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_CreateSession{CreateSession: &statepb.CreateSession{TimeoutMs: 6000, Password: make([]byte, 16), Host: host}}})
	o := &statepb.Origin{Session: ses.Value, AttachEpoch: ses.Epoch}
	for _, dir := range []string{"", "/ids", "/owners", "/owners/t"} {
		f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: "/consumers/" + group + dir, Null: true}}})
	}
	f.meta.mustApply(t, &statepb.Command{Origin: o, Body: &statepb.Command_CreateZnode{CreateZnode: &statepb.CreateZnode{Path: "/consumers/" + group + "/ids/m", Ephemeral: true,
		Data: []byte(`{"version":1,"subscription":{"t":1},"pattern":"static","timestamp":"1"}`)}}})
	publish = func(generation int32, others ...*statepb.Placeholder) {
		f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_PublishGeneration{PublishGeneration: &statepb.PublishGeneration{Group: group, Generation: generation,
			Members: []string{"m"}, Placeholders: others, Topics: []string{"t"}}}})
	}
	claim = func() {
		f.meta.mustApply(t, &statepb.Command{Origin: o, Body: &statepb.Command_ClaimOwner{ClaimOwner: &statepb.ClaimOwner{Group: group, Topic: "t", Name: "0",
			Data: []byte("m-0"), Ephemeral: true}}})
	}
	return publish, claim
}
