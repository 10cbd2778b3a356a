package apps

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/internal/audit"
)

// input is a record of an application's topic.
type input struct {
	check.Place
	id string    // several records may have the same identity
	at time.Time // when the feed read it
}

// output is a record that an application printed or copied.
type output struct {
	id     string
	source string // one process or output partition; only there is the order known
	at     time.Time
}

// account compares an application's input with its output. Each input is early, processed, lost or behind.
type account struct {
	early      int // records before the position at which it first started
	processed  int
	reached    int // records that are not behind
	partitions int // with a processed record

	lost                []audit.Finding // not processed, although a later record was processed or committed
	behind              []audit.Finding // not reached yet
	repeated, reordered []audit.Finding
}

// reconcile accounts for each input. Only a record that was stored before readyAt can be early.
func reconcile(inputs []input, outputs []output, committed map[int32]int64, readyAt time.Time) (a account) {
	byID := map[string][]input{}
	for _, in := range inputs {
		byID[in.id] = append(byID[in.id], in)
	}
	type stream struct {
		source    string
		partition int32
	}
	seen, done := map[string]int{}, map[check.Place]bool{}
	first, next := map[int32]int64{}, map[int32]int64{} // the range of processed offsets, by partition
	highest := map[stream]int64{}
	for _, out := range outputs {
		same := byID[out.id]
		if len(same) == 0 {
			continue
		}
		if seen[out.id]++; seen[out.id] > len(same) {
			a.repeated = append(a.repeated, finding(out.at, "%.80q (%s) appeared again in %s", out.id, same[0].Place, out.source))
			continue
		}
		in := same[seen[out.id]-1]
		done[in.Place] = true
		if _, known := first[in.Partition]; !known {
			first[in.Partition] = in.Offset
		}
		if len(same) > 1 { // the output does not say which of them it was
			continue
		}
		s := stream{out.source, in.Partition}
		if in.Offset < highest[s] {
			a.reordered = append(a.reordered, finding(out.at, "%.80q (%s) followed offset %d in %s", in.id, in.Place, highest[s], out.source))
		}
		highest[s] = max(highest[s], in.Offset)
		first[in.Partition] = min(first[in.Partition], in.Offset)
		next[in.Partition] = max(next[in.Partition], in.Offset+1)
	}
	for _, in := range inputs {
		switch {
		case done[in.Place]:
			a.processed++
		case in.Offset < first[in.Partition] && in.at.Before(readyAt):
			a.early++
		case in.Offset < max(next[in.Partition], committed[in.Partition]):
			a.lost = append(a.lost, finding(in.at, "%.80q (%s) was skipped", in.id, in.Place))
		default:
			a.behind = append(a.behind, finding(in.at, "%.80q (%s) was neither processed nor committed", in.id, in.Place))
		}
	}
	a.reached, a.partitions = len(inputs)-len(a.behind), len(first)
	return a
}

func finding(at time.Time, format string, args ...any) audit.Finding {
	return audit.Finding{At: at, What: fmt.Sprintf(format, args...)}
}

// matcher finds the identities of records in text. The zero value takes the whole text as one.
type matcher struct {
	pattern  *regexp.Regexp // its first group, or else its match, is an identity
	foldCase bool

	values  map[string]bool // of an input file, if there is no pattern
	lengths []int           // of the values that may be part of a line, longest first
}

// minEmbedded is the length from which a value is recognized inside a line. Shorter ones would match
// log messages, and hide losses.
const minEmbedded = 8

func matchValues(values []string) *matcher {
	m := &matcher{values: map[string]bool{}}
	for _, v := range values {
		v = strings.TrimSpace(v)
		if m.values[v] = true; len(v) >= minEmbedded {
			m.lengths = append(m.lengths, len(v))
		}
	}
	slices.SortFunc(m.lengths, func(a, b int) int { return b - a })
	m.lengths = slices.Compact(m.lengths)
	return m
}

// find returns each identity in the text once.
func (m *matcher) find(text string) (ids []string) {
	if m.foldCase {
		text = strings.ToLower(text)
	}
	if m.pattern != nil {
		for _, match := range m.pattern.FindAllStringSubmatch(text, -1) {
			if id := match[min(1, len(match)-1)]; !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
		return ids
	}
	if text = strings.TrimSpace(text); m.values == nil || m.values[text] {
		return []string{text}
	}
	for _, n := range m.lengths {
		for i := 0; i+n <= len(text); i++ {
			if m.values[text[i:i+n]] {
				return []string{text[i : i+n]}
			}
		}
	}
	return nil
}
