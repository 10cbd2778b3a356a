package kafka

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestCompatibilityTable(t *testing.T) {
	// Each API must be supported up to at least this version.
	wanted := map[string]int16{
		"Produce": 13, "Fetch": 18, "ListOffsets": 11, "Metadata": 13, "OffsetCommit": 10, "OffsetFetch": 10, "FindCoordinator": 6, "ApiVersions": 5,
		"CreateTopics": 7, "DeleteTopics": 6, "InitProducerId": 5, "CreatePartitions": 3, "DescribeLogDirs": 5, "DescribeConfigs": 4, "DescribeQuorum": 2, "DescribeCluster": 2,
		"OffsetForLeaderEpoch": 4, "JoinGroup": 9, "Heartbeat": 4, "LeaveGroup": 5, "SyncGroup": 5, "DescribeGroups": 6, "ListGroups": 5,
		"DeleteGroups": 3, "OffsetDelete": 0, "ConsumerGroupHeartbeat": 1, "ConsumerGroupDescribe": 1,
		"ShareGroupHeartbeat": 1, "ShareGroupDescribe": 1, "ShareFetch": 2, "ShareAcknowledge": 2,
	}
	doc, err := os.ReadFile("../../docs/COMPATIBILITY.md")
	if err != nil {
		t.Fatal(err)
	}
	var documented []string
	for _, m := range regexp.MustCompile(`(?m)^\| *(\d+) \| (\w+) \| (\d+-\d+) \|`).FindAllSubmatch(doc, -1) {
		documented = append(documented, fmt.Sprintf("%s %s %s", m[1], m[2], m[3]))
	}
	var registered []string
	for _, a := range served() {
		name := strings.NewReplacer("ProducerID", "ProducerId", "ACLs", "Acls").Replace(a.name) // as Kafka writes them
		registered = append(registered, fmt.Sprintf("%d %s %d-%d", a.key, name, a.min, a.max))
		if a.max < wanted[name] {
			t.Errorf("%s is supported up to version %d, want at least %d", name, a.max, wanted[name])
		}
		delete(wanted, name)
	}
	if len(wanted) > 0 {
		t.Errorf("not served: %v", wanted)
	}
	if !slices.Equal(documented, registered) {
		t.Errorf("docs/COMPATIBILITY.md lists\n%q\nbut the broker supports\n%q", documented, registered)
	}
}
