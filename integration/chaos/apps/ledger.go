package apps

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
)

// This file collects an application's output as mentions of records, each a success or a failure. The output comes in
// streams: standard output and error, a topic to which it copies records, or the listing of its stored results.
// Successes count from only one stream. A word in backticks, such as `lines`, is a key of the user's test plan
// (plan.App).

// listing is the stream of plan.App.Results.
const listing = "its results"

// ledger holds the records that an application's output names.
type ledger struct {
	matcher           matcher
	topic             string
	lines             *regexp.Regexp
	failures          *regexp.Regexp // nil selects reportsFailure
	stream            string         // the one that counts; empty selects it by its content
	readsPrintedLines bool           // it reads printed lines, not a topic or a listing
	producer          bool

	// mu guards the fields below. streams holds, by stream, the successes in the lines that `lines` selects,
	// and seen holds their identities.
	mu          sync.Mutex
	added       int // lines
	streams     map[string][]mention
	failed      []mention          // from any stream
	lastFailure map[string]mention // by identity
	lastOther   map[string]mention // by identity, whether or not the line counts
	seen        map[string]bool
}

func newLedger(a plan.App, m matcher) *ledger {
	l := &ledger{matcher: m, topic: cmp.Or(a.Produces, a.Topic), lines: regexp.MustCompile(a.Lines), stream: a.Output,
		readsPrintedLines: a.Prints(), producer: a.Produces != "",
		streams: map[string][]mention{}, seen: map[string]bool{},
		lastFailure: map[string]mention{}, lastOther: map[string]mention{}}
	if a.Results != "" {
		l.stream = listing
	}
	if a.Failures != "" {
		l.failures = regexp.MustCompile(a.Failures)
	}
	if l.producer {
		l.matcher.orWhole = false // or every log message would count as a lost record
	}
	return l
}

func (l *ledger) hasLines() bool { return l.lines.String() != "" }

// guessesOutcomes reports whether the plan leaves it to the run how to read the printed lines.
func (l *ledger) guessesOutcomes() bool {
	return l.readsPrintedLines && !l.hasLines() && l.failures == nil
}

// origin is where a line or a copied record appeared.
type origin struct {
	stream   string
	source   string // one process or output partition; only there is the order known
	instance string // empty unless it was printed
}

// add notes the records that a line or a copied record names.
func (l *ledger) add(from origin, text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addLocked(from, text)
}

func (l *ledger) addLocked(from origin, text string) {
	ids := l.matcher.find(text)
	if ids == nil {
		return
	}
	l.added++
	out := mention{origin: from, line: text, number: l.added, at: time.Now(), failed: l.isFailure(text, ids)}
	selected := l.lines.MatchString(text)
	for _, out.id = range ids {
		if out.failed {
			l.failed = append(l.failed, out)
			l.lastFailure[out.id] = out
			continue
		}
		if selected {
			l.streams[from.stream] = append(l.streams[from.stream], out)
			l.seen[out.id] = true
		}
		if l.readsPrintedLines {
			l.lastOther[out.id] = out
		}
	}
}

func (l *ledger) isFailure(text string, ids []string) bool {
	if l.failures != nil {
		return l.failures.MatchString(text)
	}
	if !l.readsPrintedLines && !l.producer { // what a consumer has stored is data, whatever its words
		return false
	}
	records := []string{l.topic}
	for _, id := range ids {
		records = append(records, id, l.matcher.alarming[id]) // a failure word in the record itself does not count
	}
	return reportsFailure(text, strings.Join(records, " "))
}

// replace takes a new listing of all results.
func (l *ledger) replace(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.streams[listing] = nil
	l.failed = nil
	clear(l.lastFailure)
	for line := range strings.Lines(text) {
		l.addLocked(origin{stream: listing, source: listing}, strings.TrimRight(line, "\r\n"))
	}
}

// countedLocked returns the stream that counts. Standard error counts by default only if standard output names
// no record: a program that uses both reports its failures there.
func (l *ledger) countedLocked() string {
	if l.stream == "" && l.streams[plan.Stdout] == nil {
		return plan.Stderr
	}
	return cmp.Or(l.stream, plan.Stdout)
}

// mentions returns the successes of the stream that counts, and then the failures.
func (l *ledger) mentions() []mention {
	l.mu.Lock()
	defer l.mu.Unlock()
	counted := l.streams[l.countedLocked()]
	return append(counted[:len(counted):len(counted)], l.failed...)
}

// successes returns how often each record counts as processed.
func (l *ledger) successes() map[string]int {
	counts := map[string]int{}
	for _, out := range l.mentions() {
		if !out.failed {
			counts[out.id]++
		}
	}
	return counts
}

// whyMissing continues a sentence about a record that no line reports as processed. It quotes the line that
// comes closest, and names the key that changes its reading.
func (l *ledger) whyMissing(id string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if out, failed := l.lastFailure[id]; failed {
		return ": " + out.asFailure()
	}
	out, named := l.lastOther[id]
	switch {
	case !l.readsPrintedLines:
		return ""
	case !named:
		return ": no line of its output names it"
	case !l.lines.MatchString(out.line):
		return ": " + out.quote() + ", which `lines` does not match"
	case out.stream != l.countedLocked():
		return ": " + out.quote() + " on " + out.stream + ". Set `output` if that stream counts"
	}
	return ": its output names it less often than the topic holds it"
}

func (out mention) asFailure() string {
	return out.quote() + ", which counts as a failure; `failures` changes that"
}

// span is the period in which an instance reported successes.
type span struct {
	first, last time.Time
	lastLine    mention
}

// activity returns the span of each instance that has printed a record.
func (l *ledger) activity() map[string]span {
	spans := map[string]span{}
	for _, out := range l.mentions() {
		if out.instance != "" && !out.failed {
			spans[out.instance] = span{first: cmp.Or(spans[out.instance].first, out.at), last: out.at, lastLine: out}
		}
	}
	return spans
}

// steadyInstances counts the instances that have printed records side by side. One that has handed its work
// over to another does not count.
func (l *ledger) steadyInstances() int {
	var lastStart time.Time
	var ends []time.Time
	for _, s := range l.activity() {
		if s.last.Sub(s.first) < steadyTime {
			continue
		}
		ends = append(ends, s.last)
		if s.first.After(lastStart) {
			lastStart = s.first
		}
	}
	return countAfter(ends, lastStart.Add(steadyTime/2))
}

// longestSilent continues a sentence with the instance whose last record is the oldest, if any has printed one.
func (l *ledger) longestSilent() string {
	spans := slices.Collect(maps.Values(l.activity()))
	if spans == nil {
		return ""
	}
	out := slices.MinFunc(spans, func(a, b span) int { return a.last.Compare(b.last) }).lastLine
	return fmt.Sprintf(". %s has printed no record since %.200q", out.instance, out.line)
}

func (l *ledger) distinct() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.seen)
}
