package console

import (
	"bytes"
	"fmt"
	"html"
	"log/slog"
	"net/http/httptest"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/arrival"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// serveLog makes the node serve one partition with the given batches, one batch per fetch.
func (n *fakeNode) serveLog(t *testing.T, batches ...[]record.Record) {
	t.Helper()
	end := id.Offset(0)
	var all []record.Batch
	for _, b := range batches {
		raw, err := record.NewCodecs(0).Build(nil, record.PlainHeader(), b)
		if err != nil {
			t.Fatal(err)
		}
		all, end = append(all, raw), b[len(b)-1].Offset+1
	}
	n.respond = func(req kmsg.Request) kmsg.Response {
		switch req := req.(type) {
		case *kmsg.ListOffsetsRequest:
			resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
			p := kmsg.NewListOffsetsResponseTopicPartition()
			switch asked := req.Topics[0].Partitions[0].Timestamp; {
			case asked == request.Latest:
				p.Offset = int64(end)
			case asked > 0:
				p.Offset = 1
				arrival.SetPrecision(&p, arrival.Precision{})
			default:
				p.Offset = 0
			}
			resp.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: req.Topics[0].Topic, Partitions: []kmsg.ListOffsetsResponseTopicPartition{p}}}
			return resp
		case *kmsg.FetchRequest:
			resp := req.ResponseKind().(*kmsg.FetchResponse)
			p := kmsg.NewFetchResponseTopicPartition()
			for _, b := range all {
				if b.LastOffset() >= id.Offset(req.Topics[0].Partitions[0].FetchOffset) {
					p.RecordBatches = b
					break
				}
			}
			resp.Topics = []kmsg.FetchResponseTopic{{Topic: req.Topics[0].Topic, Partitions: []kmsg.FetchResponseTopicPartition{p}}}
			return resp
		}
		return nil
	}
}

func TestRecords(t *testing.T) {
	n := newNode(t, topic("t", 1))
	open := serve(t, n, nil)
	n.serveLog(t, []record.Record{{Offset: 0}})
	assertPage(t, "null", open("/topics/t/records", ""), 200, "0 / 0", ">null</code>")

	var old, last []record.Record
	for o := range id.Offset(100) {
		old = append(old, record.Record{Offset: o, Timestamp: 1000 + int64(o), Value: fmt.Appendf(nil, "old %d.", o)})
	}
	last = []record.Record{
		{Offset: 100, Timestamp: 2000, Key: []byte("k"), Value: []byte(`{"a":[1,2]}`)},
		{Offset: 101, Timestamp: 3000, Value: []byte{0, 1, 2, 255}},
		{Offset: 102, Timestamp: 4000, Value: []byte("<b>ü</b>")},
	}
	last[2].SetHeaders([]record.Header{{Key: "trace", Value: []byte("x-17")}})
	n.serveLog(t, old, last)
	got := open("/topics/t/records", "")
	assertPage(
		t,
		"newest records across batches",
		got,
		200,
		`{ &#34;a&#34;: [ 1, 2 ] }`,
		"00000000 00 01 02 ff",
		"&lt;b&gt;ü&lt;/b&gt;",
		"Header trace",
		"x-17",
		"old 99.",
		"old 53.",
		"!old 52.",
		"at=53&amp;from=before&amp;partition=0\">Older</a>",
		"!Newer",
	)
	if text := got.Body.String(); strings.Index(text, "0 / 102") > strings.Index(text, "0 / 101") || strings.Contains(text, "data-still") {
		t.Error("the newest record is not first, or automatic refresh is off")
	}
	assertPage(t, "the oldest", open("/topics/t/records?from=oldest", ""), 200, "old 0.", "old 49.", "!old 50.", "at=50&amp;from=offset", "!Older", "data-still")
	assertPage(t, "from an offset", open("/topics/t/records?from=offset&at=98&partition=0", ""), 200, "old 98.", "old 99.", "!old 97.", "Older", "Newer")
	assertPage(t, "from a time", open("/topics/t/records?from=time&at=2h", ""), 200, "old 1.", "!old 0.")
	assertPage(t, "as bytes", open("/topics/t/records?from=offset&at=100&as=hex", ""), 200, "7b 22 61 22")
	assertPage(t, "invalid offset", open("/topics/t/records?from=offset&at=x", ""), 200, "Enter the offset as a number")
	assertPage(t, "invalid time", open("/topics/t/records?from=time&at=soon", ""), 200, "Enter a time such as")
	assertPage(t, "no topic", open("/topics/u/records", ""), 404, "Unknown topic u")
	n.respond = nil
	assertPage(t, "unreachable leader", open("/topics/t/records", ""), 200, "no reachable leader", "!There are no records")
}

