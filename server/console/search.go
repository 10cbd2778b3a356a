package console

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// A search of a topic is a series of requests, called steps. Each scans for about searchStep, and returns its
// matches with the URL of the next step. The node keeps no state between them.

// searchStep is how long one request scans before it reports progress.
const searchStep = time.Second

// searchCursor is the whole state of a search between requests. Partitions are scanned in order,
// so it fits in a URL however many there are.
type searchCursor struct {
	partition int32
	offset    id.Offset // next to scan
	end       id.Offset // fixed on entering the partition, so producers cannot prolong the scan; 0 before

	Scanned, Found, NotJSON int64 // records
	Skipped                 int64 // partitions that the user skipped after an error
}

const cursorFormat = "%d.%d.%d.%d.%d.%d.%d"

func (c searchCursor) encode() string {
	return fmt.Sprintf(cursorFormat, c.partition, c.offset, c.end, c.Scanned, c.Found, c.NotJSON, c.Skipped)
}

func parseCursor(text string) (c searchCursor, err error) {
	if text == "" {
		return c, nil
	}
	_, err = fmt.Sscanf(text, cursorFormat, &c.partition, &c.offset, &c.end, &c.Scanned, &c.Found, &c.NotJSON, &c.Skipped)
	if err != nil ||
		c.encode() != text ||
		min(int64(c.partition), int64(c.offset), int64(c.end), c.Scanned, c.Found, c.NotJSON, c.Skipped) < 0 {
		return c, &pageError{http.StatusBadRequest, "Invalid search link", "Its cursor is malformed. Start the search again."}
	}
	return c, nil
}

func (c *searchCursor) enter(partition int32) { c.partition, c.offset, c.end = partition, 0, 0 }

// search is one step of a search. It ends with the topic, a full page, an error or the deadline.
type search struct {
	searchCursor
	Percent  int
	PageFull bool
	Problem  string // why the search cannot advance
	Next     string // URL of the next step; empty when the search is complete
	AnyCase  string // after a case-sensitive search without a match: URL that repeats it in any letter case
	Skip     string // with Problem: URL that resumes at the next partition

	matcher  *matcher
	codecs   *record.Codecs
	deadline time.Time
	// advanced means that this step has scanned a batch. The deadline applies only from then on, so that a
	// slow step still makes progress.
	advanced bool
	rows     []recordRow
}

// runSearchStep runs the step that the URL describes. Partitions missing in from have nothing to scan.
func (b *recordsBody) runSearchStep(v *visit, of []id.TopicPartition, from, ends map[id.TopicPartition]id.Offset) error {
	q := v.URL.Query()
	cursor, err := parseCursor(q.Get("cursor"))
	if err != nil {
		return err
	}
	s := &search{searchCursor: cursor, matcher: newMatcher(v.Context(), v.node, b.Topic, b.recordFilter),
		codecs: record.NewCodecs(unpackedBytes), deadline: time.Now().Add(v.searchStep)}
	complete, err := s.scan(v, of, from, ends, b.Unread)
	if _, ok := errors.AsType[*pageError](err); ok {
		return err
	}
	s.NotJSON += s.matcher.notJSON
	b.Search, b.Records = s, s.rows
	for i := range b.Records {
		b.Records[i].format(v, b.Topic, b.As)
	}
	if complete {
		hasLetters := strings.ToLower(b.With) != strings.ToUpper(b.With)
		if s.Found == 0 && !b.IgnoreCase && hasLetters {
			q.Del("cursor")
			q.Set("case", "any")
			s.AnyCase = "?" + q.Encode()
		}
		return nil
	}
	if at, ok := parseTime(b.At, v.now); ok && b.From == "time" {
		q.Set("at", at.UTC().Format(time.RFC3339Nano)) // a relative time must not drift between steps
	}
	resume := func(c searchCursor) string {
		q.Set("cursor", c.encode())
		return "?" + q.Encode()
	}
	s.Next, s.Percent = resume(s.searchCursor), s.percent(from, ends)
	// After progress, the next step retries with current leaders and log start offsets.
	if err != nil && !s.advanced {
		after := s.searchCursor
		after.enter(s.partition + 1)
		after.Skipped++
		s.Problem = asSentence(fmt.Sprintf("cannot search partition %d: %v", s.partition, err))
		s.Skip = resume(after)
	}
	return nil
}

// scan reads the partitions in order from the cursor on, and moves the cursor. complete means that it has
// reached the end of the last one.
func (s *search) scan(
	v *visit,
	of []id.TopicPartition,
	from, ends map[id.TopicPartition]id.Offset,
	unavailable map[id.TopicPartition]bool,
) (complete bool, err error) {
	for _, tp := range of {
		if tp.Partition < s.partition {
			continue
		}
		if tp.Partition > s.partition {
			s.enter(tp.Partition)
		}
		if unavailable[tp] {
			return false, errors.New("it has no reachable leader")
		}
		start, ok := from[tp]
		if !ok {
			continue
		}
		// The cursor's end comes from the URL, and the log may have been truncated since.
		if s.end == 0 || s.end > ends[tp] {
			s.end = ends[tp]
		}
		s.offset = max(s.offset, start)
		for batch, err := range readBatches(v, tp, s.offset, s.end) {
			if err != nil || s.PageFull || s.advanced && !time.Now().Before(s.deadline) {
				return false, err
			}
			if err := s.scanBatch(batch); err != nil {
				return false, err
			}
			s.advanced = true
		}
		if s.offset < s.end {
			return false, nil
		}
	}
	return true, nil
}

// scanBatch moves the cursor past the batch, or past the match that fills the page.
func (s *search) scanBatch(b record.Batch) error {
	if !b.IsControl() {
		records, err := s.codecs.Records(b)
		if err != nil {
			return err
		}
		var r record.Record
		for {
			more, err := records.Next(&r)
			if err != nil {
				return err
			}
			if !more || r.Offset >= s.end {
				break
			}
			if r.Offset < s.offset {
				continue
			}
			s.offset = r.Offset + 1
			s.Scanned++
			if s.matcher.matches(&r) {
				s.rows = append(s.rows, newRecordRow(s.partition, &r))
				s.Found++
				if s.PageFull = s.Found%maxRecords == 0; s.PageFull {
					return nil
				}
			}
		}
	}
	s.offset = b.LastOffset() + 1
	return nil
}

// percent estimates the progress of an incomplete search from the offsets of reachable partitions.
func (s *search) percent(from, ends map[id.TopicPartition]id.Offset) int {
	var done, all float64
	for tp, start := range from {
		all += float64(ends[tp] - start)
		if tp.Partition < s.partition {
			done += float64(ends[tp] - start)
		} else if tp.Partition == s.partition {
			done += float64(max(s.offset-start, 0))
		}
	}
	return int(min(100*done/max(all, 1), 99))
}
