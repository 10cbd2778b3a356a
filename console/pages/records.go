package pages

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/request"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var recordsPage = page{"GET /topics/{topic}/records", "records", limitConcurrency(showRecords)}

const (
	maxRecords      = 50
	fetchBytes      = 1 << 20 // per partition; a larger batch is still returned
	readBytes       = 8 << 20 // per page, over all partitions
	unpackedBytes   = 16 << 20
	maxShownBytes   = 8 << 10 // of one value, and of all headers of a record
	maxHeaders      = 100     // of one record
	summaryBytes    = 400     // of a key or value, in the line that summarizes a record
	maxJSONDepth    = 50      // deeper JSON is not indented, since each level lengthens its lines
	maxIndentGrowth = 8       // indenting may make JSON this many times as long
	allPartitions   = 64      // larger topics are browsed one partition at a time
	maxFetches      = 8       // per page, to reach the newest records behind large batches
)

type recordsBody struct {
	recordFilter
	Topic      string
	Partitions []choice // nil: there are too many to choose from
	Partition  string   // "": all
	From       string   // newest, oldest, offset or time; paging links also use before
	At         string   // the offset or time to start at
	As         string   // auto, text or hex
	Entered    string   // the partition in the form, before any default
	Search     *search  // nil when browsing
	Starts     []choice
	Forms      []choice
	Records    []recordRow
	Wrong      string // validation error
	Still      bool   // disables automatic refresh
	Older      string // URL; empty at the log start or if several partitions are shown
	Newer      string
	Download   string // URL

	Unread map[id.TopicPartition]bool // partitions whose leader did not respond
}

// choice is an option of a select input.
type choice struct {
	Value, Text string
	Chosen      bool
}

// choices builds options from value-label pairs.
func choices(chosen string, pairs ...string) (out []choice) {
	for i := 0; i < len(pairs); i += 2 {
		out = append(out, choice{pairs[i], pairs[i+1], pairs[i] == chosen})
	}
	return out
}

type recordRow struct {
	Partition  int32
	Offset     id.Offset
	Time       string
	Key, Value shown
	Headers    []header
	Left       int // headers that are not shown
	raw        rawRecord
}

// rawRecord is what is kept of a record until it is clear which are shown.
type rawRecord struct {
	at         int64
	key, value rawBytes
	headers    []record.Header
}

// rawBytes is a prefix of a byte string, with its full length.
type rawBytes struct {
	p    []byte
	size int
}

func beginning(p []byte) rawBytes {
	return rawBytes{slices.Clone(p[:min(len(p), maxShownBytes)]), len(p)}
}

type header struct {
	Key   string
	Value shown
}

// shown is a byte string formatted for display.
type shown struct {
	Kind      string // text, json, hex, null or empty
	Text      string
	More      int64 // bytes that are left out
	Undecoded error // schema decoding error
}

// Short is the beginning, in one line.
func (s shown) Short() string {
	line := strings.Join(strings.Fields(s.Text[:min(len(s.Text), summaryBytes)]), " ")
	return strings.ToValidUTF8(line, "")
}