// Following the Older links reaches every record, across any gaps left by compaction.
func TestOlderRecords(t *testing.T) {
	n := newNode(t, topic("t", 1))
	open := serve(t, n, nil)
	batch := func(from, step id.Offset, records int) (b []record.Record) {
		for i := range id.Offset(records) {
			b = append(b, record.Record{Offset: from + i*step})
		}
		return b
	}
	offsets, older := regexp.MustCompile(`>0 / ([\d,]+)<`), regexp.MustCompile(`href="([^"]*)">Older<`)
	for name, log := range map[string][][]record.Record{
		"dense":        {batch(0, 1, 170)},
		"a large hole": {batch(0, 1, 120), batch(1_000_000, 1, 3)},
		"at the start": {batch(5000, 1, 60)},
		"sparse":       {batch(0, 100, 170)},
		"few":          {batch(0, 1, 1), batch(5000, 1, 1), batch(90_000, 1, 1)},
	} {
		n.serveLog(t, log...)
		seen, want, pages, query := map[string]bool{}, 0, 0, "?partition=0"
		for _, b := range log {
			want += len(b)
		}
		for ; query != "" && pages < 10; pages++ {
			text := open("/topics/t/records"+query, "").Body.String()
			for _, found := range offsets.FindAllStringSubmatch(text, -1) {
				seen[found[1]] = true
			}
			query = ""
			if next := older.FindStringSubmatch(text); next != nil {
				query = html.UnescapeString(next[1])
			}
		}
		if len(seen) != want || query != "" {
			t.Errorf("%s: %d of %d records on %d pages, then %q", name, len(seen), want, pages, query)
		}
	}
}

// A page stays small even for records crafted to expand when rendered.
func TestPagesOfOddRecords(t *testing.T) {
	n := newNode(t, topic("t", 1))
	open := serve(t, n, nil)
	headers := make([]record.Header, 1_000_000)
	nested := strings.Repeat("[", maxShownBytes/2) + strings.Repeat("]", maxShownBytes/2)
	wide := []byte(strings.Repeat("[", maxJSONDepth) + strings.Repeat("1,", 4000) + "1" + strings.Repeat("]", maxJSONDepth))
	for name, r := range map[string]record.Record{
		"headers":          {},
		"nested JSON":      {Value: []byte(nested)},
		"brackets in text": {Value: []byte(`["\"` + strings.Repeat("]", 2000) + `",` + strings.Repeat("[", 2000) + strings.Repeat("]", 2001))},
		"wide and deep":    {Key: wide, Value: wide},
		"large values":     {Key: make([]byte, 4<<20), Value: make([]byte, 4<<20)},
	} {
		if name == "headers" {
			r.SetHeaders(headers)
		}
		n.serveLog(t, []record.Record{r})
		if got := open("/topics/t/records", ""); got.Code != 200 || got.Body.Len() > 200_000 {
			t.Errorf("%s: %d, a page of %d bytes", name, got.Code, got.Body.Len())
		}
	}
}

func TestReadable(t *testing.T) {
	long := strings.Repeat("ü", maxShownBytes)
	for _, c := range []struct {
		in, as, kind string
		more         int
	}{{"plain\ttext\n", "auto", "text", 0}, {`{"a":`, "auto", "text", 0}, {`{"a":1}`, "text", "text", 0}, {"\x00", "auto", "hex", 0}, {"\x00", "text", "text", 0}, {"", "auto", "empty", 0},
		{long, "auto", "text", len(long) - maxShownBytes}, {"a" + long, "auto", "text", 2 + len(long) - maxShownBytes}} {
		if got := readable(beginning([]byte(c.in)), c.as); got.Kind != c.kind || got.More != int64(c.more) {
			t.Errorf("%.20q as %s: %s, %d more", c.in, c.as, got.Kind, got.More)
		}
	}
}

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	for in, want := range map[string]string{
		"2h":                        "2026-01-31T10:00:00Z",
		"2026-01-30":                "2026-01-30T00:00:00Z",
		"2026-01-30 08:15":          "2026-01-30T08:15:00Z",
		"2026-01-30T08:15:01+01:00": "2026-01-30T08:15:01+01:00",
		"-2h":                       "",
		"now":                       "",
	} {
		got, ok := parseTime(in, now)
		if ok != (want != "") || ok && got.Format(time.RFC3339) != want {
			t.Errorf("%s: %v %v", in, got, ok)
		}
	}
}

