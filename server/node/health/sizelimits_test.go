package health

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/partition"
)

func TestShortagesAreGroupedByBroker(t *testing.T) {
	findings := describeShortages([]partition.Shortage{{Topic: "b", Broker: 3}, {Topic: "c", Partition: 1, Broker: 2}, {Topic: "a", Broker: 3}})
	want := [][2]string{{"in 1 partition: c-1.", "broker 2"}, {"in 2 partitions: a-0, b-0.", "broker 3"}}
	if len(findings) != len(want) {
		t.Fatal(findings)
	}
	for i, w := range want {
		if !strings.Contains(findings[i], w[0]) || !strings.Contains(findings[i], w[1]) {
			t.Errorf("%q lacks %q", findings[i], w)
		}
	}
}
