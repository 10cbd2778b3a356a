package apps

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/integration/internal/plan"
	"github.com/barnabas-mq/barnabas/internal/platform"
)

// defaultFailures is the default of plan.App.Failures.
const defaultFailures = `(?i)\b(failed|error)\b`

// listing is the stream of plan.App.Results.
const listing = "its results"

// ledger holds the records that an application's output names.
type ledger struct {
	matcher  matcher
	lines    *regexp.Regexp
	failures *regexp.Regexp // nil unless it is a producer
	stream   string         // the one that counts; empty selects it by its content

	mu      sync.Mutex
	streams map[string][]output
	failed  []output // from any stream
	seen    map[string]bool
}

func newLedger(a plan.App, m matcher) *ledger {
	l := &ledger{matcher: m, lines: regexp.MustCompile(a.Lines), stream: a.Output, streams: map[string][]output{}, seen: map[string]bool{}}
	if a.Results != "" {
		l.stream = listing
	}
	if a.Produces != "" {
		l.failures = regexp.MustCompile(cmp.Or(a.Failures, defaultFailures))
		l.matcher.orWhole = false // or every log message would count as a lost record
	}
	return l
}

// add notes the records that a line or a copied record names. source is the process or output partition.
func (l *ledger) add(stream, source, text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addLocked(stream, source, text)
}

func (l *ledger) addLocked(stream, source, text string) {
	failed := l.failures != nil && l.failures.MatchString(text)
	if !failed && !l.lines.MatchString(text) {
		return
	}
	for _, id := range l.matcher.find(text) {
		out := output{id: id, source: source, at: time.Now(), failed: failed}
		if failed {
			l.failed = append(l.failed, out)
		} else {
			l.streams[stream] = append(l.streams[stream], out)
			l.seen[id] = true
		}
	}
}

// replace takes a new listing of all results.
func (l *ledger) replace(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.streams[listing], l.failed = nil, nil
	for line := range strings.Lines(text) {
		l.addLocked(listing, listing, strings.TrimRight(line, "\r\n"))
	}
}

// outputs returns the stream that counts, and the failed sends. Standard error counts by default only if
// standard output names no record: a program that uses both reports its failures there.
func (l *ledger) outputs() []output {
	l.mu.Lock()
	defer l.mu.Unlock()
	counted := l.streams[cmp.Or(l.stream, plan.Stdout)]
	if l.stream == "" && counted == nil {
		counted = l.streams[plan.Stderr]
	}
	return append(counted[:len(counted):len(counted)], l.failed...)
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
	ctx, cancel := context.WithTimeout(r.ctx, a.timeout())
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "sh", "-c", a.Results)
	cmd.Dir, cmd.Env = a.Dir, a.env
	cmd.Stderr = &stderr
	platform.OwnGroup(cmd)
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	text, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("correct its `results` command, which ended with %w: %.500q", err, bytes.TrimSpace(stderr.Bytes()))
	}
	a.ledger.replace(string(text))
	return nil
}