// showRecords reads as `barnabas consume --offset` does.
func showRecords(v *visit) (string, any, error) {
	t, err := topicNamed(v, v.PathValue("topic"))
	if err != nil {
		return "", nil, err
	}
	q := v.URL.Query()
	b := &recordsBody{
		Topic:        t.Name,
		Partition:    q.Get("partition"),
		From:         cmp.Or(q.Get("from"), "newest"),
		At:           strings.TrimSpace(q.Get("at")),
		As:           cmp.Or(q.Get("as"), "auto"),
		recordFilter: parseFilter(q),
		Entered:      q.Get("partition"),
		Unread:       map[id.TopicPartition]bool{},
	}
	searching := b.Filtered() && !q.Has("download")
	if searching && b.From == "newest" { // the form's default must not hide older matches
		b.From = "oldest"
		q.Set("from", b.From)
	}
	var of []id.TopicPartition
	numbers := []string{"", "all"}
	for n := range t.Partitions {
		number := strconv.Itoa(int(n))
		numbers = append(numbers, number, number)
		if b.Partition == number || b.Partition == "" && (t.Partitions <= allPartitions || searching || q.Has("download")) {
			of = append(of, id.TopicPartition{Topic: t.Name, Partition: n})
		}
	}
	if len(of) == 0 {
		if q.Has("download") {
			return "", nil, &pageError{
				http.StatusNotFound,
				"There is nothing to download",
				"The topic has no partition " + b.Partition + ".",
			}
		}
		if searching {
			return "", nil, &pageError{http.StatusNotFound, "There is nothing to search", "The topic has no partition " + b.Partition + "."}
		}
		b.Partition, of = "0", []id.TopicPartition{{Topic: t.Name}}
		q.Set("partition", b.Partition)
	}
	if t.Partitions <= allPartitions {
		b.Partitions = choices(b.Partition, numbers...)
	}
	b.Forms = choices(b.As, "auto", "auto-detect", "text", "text", "hex", "bytes")
	starts, ends := offsetsAt(v, of, request.Earliest), offsetsAt(v, of, request.Latest)
	if b.From == "before" && len(of) == 1 {
		if err := b.stepBack(v, t, of[0], starts[of[0]], ends[of[0]]); err != nil {
			return "", nil, err
		}
	}
	b.Starts = choices(b.From, "newest", "the newest", "oldest", "the oldest", "offset", "an offset", "time", "a time")
	from, wrong := b.startOffsets(v, of, starts, ends)
	if err := b.validate(); err != nil {
		wrong = asSentence(err.Error())
	}
	b.Wrong, b.Still = wrong, b.From != "newest"
	if wrong == "" && searching {
		if err := b.search(v, of, from, ends); err != nil {
			return "", nil, err
		}
	} else if wrong == "" {
		if err := b.read(v, t, from, ends); err != nil {
			return "", nil, err
		}
		if len(of) == 1 {
			b.setPageLinks(v, of[0], from, starts, ends)
		}
	}
	if q.Has("download") { // the read above has checked authorization
		switch {
		case wrong != "":
			return "", nil, &pageError{http.StatusBadRequest, "There is nothing to download", wrong}
		case len(b.Unread) > 0:
			return "", nil, errors.New("a partition has no reachable leader, so the download would be incomplete")
		}
		return "", &export{t, of, from, ends, newMatcher(v.untimed, v.node, t.Name, b.recordFilter).matches}, nil
	}
	if b.From == "newest" {
		q.Set("from", "oldest")
	}
	q.Del("cursor")
	q.Set("download", "")
	b.Download = "?" + q.Encode()
	return t.Name + ": records", b, nil
}

// startOffsets finds the offset from which each partition is read.
func (b *recordsBody) startOffsets(
	v *visit,
	of []id.TopicPartition,
	starts, ends map[id.TopicPartition]id.Offset,
) (from map[id.TopicPartition]id.Offset, wrong string) {
	from = map[id.TopicPartition]id.Offset{}
	times := map[id.TopicPartition]id.Offset{}
	offset := int64(0)
	switch b.From {
	case "offset":
		var err error
		if offset, err = strconv.ParseInt(b.At, 10, 64); err != nil || offset < 0 {
			return nil, "Enter the offset as a number, such as 1200."
		}
	case "time":
		at, ok := parseTime(b.At, v.now)
		if !ok {
			return nil, "Enter a time such as 2026-01-31 12:00 (UTC), or a duration such as 2h for that long ago."
		}
		times = offsetsAt(v, of, at.UnixMilli())
	}
	for _, tp := range of {
		start, known := starts[tp]
		end, ended := ends[tp]
		if !known || !ended {
			b.Unread[tp] = true
			continue
		}
		at := start
		switch b.From {
		case "newest":
			at = end - maxRecords
		case "offset":
			at = id.Offset(offset)
		case "time":
			if at, known = times[tp]; !known || at < 0 {
				if !known {
					b.Unread[tp] = true
				}
				continue // no record at or after the timestamp
			}
		}
		if at = max(at, start); at < end {
			from[tp] = at
		}
	}
	return from, ""
}

