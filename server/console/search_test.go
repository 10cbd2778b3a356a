package console

import (
	"fmt"
	"html"
	"log/slog"
	"math/rand/v2"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// serveSearch starts a console with the given search step. With 0, each request scans one batch.
func serveSearch(t *testing.T, n *fakeNode, step time.Duration) func(path, user string) *httptest.ResponseRecorder {
	p := New(n, true, slog.New(slog.DiscardHandler))
	p.searchStep = step
	send := startWith(t, n, nil, p)
	return func(path, user string) *httptest.ResponseRecorder { return send("GET", path, "", user) }
}

type fakeLog struct {
	start, end          id.Offset
	batches             []record.Batch
	listCode, fetchCode int16
}

func (l *fakeLog) append(t *testing.T, codec record.Codec, values ...string) {
	t.Helper()
	var records []record.Record
	for _, value := range values {
		records = append(records, record.Record{Offset: l.end, Value: []byte(value)})
		l.end++
	}
	h := record.PlainHeader()
	h.Codec = codec
	b, err := record.NewCodecs(0).Build(nil, h, records)
	if err != nil {
		t.Fatal(err)
	}
	l.batches = append(l.batches, b)
}

// nodeWithLogs serves the partitions of topic t, with two batches and a partial one per fetch.
func nodeWithLogs(t *testing.T, logs []fakeLog) *fakeNode {
	create := topic("t", 1)
	create.GetCreateTopic().Assignments = slices.Repeat(create.GetCreateTopic().Assignments, len(logs))
	n := newNode(t, create)
	n.respond = func(req kmsg.Request) kmsg.Response {
		if req, ok := req.(*kmsg.ListOffsetsRequest); ok {
			out := kmsg.ListOffsetsResponseTopic{Topic: "t"}
			for _, p := range req.Topics[0].Partitions {
				l := logs[p.Partition]
				at := l.start
				if p.Timestamp == request.Latest {
					at = l.end
				}
				out.Partitions = append(out.Partitions, kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, Offset: int64(at), ErrorCode: l.listCode})
			}
			return &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{out}}
		}
		p := req.(*kmsg.FetchRequest).Topics[0].Partitions[0]
		l := logs[p.Partition]
		rest := l.batches[slices.IndexFunc(l.batches, func(b record.Batch) bool { return int64(b.LastOffset()) >= p.FetchOffset }):]
		data := slices.Concat(rest[:min(3, len(rest))]...)
		if len(rest) >= 3 {
			data = data[:len(data)-1]
		}
		return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Topic: "t",
			Partitions: []kmsg.FetchResponseTopicPartition{{Partition: p.Partition, RecordBatches: data, ErrorCode: l.fetchCode}}}}}
	}
	return n
}

// searchLink returns the target of the link with the given text, or "".
func searchLink(page *httptest.ResponseRecorder, label string) string {
	m := regexp.MustCompile(`href="([^"]*)"[^>]*>` + label + `<`).FindStringSubmatch(page.Body.String())
	if m == nil {
		return ""
	}
	return "/topics/t/records" + html.UnescapeString(m[1])
}

func TestSearchFindsEveryMatchOnce(t *testing.T) {
	position := regexp.MustCompile(`class="place">([^<]*)<`)
	for seed, partitions := range []int{1, 3, 7, allPartitions + 2} {
		random, logs := rand.New(rand.NewPCG(uint64(seed), 0)), make([]fakeLog, partitions)
		var want []string
		records := 0
		for range 25 {
			p := random.IntN(partitions)
			logs[p].end += id.Offset(random.IntN(3) * 100) // a gap left by compaction
			values := make([]string, 1+random.IntN(30))
			for i := range values {
				if records++; random.IntN(2) == 0 {
					values[i] = "needle"
					want = append(want, fmt.Sprint(p, " / ", number(int(logs[p].end)+i)))
				}
			}
			logs[p].append(t, []record.Codec{record.None, record.Snappy}[random.IntN(2)], values...)
		}
		slices.Sort(want)
		for _, step := range []time.Duration{0, time.Hour} {
			open := serveSearch(t, nodeWithLogs(t, logs), step)
			var got []string
			var page *httptest.ResponseRecorder
			pages := 1
			for next, steps := "/topics/t/records?with=needle", 0; next != "" && steps < 100; steps++ {
				page = open(next, "")
				for _, m := range position.FindAllStringSubmatch(page.Body.String(), -1) {
					got = append(got, m[1])
				}
				if len(got) > pages*maxRecords {
					t.Fatalf("seed %d: %d matches on %d pages", seed, len(got), pages)
				}
				next = searchLink(page, "Continue")
				if next == "" {
					next, pages = searchLink(page, "Next page"), pages+1
				}
			}
			slices.Sort(got)
			if !slices.Equal(got, want) {
				t.Errorf("seed %d, step %v: got %q, want %q", seed, step, got, want)
			}
			assertPage(t, "last page", page, 200, fmt.Sprintf("Found %d in %d records. Search complete.", len(want), records))
		}
	}
}

