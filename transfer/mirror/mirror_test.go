package mirror

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
)

func TestPatternsMatchWholeNames(t *testing.T) {
	f, err := newFilter(`orders, logs-\d{1,2},a|b,x\,y`, "logs-13")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"orders": true, "orders2": false, "logs-12": true, "logs-13": false, "logs-123": false, "b": true, "ab": false, "x,y": true, "": false} {
		if f.matches(name) != want {
			t.Errorf("%q: want %t", name, want)
		}
	}
	for _, bad := range []string{"*", "a)|(b", `a\`} {
		if _, err := newFilter(bad, ""); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

func TestObstaclesToPromotion(t *testing.T) {
	at := func(end int64) map[id.TopicPartition]int64 { return map[id.TopicPartition]int64{{}: end} }
	ready := mirrorapi.Partition{State: mirrorapi.Mirroring, End: 5, SourceEnd: 5}
	if why := obstacle(ready, at(5), at(5)); why != "" {
		t.Error(why)
	}
	for want, got := range map[string]string{
		"still being written": obstacle(ready, at(4), at(5)),
		"not caught up":       obstacle(ready, at(6), at(6)),
		"does not report":     obstacle(mirrorapi.Partition{State: mirrorapi.Mirroring}, nil, nil),
		"not been compared":   obstacle(mirrorapi.Partition{State: mirrorapi.Rewinding, End: 5}, at(5), at(5)),
		"transaction is open": obstacle(mirrorapi.Partition{State: mirrorapi.Mirroring, End: 5, OpenTransactions: 1}, at(5), at(5)),
	} {
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
