package console

import (
	"strings"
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

func TestEnteredPositionApplies(t *testing.T) {
	n := newNode(t, topic("t", 1))
	n.serveLog(t, []record.Record{{Offset: 0}, {Offset: 1}})
	open := serve(t, n, nil)
	for query, flags := range map[string]string{
		"at=1":                              "--offset 1",
		"from=newest&at=1&shown=newest:":    "--offset 1",
		"from=oldest&at=7d&shown=oldest:":   "--offset 168h0m0s",
		"from=offset&at=2h&shown=offset:1":  "--offset 2h0m0s",
		"from=time&at=1&shown=time:2h":      "--offset 1",
		"from=time&at=0&shown=time:0":       "--offset 0s",
		"from=time&at=0&shown=newest:":      "--offset 0s",
		"from=offset&at=&shown=offset:1":    "--last 50",
		"from=newest&at=1&shown=offset:1":   "--last 50",
		"from=oldest&at=1&shown=offset:1":   "--offset earliest",
		"from=oldest&at=&shown=oldest:":     "--offset earliest",
		"from=newest&at=1&with=x&shown=new": "--offset 1",
	} {
		assertPage(t, query, open("/topics/t/records?"+query, ""), 200, "barnabas consume --topic t "+flags+"<", "!shown=")
	}
}

func TestSearchFindsHeadersAsEnteredAndOffersAnyCase(t *testing.T) {
	n := newNode(t, topic("t", 1))
	r := record.Record{Value: []byte(`{"kind":"widget","city":"\u00dcrümqi"}`)}
	r.SetHeaders([]record.Header{{Key: "trace", Value: []byte("abc123")}})
	n.serveLog(t, []record.Record{r})
	open := serve(t, n, nil)
	const found, hint = "Found 1 in", "Search again in any case"
	for query, want := range map[string][]string{
		"with=trace%3Dabc123":                        {found, "!" + hint},
		"with=trace%3Dabc123&in=header&match=equals": {found},
		"with=trace%3Dabc&match=equals":              {"!" + found},
		"with=Widget":                                {"!" + found, hint, "case=any"},
		"with=Widget&case=any":                       {found},
		"with=%C3%BCR%C3%9CMQI&case=any":             {found},
		"with=WIDGET&case=any&in=json&name=kind":     {found},
		"with=gadget&case=any":                       {"!" + found, "!" + hint},
		"with=456":                                   {"!" + hint},
	} {
		assertPage(t, query, open("/topics/t/records?"+query, ""), 200, want...)
	}
}

func TestTruncatedTextEndsInAWholeCharacter(t *testing.T) {
	for _, prefix := range []string{"", "a", "ab", "abc"} {
		for _, character := range []string{"漢", "😀"} {
			value := prefix + strings.Repeat(character, maxShownBytes)
			got := readable(beginning([]byte(value)), "auto")
			if !strings.HasPrefix(value, got.Text) || len(got.Text)+int(got.More) != len(value) {
				t.Errorf("%q and %s: the text ends in %q, with %d more bytes", prefix, character, got.Text[len(got.Text)-6:], got.More)
			}
		}
	}
}
