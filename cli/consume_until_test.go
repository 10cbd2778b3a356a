package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/arrival"
)

func TestConsumeUntil(t *testing.T) {
	b := fakeCluster(t, kfake.SeedTopics(2, "t")) // partition 1 stays empty
	do := runnerFor(t, b)
	for n := range 5 {
		do(fmt.Sprintf(`{"partition":0,"timestamp":%d,"value":"x"}`, 1000*(n+1)), "produce -t t -f json")
	}
	for flags, want := range map[string]string{
		"-p 0 --until 3":                                 "012",
		"-p 0 --offset 1 --until 3":                      "12",
		"-p 0 --offset 3 --until 3":                      "",
		"-p 0 --until 4 --last 2":                        "23",
		"-p 0 --until 4 -n 1":                            "0",
		"-p 0 --offset @4000 --until 2":                  "",
		"--until 9 -e":                                   "01234",
		"--until latest":                                 "01234",
		"--until @3000":                                  "01",
		"--offset @3000 --until @4500":                   "23",
		"--offset @4500 --until 1h":                      "4",
		"--until 2200-01-01 -e":                          "01234",
		"--until @3000 --isolation-level read_committed": "01",
	} {
		if got := do("", "consume -t t -f %o "+flags); got != want {
			t.Errorf("%s: got %q, want %q", flags, got, want)
		}
	}
	for flags, want := range map[string]string{
		"--offset 3 --until 2":   "is before --offset",
		"--offset 1h --until 2h": "is before --offset",
		"--until earliest":       "selects no record",
		"--until soon":           `--until "soon" is not`,
		"--until=":               "--until is empty",
		"--until 1769846400000":  "use @1769846400000 for a time",
		"--until 3 --group g":    "[group until]",
	} {
		r := run(t, "", append([]string{"consume", "-t", "t", "-b", b}, strings.Fields(flags)...)...)
		if r.failure == nil || !strings.Contains(r.failure.Error(), want) {
			t.Errorf("%s: %+v", flags, r)
		}
	}
}

func TestConsumeWaitsForAnEndThatLiesAhead(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	b := c.ListenAddrs()[0]
	cl, err := kgo.NewClient(kgo.SeedBrokers(b), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	c.ControlKey(kmsg.Fetch.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.DropControl()
		for range 3 {
			cl.Produce(t.Context(), &kgo.Record{Timestamp: time.UnixMilli(1000)}, nil)
		}
		return nil, nil, false
	})
	if r := run(t, "", "consume", "-t", "t", "--until", "2", "-f", "%o", "-b", b); r.out != "01" || !strings.Contains(r.err, "waiting for it to reach 2") {
		t.Errorf("an offset: %+v", r)
	}
	end := time.Now().Add(300 * time.Millisecond).UnixMilli()
	r := run(t, "", "consume", "-t", "t", "--until", fmt.Sprint("@", end), "-f", "%o", "-b", b)
	if !strings.HasPrefix(r.out, "01") || time.Now().UnixMilli() < end {
		t.Errorf("a time: %+v", r)
	}
}

// The leader dates records without timestamps, for the end as for the start.
func TestAdjacentTimeRangesHaveEachRecordOnce(t *testing.T) {
	b := clusterWithLookups(t, func(req *kmsg.ListOffsetsRequest, p *kmsg.ListOffsetsResponseTopicPartition) bool {
		p.Offset = 2
		arrival.SetPrecision(p, arrival.Precision{})
		return arrival.ClientTime(req) != 0
	})
	do := runnerFor(t, b)
	do(strings.Repeat(`{"timestamp":-1,"value":"x"}`+"\n", 4), "produce -t t -f json")
	if got := do("", "consume -t t -f %o:%d, --until 1h") + "|" + do("", "consume -t t -f %o:%d, --offset 1h -e"); got != "0:-1,1:-1,|2:-1,3:-1," {
		t.Error(got)
	}
}