func TestSearchWhileTheLogChanges(t *testing.T) {
	logs := make([]fakeLog, 1)
	for range 4 {
		logs[0].append(t, record.None, "x")
	}
	open := serveSearch(t, nodeWithLogs(t, logs), 0)
	page := open("/topics/t/records?with=x", "")
	assertPage(t, "first step", page, 200, "Found 1 in 1 record. 25% searched.")
	logs[0].start = 3
	logs[0].append(t, record.None, "x")
	assertPage(t, "after retention and a write", open(searchLink(page, "Continue"), ""), 200, "0 / 3", "Found 2 in 2 records. Search complete.")
}

func TestSearchReportsUnreadablePartitions(t *testing.T) {
	for _, broken := range []fakeLog{{listCode: kerr.LeaderNotAvailable.Code}, {fetchCode: kerr.NotLeaderForPartition.Code}} {
		logs := []fakeLog{{}, broken, {}}
		for i := range logs {
			logs[i].append(t, record.None, "x")
		}
		open := serveSearch(t, nodeWithLogs(t, logs), time.Hour)
		page := open(searchLink(open("/topics/t/records?with=x", ""), "Continue"), "")
		assertPage(t, "stopped", page, 200, "Cannot search partition 1", "!Search complete", `!rel="next"`)
		assertPage(t, "skipped", open(searchLink(page, "Skip this partition"), ""), 200, "Found 2 in", "1 partition skipped", "!Search complete")
		logs[1].listCode, logs[1].fetchCode = 0, 0
		assertPage(t, "retried", open(searchLink(page, "Retry"), ""), 200, "Found 3 in 3 records. Search complete.")
		logs[0].fetchCode = kerr.TopicAuthorizationFailed.Code
		assertPage(t, "no Read permission", open("/topics/t/records?with=x", ""), 403, "Access denied")
	}
}

func TestSearchConditions(t *testing.T) {
	r := record.Record{Key: []byte("order-17"), Value: []byte(` {"customer": {"id": 9007199254740993, "name": "Ren\u00e9"},
		"items": [{"sku": "a1"}], "log.level": "warn", "@type": "sale", "note": null}`)}
	r.SetHeaders([]record.Header{{Key: "trace", Value: []byte("t1")}, {Key: "trace", Value: []byte("t2")}, {Key: "retry"}})
	n := newNode(t, topic("t", 1))
	n.serveLog(t, []record.Record{r, {Offset: 1}, {Offset: 2, Value: []byte("plain")}})
	open := serveSearch(t, n, time.Hour)
	for query, want := range map[string]int{
		"in=key&with=order-1": 1, "in=key&with=order-1&match=equals": 0, "in=key&with=order-17&match=equals": 1,
		"in=key&with=warn": 0, "in=value&with=warn": 1, "in=value&with=order": 0,
		"with=trace": 1, "in=header&with=t2": 1, "in=header&with=warn": 0, "in=header&name=retry": 1,
		"in=header&name=trace&with=t2": 1, "in=header&name=retry&with=t2": 0,
		"in=json&name=customer.id&with=9007199254740993&match=equals": 1,
		"in=json&name=customer.id&with=9007199254740992&match=equals": 0,

		"in=json&name=customer.name&with=Ren%C3%A9": 1, "in=json&name=customer.name&with=warn": 0,
		"in=json&name=$.items[0].sku&with=a1": 1, "in=json&name=items.0.sku": 1, "in=json&name=items[1]": 0,
		"in=json&name=log%5C.level&with=warn": 1, "in=json&name=@type&with=sale": 1, "in=json&name=@this": 0,
		"in=json&name=note&with=null": 1, "in=json&name=id": 0,
	} {
		page := open("/topics/t/records?"+query, "")
		assertPage(t, query, page, 200, fmt.Sprintf("Found %d in 3 records", want))
		if got := strings.Count(open(searchLink(page, "Download all that match"), "").Body.String(), "\n"); got != want {
			t.Errorf("%s: downloaded %d records, want %d", query, got, want)
		}
	}
	for _, c := range []struct {
		query string
		code  int
		want  string
	}{
		{"in=json&name=a", 200, "1 value could not be read as JSON"}, {"in=json", 200, "Enter the JSON field"},
		{"in=json&name=a[*]", 200, "without wildcards"}, {"name=a", 200, "A name applies only"},
		{"in=body&download", 400, "Cannot search in"}, {"match=regex", 200, "Unknown match"}, {"partition=9", 404, "no partition 9"},
		{"cursor=1", 400, "malformed"}, {"cursor=0.0.0.0.-1.0.0", 400, "malformed"},
	} {
		assertPage(t, c.query, open("/topics/t/records?with=x&"+c.query, ""), c.code, c.want)
	}
}

func TestFieldSearchUsesSchemas(t *testing.T) {
	m := newMatcher(t.Context(), nil, "t", parseFilter(url.Values{"in": {"json"}, "name": {"pieces"}, "with": {"7"}}))
	m.decode = func(p []byte) ([]byte, error) { return fmt.Appendf(nil, `{"pieces":%d}`, p[0]), nil }
	if !m.matches(&record.Record{Value: []byte{7}}) || m.matches(&record.Record{Value: []byte{8}}) {
		t.Error("the decoded field was not compared")
	}
}
