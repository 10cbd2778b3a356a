package pages

import (
	"testing"

	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestRecordsPageNamesItsColumnsAndItsCommand(t *testing.T) {
	n := newNode(t, topic("t", 1))
	n.serveLog(t, []record.Record{{Offset: 0}, {Offset: 1}})
	open := serve(t, n, nil)
	for query, flags := range map[string]string{
		"":                                "--last 50",
		"partition=0&from=oldest":         "--partition 0 --offset earliest",
		"from=offset&at=1":                "--offset 1",
		"from=time&at=2h":                 "--offset 2h0m0s",
		"from=time&at=2026-01-31%2012:00": "--offset 2026-01-31T12:00:00Z",
	} {
		assertPage(t, query, open("/topics/t/records?"+query, ""), 200, "Partition / offset", "barnabas consume --topic t "+flags+"<")
	}
	assertPage(t, "an invalid position", open("/topics/t/records?from=offset&at=x", ""), 200, "!barnabas consume")
}

func TestRecordsFormShowsTheOptionsThatAreInUse(t *testing.T) {
	n := newNode(t, topic("t", 1))
	n.serveLog(t, []record.Record{{Offset: 0}})
	open := serve(t, n, nil)
	const shown = `class="options" open`
	for _, query := range []string{"", "partition=0", "with=needle"} {
		assertPage(t, query, open("/topics/t/records?"+query, ""), 200, "!"+shown)
	}
	for _, query := range []string{"from=oldest", "with=needle&from=offset&at=0", "as=hex", "in=key", "name=id", "match=equals"} {
		assertPage(t, query, open("/topics/t/records?"+query, ""), 200, shown)
	}
}