// A search covers keys, whole values and headers, beyond the fetches of one browsed page.
func TestSearchingRecords(t *testing.T) {
	n := newNode(t, topic("t", 1))
	var batches [][]record.Record
	for o := range id.Offset(maxFetches + 2) {
		batches = append(batches, []record.Record{{Offset: o, Value: []byte("hay")}})
	}
	batches[2][0].Key = []byte("a needle")
	batches[4][0].Value = []byte(strings.Repeat(".", maxShownBytes) + "needle")
	batches[maxFetches+1][0].SetHeaders([]record.Header{{Key: "h", Value: []byte("needle")}})
	n.serveLog(t, batches...)
	open := serveSearch(t, n, time.Hour)
	assertPage(t, "all", open("/topics/t/records?from=oldest&with=needle", ""), 200, "0 / 2", "0 / 4", "0 / 9", "Found 3 in 10 records. Search complete.")
	assertPage(t, "the rest", open("/topics/t/records?from=offset&at=8&with=needle", ""), 200, "0 / 9", "Found 1 in 2 records", "!Newer")
}

func TestDownloadOfAValue(t *testing.T) {
	n := newNode(t, topic("t", 1))
	value := strings.Repeat("<html>\xff", maxShownBytes)
	n.serveLog(t, []record.Record{{Offset: 0}, {Offset: 2, Value: []byte(value)}, {Offset: 3}})
	open := serve(t, n, nil)
	assertPage(t, "the link", open("/topics/t/records", ""), 200, `href="/topics/t/records/0/2"`)
	if got := open("/topics/t/records/0/2", ""); got.Body.String() != value || got.Header().Get("Content-Disposition") != "attachment; filename=t-0-2" {
		t.Errorf("%d bytes, with %v", got.Body.Len(), got.Header())
	}
	for _, place := range []string{"0/1", "0/4", "1/2", "0/2x"} {
		assertPage(t, place, open("/topics/t/records/"+place, ""), 404, "Record not found")
	}
}

// A large value stays in memory until the client has read it, so it needs a download slot.
func TestLargeValuesCountAsDownloads(t *testing.T) {
	n := newNode(t, topic("t", 1))
	n.serveLog(t, []record.Record{{Offset: 0, Value: make([]byte, 2<<20)}, {Offset: 1, Value: []byte("small")}})
	p := New(n, true, slog.New(slog.DiscardHandler))
	send := startWith(t, n, nil, p)
	for range maxExports / 2 {
		if err := p.exports.enter("127.0.0.1"); err != nil {
			t.Fatal(err)
		}
	}
	for offset, want := range []int{503, 200} {
		if got := send("GET", fmt.Sprint("/topics/t/records/0/", offset), "", ""); got.Code != want {
			t.Errorf("offset %d, beside other downloads: %d, want %d", offset, got.Code, want)
		}
	}
	p.exports.leave("127.0.0.1")
	if got := send("GET", "/topics/t/records/0/0", "", ""); got.Body.Len() != 2<<20 {
		t.Errorf("after one has ended: %d, with %d bytes", got.Code, got.Body.Len())
	}
}

// A download without a free slot is rejected before any fetch.
func TestRefusedDownloadReadsNothing(t *testing.T) {
	n := newNode(t, topic("t", 1))
	n.respond = func(req kmsg.Request) kmsg.Response {
		t.Errorf("unexpected broker request: %T", req)
		return nil
	}
	p := New(n, true, slog.New(slog.DiscardHandler))
	for range maxExports / 2 {
		if err := p.exports.enter("127.0.0.1"); err != nil {
			t.Fatal(err)
		}
	}
	assertPage(t, "the third", startWith(t, n, nil, p)("GET", "/topics/t/records?download&from=oldest", "", ""), 503, "Too many downloads")
}

// Values are read one at a time.
func TestValueIsReadAlone(t *testing.T) {
	n := newNode(t, topic("t", 1))
	n.serveLog(t, []record.Record{{Value: []byte("v")}})
	p, original := New(n, true, slog.New(slog.DiscardHandler)), n.respond
	n.respond = func(req kmsg.Request) kmsg.Response {
		select {
		case p.values <- struct{}{}:
			t.Error("another value could be read meanwhile")
		default:
		}
		return original(req)
	}
	send := startWith(t, n, nil, p)
	for range 2 {
		assertPage(t, "a value", send("GET", "/topics/t/records/0/0", "", ""), 200, "v")
	}
}