func parseTime(text string, now time.Time) (time.Time, bool) {
	if ago, err := time.ParseDuration(text); err == nil && ago >= 0 {
		return now.Add(-ago), true
	}
	for _, layout := range []string{
		time.RFC3339, "2006-01-02T15:04:05", "2006-01-02 15:04:05",
		"2006-01-02T15:04", "2006-01-02 15:04", "2006-01-02",
	} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

// read fetches one page of records. Only for the newest does it continue to the end offsets.
func (b *recordsBody) read(v *visit, t *state.Topic, from, ends map[id.TopicPartition]id.Offset) error {
	size, onePartition := 0, len(from) == 1
	for range maxFetches {
		some, next, n, err := fetch(v, t, from, func(*record.Record) bool { return true })
		if err != nil {
			return err
		}
		b.Records = append(b.Records, some...)
		b.keepPage(onePartition)
		if size += n; size >= readBytes {
			b.Still = true // too expensive to repeat every 2 s
			break
		}
		maps.DeleteFunc(next, func(tp id.TopicPartition, at id.Offset) bool {
			return at >= ends[tp] || b.From != "newest" && at > from[tp] // retry partitions that did not fit in the response
		})
		if from = next; n == 0 || len(from) == 0 {
			break
		}
	}
	for i := range b.Records {
		b.Records[i].write(v, t.Name, b.As)
	}
	return nil
}

// fetch sends one Fetch to each leader and returns the wanted records, each partition's next
// offset, and the bytes received. Calls to wanted are serialized.
func fetch(
	v *visit,
	t *state.Topic,
	from map[id.TopicPartition]id.Offset,
	wanted func(*record.Record) bool,
) (out []recordRow, next map[id.TopicPartition]id.Offset, size int, err error) {
	next = map[id.TopicPartition]id.Offset{}
	of := slices.Collect(maps.Keys(from))
	var mu sync.Mutex
	byLeader(v, of, func(leader id.BrokerID, led []id.TopicPartition) {
		req, topic := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopic()
		req.SetVersion(12)
		req.MaxBytes, req.SessionEpoch, topic.Topic = 8*fetchBytes, -1, t.Name
		for _, tp := range led {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition, p.FetchOffset, p.PartitionMaxBytes = tp.Partition, int64(from[tp]), fetchBytes
			topic.Partitions = append(topic.Partitions, p)
		}
		req.Topics = append(req.Topics, topic)
		resp, failed := ask[*kmsg.FetchResponse](v, leader, req)
		mu.Lock()
		defer mu.Unlock()
		if failed != nil {
			err = failed
			return
		}
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				p := &t.Partitions[i]
				if refused := readError(p.ErrorCode); refused != nil {
					err = refused
					return
				}
				tp := id.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				some, end, wrong := unpack(v.Context(), p, from[tp], wanted)
				next[tp] = end
				size += len(p.RecordBatches)
				if out = append(out, some...); wrong != nil {
					err = &pageError{
						http.StatusServiceUnavailable,
						"Cannot decode a record batch",
						fmt.Sprintf("%s-%d: %v", t.Topic, p.Partition, wrong),
					}
				}
			}
		}
	})
	return out, next, size, err
}

// unpack decodes up to maxRecords wanted records, starting at from. next is the offset after the
// last batch it opened.
func unpack(
	ctx context.Context,
	p *kmsg.FetchResponseTopicPartition,
	from id.Offset,
	wanted func(*record.Record) bool,
) (out []recordRow, next id.Offset, err error) {
	codecs := record.NewCodecs(unpackedBytes)
	next = from
	for rest := p.RecordBatches; len(rest) > 0 && len(out) < maxRecords; {
		if ctx.Err() != nil { // decompressing even a small response may take long
			return out, next, context.Cause(ctx)
		}
		b, after, err := record.Next(rest)
		if err != nil {
			break // the last batch is cut off
		}
		rest, next = after, b.LastOffset()+1
		if b.IsControl() { // transaction marker
			continue
		}
		records, err := codecs.Records(b)
		if err != nil {
			return out, next, err
		}
		var r record.Record
		for len(out) < maxRecords {
			more, err := records.Next(&r)
			if err != nil {
				return out, next, err
			}
			if !more {
				break
			}
			if r.Offset < from || !wanted(&r) {
				continue
			}
			out = append(out, row(p.Partition, &r))
		}
	}
	return out, next, nil
}

func row(partition int32, r *record.Record) recordRow {
	m := recordRow{
		Partition: partition,
		Offset:    r.Offset,
		raw:       rawRecord{at: r.Timestamp, key: beginning(r.Key), value: beginning(r.Value)},
	}
	size := 0
	for _, h := range r.FirstHeaders(maxHeaders) {
		if size += len(h.Key) + len(h.Value); size > maxShownBytes {
			break
		}
		m.raw.headers = append(m.raw.headers, record.Header{Key: h.Key, Value: slices.Clone(h.Value)})
	}
	m.Left = r.HeaderCount() - len(m.raw.headers)
	return m
}

// write formats the record for display.
func (m *recordRow) write(v *visit, topic, as string) {
	if m.raw.at != record.NoTimestamp {
		m.Time = time.UnixMilli(m.raw.at).UTC().Format("2006-01-02 15:04:05.000 MST")
	}
	m.Key, m.Value = decoded(v, topic+"-key", m.raw.key, as), decoded(v, topic+"-value", m.raw.value, as)
	for _, h := range m.raw.headers {
		m.Headers = append(m.Headers, header{h.Key, readable(beginning(h.Value), as)})
	}
}

// keepPage sorts the records, descending for "newest", and keeps one page. Several partitions are
// merged by timestamp. A single one is sorted by offset, so that paging skips no record.
func (b *recordsBody) keepPage(onePartition bool) {
	slices.SortStableFunc(b.Records, func(x, y recordRow) int {
		if onePartition {
			return cmp.Compare(x.Offset, y.Offset)
		}
		return cmp.Or(cmp.Compare(x.raw.at, y.raw.at), cmp.Compare(x.Partition, y.Partition), cmp.Compare(x.Offset, y.Offset))
	})
	if b.From == "newest" {
		slices.Reverse(b.Records)
	}
	b.Records = b.Records[:min(len(b.Records), maxRecords)]
}

