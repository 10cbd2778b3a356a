package kafka

import (
	"encoding/json"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

func alterSides(c *client, typ kmsg.ConfigResourceType, name, key, value, joined string) (int16, string) {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: typ, ResourceName: name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}}}
	if joined != "" {
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: display.JoinedOffsetsKey, Value: &joined})
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
	got := roundTrip[*kmsg.IncrementalAlterConfigsResponse](c, req).Resources[0]
	if got.ErrorMessage == nil {
		return got.ErrorCode, ""
	}
	return got.ErrorCode, *got.ErrorMessage
}

func TestSeparateSidesAreSetForAGroup(t *testing.T) {
	const group = kmsg.ConfigResourceTypeGroupConfig
	f := start(t, nil)
	c := f.dial(t)
	if code, text := alterSides(c, group, "g", "legacy.sides", "separate", ""); code != 0 || !f.meta.View().SidesSeparate("g") {
		t.Errorf("error %d, %s", code, text)
	}
	if code, _ := alterSides(c, group, "g", "legacy.sides", "shared", "{"); code != kerr.InvalidRequest.Code {
		t.Errorf("malformed offsets: error %d", code)
	}
}

func TestZooKeeperSideHidesUnauthorizedTopics(t *testing.T) {
	f := startWithACLs(t)
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_SetConfig{SetConfig: &statepb.SetConfig{Type: state.GroupConfigs, Name: "job",
		Entries: []*statepb.ConfigEntry{{Name: "legacy.sides", Value: "separate"}}}}})
	f.meta.mustApply(t, &statepb.Command{Body: &statepb.Command_CommitOffsets{CommitOffsets: &statepb.CommitOffsets{Group: "job", Generation: -1,
		From: statepb.OffsetOrigin_ORIGIN_ZNODE, Items: []*statepb.OffsetItem{{Topic: "secret", Offset: 1}, {Topic: "t", Offset: 2}}}}})
	f.grant(t, permission{acl.Describe, acl.Group, "job"}, onT(acl.Describe, acl.Topic))
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = []string{"job"}
	cl, err := kgo.NewClient(kgo.SeedBrokers(f.addr), kgo.ClientID(kafkaext.CLIID))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[0])
	if err != nil {
		t.Fatal(err)
	}
	data, _ := kafkaext.Value(&resp.Groups[0].UnknownTags, kafkaext.ZooKeeperSideTag)
	var side display.ZooKeeperSide
	if err := json.Unmarshal(data, &side); err != nil || len(side.Offsets) != 1 || side.Offsets[0].Topic != "t" {
		t.Errorf("%s: %v", data, err)
	}
}
