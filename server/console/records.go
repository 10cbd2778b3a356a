package console

import (
	"cmp"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	keys "github.com/barnabas-mq/barnabas/internal/cluster/setting"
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

// recordsBody is the data of the page that browses and searches the records of a topic.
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
	Starts     []choice // for From
	Forms      []choice // for As
	Records    []recordRow
	Notes      []note // on the precision of a position by time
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
	Key, Value formattedBytes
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

type header struct {
	Key   string
	Value formattedBytes
}

// showRecords reads as `barnabas consume --offset` does. It resolves the query to a start offset in each partition,
// and from there reads one page, runs one step of a search (search.go), or returns a download (export.go). It
// rewrites v.URL with the resolved position.
func showRecords(v *visit) (string, any, error) {
	t, err := topicNamed(v, v.PathValue("topic"))
	if err != nil {
		return "", nil, err
	}
	q := v.URL.Query()
	resolvePosition(q)
	v.URL = &url.URL{Path: v.URL.Path, RawPath: v.URL.RawPath, RawQuery: q.Encode()} // links start from the resolved position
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
	downloading := q.Has("download")
	searching := b.Filtered() && !downloading
	if searching && b.From == "newest" { // the form's default must not hide older matches
		b.From = "oldest"
		q.Set("from", b.From)
	}
	of, err := b.selectPartitions(t, searching, downloading)
	if err != nil {
		return "", nil, err
	}
	if b.Partition != b.Entered {
		q.Set("partition", b.Partition)
	}
	b.Forms = choices(b.As, "auto", "auto-detect", "text", "text", "hex", "bytes")
	starts := offsetsAt(v, of, request.Earliest)
	ends := offsetsAt(v, of, request.Latest)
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
	b.Wrong = wrong
	b.Still = b.From != "newest"
	if wrong == "" && searching {
		if err := b.runSearchStep(v, of, from, ends); err != nil {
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
	if downloading { // the read above has checked authorization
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

// selectPartitions returns the partitions to read, and fills in the form's choices. Browsing falls back
// to partition 0 if the topic is too large to show in full, or lacks the requested partition.
func (b *recordsBody) selectPartitions(t *state.Topic, searching, downloading bool) (of []id.TopicPartition, err error) {
	isSmall := t.Partitions <= allPartitions
	readsAll := b.Partition == "" && (isSmall || searching || downloading)
	numbers := []string{"", "all"}
	for n := range t.Partitions {
		number := strconv.Itoa(int(n))
		numbers = append(numbers, number, number)
		if readsAll || b.Partition == number {
			of = append(of, id.TopicPartition{Topic: t.Name, Partition: n})
		}
	}
	if len(of) == 0 {
		missing := "The topic has no partition " + b.Partition + "."
		if downloading {
			return nil, &pageError{http.StatusNotFound, "There is nothing to download", missing}
		}
		if searching {
			return nil, &pageError{http.StatusNotFound, "There is nothing to search", missing}
		}
		b.Partition = "0"
		of = []id.TopicPartition{{Topic: t.Name}}
	}
	if isSmall {
		b.Partitions = choices(b.Partition, numbers...)
	}
	return of, nil
}

// startOffsets finds the offset from which each partition is read. It omits those with nothing to read.
// wrong explains an invalid input to the user. It also sets b.Notes, and adds to b.Unread.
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
		times, b.Notes = offsetsByTime(v, of, max(at.UnixMilli(), 0))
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
			at, known = times[tp]
			if !known {
				b.Unread[tp] = true
				continue
			}
			if at < 0 {
				continue // no record at or after the timestamp
			}
		}
		at = max(at, start)
		if at < end {
			from[tp] = at
		}
	}
	return from, ""
}

func parseTime(text string, now time.Time) (time.Time, bool) {
	if ago, err := keys.ParseDuration(text); err == nil {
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
	size := 0
	onePartition := len(from) == 1
	for range maxFetches {
		some, next, n, err := fetch(v, t, from, func(*record.Record) bool { return true })
		if err != nil {
			return err
		}
		b.Records = append(b.Records, some...)
		b.keepPage(onePartition)
		size += n
		if size >= readBytes {
			b.Still = true // too expensive to repeat every 2 s
			break
		}
		maps.DeleteFunc(next, func(tp id.TopicPartition, at id.Offset) bool {
			// A partition that did not advance did not fit in the response, and is fetched again.
			advanced := at > from[tp]
			return at >= ends[tp] || b.From != "newest" && advanced
		})
		from = next
		if n == 0 || len(from) == 0 {
			break
		}
	}
	for i := range b.Records {
		b.Records[i].format(v, t.Name, b.As)
	}
	return nil
}

// format prepares the record for display.
func (m *recordRow) format(v *visit, topic, as string) {
	if m.raw.at != record.NoTimestamp {
		m.Time = time.UnixMilli(m.raw.at).UTC().Format("2006-01-02 15:04:05.000 MST")
	}
	m.Key = decoded(v, topic+"-key", m.raw.key, as)
	m.Value = decoded(v, topic+"-value", m.raw.value, as)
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
		first = slices.MinFunc(b.Records, byOffset).Offset
		next = slices.MaxFunc(b.Records, byOffset).Offset + 1
	}
	to := func(from string, at id.Offset) string {
		q := v.URL.Query()
		q.Set("from", from)
		q.Set("at", strconv.FormatInt(int64(at), 10))
		q.Set("partition", strconv.Itoa(int(of.Partition)))
		return "?" + q.Encode()
	}
	// A read from the log start has no older page, even if its first record is later.
	oldest, wasRead := from[of]
	if !wasRead {
		oldest = first
	}
	if oldest > starts[of] {
		b.Older = to("before", first)
	}
	if next < ends[of] {
		b.Newer = to("offset", next)
	}
}

// stepBack searches for the start offset of the page that ends before b.At, and sets b.From and b.At to it. It
// cannot just subtract, because compaction and transaction markers leave gaps of any size.
func (b *recordsBody) stepBack(v *visit, t *state.Topic, of id.TopicPartition, start, end id.Offset) error {
	b.From = "offset"
	asked, err := strconv.ParseInt(b.At, 10, 64)
	if err != nil {
		return nil // startOffsets reports the error
	}
	before := min(id.Offset(asked), end)
	// The search doubles its step while the records fit on one page, and then narrows it down.
	low := start                        // the search does not go below it
	at := max(before-maxRecords, start) // a page that starts here fits
	step := id.Offset(1)
	last := start // the highest offset of a record seen below before
	for low < at {
		lower := max(at-step, low)
		some, next, _, err := fetch(v, t, map[id.TopicPartition]id.Offset{of: lower}, func(*record.Record) bool { return true })
		if err != nil {
			return err
		}
		older := 0
		for _, r := range some {
			if r.Offset < before {
				older++
				last = max(last, r.Offset)
			}
		}
		reachedBefore := older < len(some) || next[of] >= before
		if older < maxRecords && reachedBefore { // everything from lower fits on one page
			at, step = lower, 2*step
		} else {
			low, step = lower+1, (at-lower)/2
		}
	}
	b.At = strconv.FormatInt(int64(min(at, last)), 10)
	return nil
}
