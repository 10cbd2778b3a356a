package kafka

import (
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A topic setting is documented as having no effect exactly if none of the files that read
// topic settings mentions it.
func TestIgnoredSettingsAreDocumented(t *testing.T) {
	var source []byte
	for _, file := range []string{"partition/topicconfig.go", "raftmeta/state/configs_view.go", "raftmeta/state/backup_tier_rows.go", "raftmeta/state/backup_tiers.go", "raftmeta/state/backup_exclusion.go"} {
		text, err := os.ReadFile("../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		source = append(source, text...)
	}
	table, err := os.ReadFile("../../internal/cluster/setting/topic.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range setting.Topics() {
		variable := regexp.MustCompile(`(\w+) = topic\(Definition\{\s*Name: +"` + s.Name + `"`).FindSubmatch(table)
		if variable == nil {
			t.Fatalf("cannot find the variable of %s", s.Name)
		}
		use := regexp.MustCompile(`setting\.` + string(variable[1]) + `\b`)
		isFallback := slices.ContainsFunc(setting.Topics(), func(d *setting.Definition) bool { return d.Fallback == s })
		if read := use.Match(source) || isFallback; read != s.HasEffect() {
			t.Errorf("%s: read by partition %t, and its help says %q", s.Name, read, s.Help)
		}
	}
}

// Conflicting settings are rejected, whether they are set together or in separate requests.
func TestConflictingTopicSettings(t *testing.T) {
	f := start(t, nil)
	c := f.dial(t)
	contradiction := map[string]string{"min.compaction.lag.ms": "100", "max.compaction.lag.ms": "1"}
	if got := createTopic(c, 4, "no", 1, 1, contradiction); got.ErrorCode != kerr.InvalidConfig.Code {
		t.Errorf("created with %v: %+v", contradiction, got)
	}
	if got := createTopic(c, 4, "t", 1, 1, nil); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	set := func(name, value string) int16 {
		r := kmsg.NewIncrementalAlterConfigsRequestResource()
		r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeTopic, "t"
		r.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}}
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Version, req.Resources = 1, append(req.Resources, r)
		return roundTrip[*kmsg.IncrementalAlterConfigsResponse](c, req).Resources[0].ErrorCode
	}
	if code := set("min.compaction.lag.ms", "100"); code != 0 {
		t.Errorf("the first: error %d", code)
	}
	if code := set("max.compaction.lag.ms", "1"); code != kerr.InvalidConfig.Code {
		t.Errorf("the second: error %d", code)
	}
}

// APPEND and SUBTRACT limit their item count, because their cost is quadratic.
func TestLongListsAreNotAppended(t *testing.T) {
	for _, op := range []kmsg.IncrementalAlterConfigOp{kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract} {
		for items, accepted := range map[int]bool{maxListItemsPerOp: true, maxListItemsPerOp + 1: false} {
			value := strings.Repeat("compact,", items-1) + "compact"
			_, f := increment(&state.Config{}, configKinds[kmsg.ConfigResourceTypeTopic], &kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "cleanup.policy", Op: op, Value: &value})
			if (f == nil) != accepted {
				t.Errorf("operation %d with %d items: %v", op, items, f)
			}
		}
	}
}

// DescribeConfigs limits the number of groups, because any name yields all defaults: a 100 KB
// request would return 22 MB. Topics must exist, so they are exempt.
func TestDescribedGroupsAreBounded(t *testing.T) {
	f := start(t, nil)
	f.meta.mustApply(t, createT())
	req := &kmsg.DescribeConfigsRequest{Version: 4}
	for i := range maxNonTopicResources + 1 {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: strconv.Itoa(i), ConfigNames: []string{"none"}})
	}
	req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"})
	got := roundTrip[*kmsg.DescribeConfigsResponse](f.dial(t), req).Resources[maxNonTopicResources-1:]
	if got[0].ErrorCode != 0 || got[1].ErrorCode != kerr.InvalidRequest.Code || got[2].ErrorCode != 0 {
		t.Errorf("the last group within the bound: %d, the next: %d, a topic: %d", got[0].ErrorCode, got[1].ErrorCode, got[2].ErrorCode)
	}
}
