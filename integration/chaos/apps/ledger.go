package apps

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// listing is the stream of plan.App.Results.
const listing = "its results"

// ledger holds the records that an application's output names.
type ledger struct {
	matcher  matcher
	topic    string
	lines    *regexp.Regexp
	failures *regexp.Regexp // nil selects reportsFailure
	stream   string         // the one that counts; empty selects it by its content
	printed  bool           // it reads printed lines, not a topic or a listing
	producer bool

	// mu guards the fields below. streams holds, by stream, the successes in the lines that `lines` selects,
	// and seen holds their identities.
	mu          sync.Mutex
	added       int // lines
	streams     map[string][]output
	failed      []output          // from any stream
	lastFailure map[string]output // by identity
	lastOther   map[string]output // by identity, whether or not the line counts
	seen        map[string]bool
}

func newLedger(a plan.App, m matcher) *ledger {
	l := &ledger{matcher: m, topic: cmp.Or(a.Produces, a.Topic), lines: regexp.MustCompile(a.Lines), stream: a.Output,
		printed: a.Prints(), producer: a.Produces != "",
		streams: map[string][]output{}, seen: map[string]bool{},
		lastFailure: map[string]output{}, lastOther: map[string]output{}}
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

// guesses reports whether the plan leaves it to the run how to read the printed lines.
func (l *ledger) guesses() bool { return l.printed && !l.hasLines() && l.failures == nil }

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
	out := output{origin: from, line: text, number: l.added, at: time.Now(), failed: l.isFailure(text, ids)}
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
		if l.printed {
			l.lastOther[out.id] = out
		}
	}
}

func (l *ledger) isFailure(text string, ids []string) bool {
	if l.failures != nil {
		return l.failures.MatchString(text)
	}
	if !l.printed && !l.producer { // what a consumer has stored is data, whatever its words
		return false
	}
	records := []string{l.topic}
	for _, id := range ids {
		records = append(records, id, l.matcher.alarming[id])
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

// outputs returns the stream that counts, and then the failures.
func (l *ledger) outputs() []output {
	l.mu.Lock()
	defer l.mu.Unlock()
	counted := l.streams[l.countedLocked()]
	return append(counted[:len(counted):len(counted)], l.failed...)
}

// successes returns how often each record counts as processed.
func (l *ledger) successes() map[string]int {
	counts := map[string]int{}
	for _, out := range l.outputs() {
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
	case !l.printed:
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

func (out output) asFailure() string {
	return out.quote() + ", which counts as a failure; `failures` changes that"
}

// span is the period in which an instance reported successes.
type span struct {
	first, last time.Time
	lastLine    output
}

// activity returns the span of each instance that has printed a record.
func (l *ledger) activity() map[string]span {
	spans := map[string]span{}
	for _, out := range l.outputs() {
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

// listResults runs the command that lists an application's results, if it has one. After an error, the
// ledger keeps the previous listing.
func (r *Run) listResults(a *app) error {
	if a.Results == "" {
		return nil
	}
	text, err := r.shell(a, "results", a.Results)
	if err != nil {
		return err
	}
	a.ledger.replace(text)
	return nil
}

// shell runs the command of one of an application's keys, and returns its standard output.
func (r *Run) shell(a *app, key, command string) (string, error) {
	ctx, cancel := context.WithTimeout(r.ctx, a.timeout())
	defer cancel()
	var stderr bytes.Buffer
	cmd := a.command(ctx, command)
	cmd.Stderr = &stderr
	text, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("correct its `%s` command, which ended with %w: %.500q",
			key, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(text), nil
}

// command returns a shell command in the application's environment. The end of ctx kills it with its children.
func (a *app) command(ctx context.Context, text string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", text)
	cmd.Dir = a.Dir
	cmd.Env = a.env
	platform.OwnGroup(cmd)
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// checkFailure is the result of a `check` command that ran and did not succeed.
type checkFailure struct{ error }

// The shell's exit statuses for a command that it cannot run.
const notExecutable, notFound = 126, 127

// runCheck runs an application's own check, and keeps its output beside the application's logs.
func (r *Run) runCheck(a *app) error {
	ctx, cancel := context.WithTimeout(r.ctx, a.timeout())
	defer cancel()
	log := filepath.Join(r.Dir, "app-"+a.Name+"-check.log")
	cmd := a.command(ctx, a.Check)
	text, err := cmd.CombinedOutput()
	saveErr := os.WriteFile(log, text, 0o644)
	if saveErr != nil {
		r.t.Error(saveErr)
	}
	tail := strings.TrimSpace((&testtool.Process{Log: log}).Tail(5))
	switch status := cmd.ProcessState.ExitCode(); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("its `check` command did not end within %v. Raise `timeout` if it needs longer", a.timeout())
	case cmd.ProcessState == nil, status == notExecutable, status == notFound:
		return fmt.Errorf("correct its `check` command, which ended with %w: %.500q", err, tail)
	}
	return checkFailure{fmt.Errorf("its `check` command ended with %w; its last output:\n%.1000s", err, tail)}
}