// setPageLinks sets the Older and Newer links for a single partition.
func (b *recordsBody) setPageLinks(v *visit, of id.TopicPartition, from, starts, ends map[id.TopicPartition]id.Offset) {
	first, next := ends[of], ends[of]
	if len(b.Records) > 0 {
		byOffset := func(x, y recordRow) int { return cmp.Compare(x.Offset, y.Offset) }
		first, next = slices.MinFunc(b.Records, byOffset).Offset, slices.MaxFunc(b.Records, byOffset).Offset+1
	}
	to := func(from string, at id.Offset) string {
		q := v.URL.Query()
		q.Set("from", from)
		q.Set("at", strconv.FormatInt(int64(at), 10))
		q.Set("partition", strconv.Itoa(int(of.Partition)))
		return "?" + q.Encode()
	}
	if begun, read := from[of]; begun > starts[of] || !read && first > starts[of] { // a read from the log start has no older page, even if its first record is later
		b.Older = to("before", first)
	}
	if next < ends[of] {
		b.Newer = to("offset", next)
	}
}

// stepBack searches for the start offset of the page that ends before b.At. It cannot just
// subtract, because compaction and transaction markers leave gaps of any size.
func (b *recordsBody) stepBack(v *visit, t *state.Topic, of id.TopicPartition, start, end id.Offset) error {
	b.From = "offset"
	asked, err := strconv.ParseInt(b.At, 10, 64)
	if err != nil {
		return nil // startOffsets reports the error
	}
	before := min(id.Offset(asked), end)
	low, at, step, last := start, max(before-maxRecords, start), id.Offset(1), start
	for low < at {
		lower := max(at-step, low)
		some, next, _, err := fetch(v, t, map[id.TopicPartition]id.Offset{of: lower}, func(*record.Record) bool { return true })
		if err != nil {
			return err
		}
		older := 0
		for _, r := range some {
			if r.Offset < before {
				older, last = older+1, max(last, r.Offset)
			}
		}
		if older < maxRecords && (older < len(some) || next[of] >= before) { // everything from lower fits on one page
			at, step = lower, 2*step
		} else {
			low, step = lower+1, (at-lower)/2
		}
	}
	b.At = strconv.FormatInt(int64(min(at, last)), 10)
	return nil
}

// decoded formats bytes using their schema, if they have one and are not truncated.
func decoded(v *visit, subject string, of rawBytes, as string) shown {
	if as != "auto" || of.size == 0 || of.size > len(of.p) {
		return readable(of, as)
	}
	text, err := v.node.Decode(v.Context(), subject, of.p)
	if text != nil {
		of = beginning(text)
	}
	s := readable(of, as)
	s.Undecoded = err
	return s
}

// readable formats bytes as JSON, text or a hex dump.
func readable(of rawBytes, as string) shown {
	p, more := of.p, int64(of.size-len(of.p))
	switch {
	case p == nil:
		return shown{Kind: "null"}
	case len(p) == 0:
		return shown{Kind: "empty"}
	}
	if as == "auto" && (p[0] == '{' || p[0] == '[') && more == 0 && depth(p) <= maxJSONDepth {
		var b bytes.Buffer
		if json.Indent(&b, p, "", "  ") == nil && b.Len() <= maxIndentGrowth*len(p) {
			return shown{Kind: "json", Text: b.String()}
		}
	}
	if as == "hex" || as == "auto" && !isText(p, more > 0) {
		return shown{Kind: "hex", Text: strings.TrimSuffix(hex.Dump(p), "\n"), More: more}
	}
	return shown{Kind: "text", Text: strings.ToValidUTF8(string(p), "\uFFFD"), More: more}
}

// depth is how deep JSON is nested.
func depth(p []byte) (deepest int) {
	at, inText := 0, false
	for i := 0; i < len(p); i++ {
		switch c := p[i]; {
		case c == '\\':
			i++
		case c == '"':
			inText = !inText
		case inText:
		case c == '{' || c == '[':
			at++
			deepest = max(deepest, at)
		case c == '}' || c == ']':
			at--
		}
	}
	return deepest
}

// isText reports whether p is printable UTF-8. If cut is set, the last rune may be incomplete.
func isText(p []byte, cut bool) bool {
	for len(p) > 0 {
		r, n := utf8.DecodeRune(p)
		if r == utf8.RuneError && n == 1 {
			return cut && len(p) < utf8.UTFMax
		}
		if !unicode.IsGraphic(r) && !unicode.IsSpace(r) {
			return false
		}
		p = p[n:]
	}
	return true
}