// Downloading a large value neither copies it nor decompresses later batches.
func TestDownloadTakesTheMemoryOfOneBatch(t *testing.T) {
	const size = 2 << 20
	n := newNode(t, topic("t", 1))
	n.serveLog(t, []record.Record{{}})
	var batches []byte
	for o := range 8 {
		h := record.PlainHeader()
		h.Codec = record.Snappy
		b, err := record.NewCodecs(0).Build(nil, h, []record.Record{{Offset: id.Offset(o), Value: bytes.Repeat([]byte{byte(o)}, size)}})
		if err != nil {
			t.Fatal(err)
		}
		batches = append(batches, b...)
	}
	original := n.respond
	n.respond = func(req kmsg.Request) kmsg.Response {
		resp := original(req)
		if f, ok := resp.(*kmsg.FetchResponse); ok {
			f.Topics[0].Partitions[0].RecordBatches = batches
		}
		return resp
	}
	r := httptest.NewRequest("GET", "/", nil)
	for name, value := range map[string]string{"topic": "t", "partition": "0", "offset": "0"} {
		r.SetPathValue(name, value)
	}
	v := &visit{Request: r, node: n, view: n.View()}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, file, err := downloadValue(v)
	runtime.ReadMemStats(&after)
	if err != nil || !bytes.Equal(file.(*download).data, make([]byte, size)) {
		t.Fatal("wrong or missing value:", err)
	}
	if took := after.TotalAlloc - before.TotalAlloc; took >= 2*size {
		t.Errorf("a value of %d bytes allocated %d", size, took)
	}
}

func TestDownloadOfRecords(t *testing.T) {
	n := newNode(t, topic("t", 1))
	batches := make([][]record.Record, 2*maxFetches)
	all := len(batches) * 2 * maxRecords
	for o := range all {
		b := &batches[o/(2*maxRecords)]
		*b = append(*b, record.Record{Offset: id.Offset(o), Value: fmt.Appendf(nil, "is %d.", o)})
	}
	batches[0][7].Key = []byte{0xff}
	batches[0][7].SetHeaders([]record.Header{{Key: "h"}})
	n.serveLog(t, batches...)
	open := serve(t, n, nil)
	const path = "/topics/t/records?download&from="
	assertPage(t, "the link", open("/topics/t/records?with=is", ""), 200, `href="?download=&amp;from=oldest&amp;with=is">Download all that match`)
	for from, want := range map[string]int{"oldest": all, "offset&at=150": all - 150, "oldest&with=0.": all / 10, "offset&at=99999": 0} {
		got := open(path+from, "")
		if lines := strings.Count(got.Body.String(), "\n"); lines != want || got.Header().Get("Content-Disposition") != "attachment; filename=t.jsonl" {
			t.Errorf("%s: %d lines, want %d, with %v", from, lines, want, got.Header())
		}
	}
	assertPage(t, "a line", open(path+"oldest&with=is+7.", ""), 200, `{"topic":"t","partition":0,"offset":7,"timestamp":0,"key":{"base64":"/w=="},"value":"is 7.","headers":[{"key":"h","value":null}]}`)
	assertPage(t, "invalid offset", open(path+"offset&at=x", ""), 400, "Enter the offset as a number")
	n.respond = nil
	assertPage(t, "no leader", open(path+"oldest", ""), 503, "would be incomplete")
}

// A download covers the requested partitions, even where the page falls back to partition 0.
func TestDownloadOfAWideTopic(t *testing.T) {
	wide := topic("t", 1)
	wide.GetCreateTopic().Assignments = slices.Repeat(wide.GetCreateTopic().Assignments, allPartitions+1)
	n := newNode(t, wide)
	n.serveLog(t, []record.Record{{}}) // only partition 0 responds
	open := serve(t, n, nil)
	const path = "/topics/t/records?download&from=oldest"
	assertPage(t, "the link", open("/topics/t/records", ""), 200, `href="?download=&amp;from=oldest&amp;partition=0"`)
	assertPage(t, "one", open(path+"&partition=0", ""), 200, `"offset":0`)
	assertPage(t, "all", open(path, ""), 503, "would be incomplete")
	assertPage(t, "none", open(path+"&partition=999", ""), 404, "no partition 999")
}

// Records that arrive while the newest page is read can overfill it. It must then drop the lowest
// offsets whatever their timestamps, because the Older link continues below the page.
func TestNewestPageHasNoOffsetGaps(t *testing.T) {
	n := newNode(t, topic("t", 1))
	var records []record.Record
	for o := range id.Offset(maxRecords + 10) {
		records = append(records, record.Record{Offset: o, Timestamp: 1000 + int64(o)})
	}
	records[30].Timestamp = 1
	n.serveLog(t, records[:20], records[20:])
	original := n.respond
	n.respond = func(req kmsg.Request) kmsg.Response {
		resp := original(req)
		if offsets, ok := resp.(*kmsg.ListOffsetsResponse); ok { // the last nine records arrive later
			p := &offsets.Topics[0].Partitions[0]
			p.Offset = min(p.Offset, maxRecords+1)
		}
		return resp
	}
	assertPage(t, "newest", serve(t, n, nil)("/topics/t/records", ""), 200, ">0 / 59<", ">0 / 30<", ">0 / 10<", "!>0 / 9<", "at=10&amp;from=before")
}
