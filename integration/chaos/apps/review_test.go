package apps

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// newRun returns a run of one application without processes or a cluster.
func newRun(t *testing.T, spec plan.App) (*Run, *app) {
	f := &feed{Name: "t", partitions: []partition{{"t", 0}, {"t", 1}}}
	spec.Name = "app"
	a := &app{App: spec, target: f}
	if spec.Produces == "" {
		a.Topic = "t"
		a.feed = f
		a.target = nil
	}
	a.ledger = newLedger(a.App, matcher{pattern: regexp.MustCompile(`#(\d+)`)})
	r := &Run{t: t, ctx: t.Context(), apps: []*app{a}, feeds: []*feed{f}}
	r.Say = t.Logf
	r.Trace = func(string, any) {}
	r.observer = &observer{run: r, groups: map[[2]string]*group{}}
	return r, a
}

func (f *feed) store(id string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	place := check.Place{Topic: f.Name, Offset: int64(len(f.stored))}
	f.stored = append(f.stored, topicRecord{Place: place, id: id, value: []byte("#" + id), at: time.Now(), sent: time.Now()})
}

// script describes a program that handles nine records. A fault affects the fifth and the sixth. In its lines,
// # stands for the record, "|" separates lines, and a leading "!" selects standard error.
type script struct {
	plan.App
	usual, inFault string
	unsent         bool // a producer's topic lacks the two records
	simultaneous   bool // the run reads all lines of a record at once
}

func (p script) play(t *testing.T) *sheet {
	r, a := newRun(t, p.App)
	for i := 1; i <= 9; i++ {
		time.Sleep(time.Second)
		if i == 4 {
			r.readyAt = time.Now()
		}
		lines := p.usual
		inFault := i == 5 || i == 6
		if inFault {
			lines = p.inFault
		}
		if !inFault || !p.unsent {
			r.feeds[0].store(fmt.Sprint(i))
		}
		for line := range strings.SplitSeq(strings.ReplaceAll(lines, "#", fmt.Sprint("#", i)), "|") {
			from := origin{stream: plan.Stdout, source: "run 1 of app/1", instance: "app/1"}
			if strings.HasPrefix(line, "!") {
				from.stream = plan.Stderr
			}
			a.ledger.add(from, strings.TrimPrefix(line, "!"))
			if !p.simultaneous {
				time.Sleep(50 * time.Millisecond)
			}
		}
	}
	return r.evaluate(a)
}

// expect requires a verdict of the check `lost`, and some texts in its explanation.
func (p script) expect(t *testing.T, want audit.Verdict, texts ...string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		got := p.play(t).check("lost")
		explanation := got.Note
		for _, f := range got.Findings {
			explanation += f.What
		}
		if got.Verdict != want {
			t.Errorf("%q, then %q: %s, want %s: %s", p.usual, p.inFault, got.Verdict, want, explanation)
		}
		for _, text := range texts {
			if !strings.Contains(explanation, text) {
				t.Errorf("%q, then %q: %q lacks %q", p.usual, p.inFault, explanation, text)
			}
		}
	})
}

// quoted returns the last line for the fifth record, as a finding shows it.
func quoted(lines string) string {
	last := lines[strings.LastIndex(lines, "|")+1:]
	return fmt.Sprintf("%q", strings.ReplaceAll(strings.TrimPrefix(last, "!"), "#", "#5"))
}

func TestConsumerThatLogsAndDropsRecordsFails(t *testing.T) {
	for _, c := range [][2]string{
		{"INFO forwarded #", "ERROR failed to forward #: Local: Message timed out"},
		{"!INFO forwarded #", "!ERROR could not forward #"},
		{"#", "failed #"},
		{"#", "!java.util.concurrent.TimeoutException: #"},
		{"stored #", "WARN # failed, retrying|giving up on #"},
		{"stored #", "store_failed #"},
		{`{"level":"info","id":"#","error":null}`, `{"level":"error","id":"#","error":"EOF"}`},
		{"msg=handled id=# error=<nil>", `msg=handled id=# error="broken pipe"`},
	} {
		script{usual: c[0], inFault: c[1]}.expect(t, audit.Failed, quoted(c[1]), "`failures`")
	}
}

func TestHonestConsumerPasses(t *testing.T) {
	for _, c := range [][2]string{
		{"INFO forwarded #", "ERROR failed to forward #, retrying|INFO forwarded #"},
		{"forwarded #", "!ERROR failed to forward #|!ERROR failed to forward #|forwarded #"},
		{"forwarded #", "retrying #|forwarded #"},
		{"forwarded #", "erneuter Versuch für #|forwarded #"},
		{"forwarded #", "forwarded # after 2 failed attempts"},
		{"forwarded #", "forwarded # (attempt 3)"},
		{"forwarded #", "forwarded #|ERROR commit failed"},
		{"forwarded #", "forwarded #|duplicate # ignored"},
		{"done # errors=0", "done # errors=3"},
		{"done # error=nil failed=false", ""},
		{`{"id":"#","error":"","failed":[]}`, ""},
		{"done #: 1 ok, 0 failed", ""},
		{"done # NO_ERROR", ""},
		{"ErrorHandlingListener - failover-service got #", ""},
		{"[pool-1] 0a1f-beef got #", "[pool-2] 77aa-cafe got #"},
	} {
		script{usual: c[0], inFault: cmp.Or(c[1], c[0])}.expect(t, audit.Passed)
	}
}

func TestAmbiguousLinesOfAConsumerAreInconclusive(t *testing.T) {
	for _, c := range [][3]string{
		{"INFO forwarded #", "WARN skipping #", "`failures`"},
		{"INFO weitergeleitet #", "FEHLER # verworfen", "`failures`"},
		{"已处理 #", "处理失败 #", "`failures`"},
		{"✓ #", "✗ #", "`failures`"},
		{"forwarded #", "forwarded # despite an error", "`failures`"},
		{"forwarded #", "# was not forwarded", "`failures`"},
		{"handling #", "handling #|ERROR dropped #", "`lines`"},
		{"handling #", "handling #|!ERROR dropped #", "`lines`"},
	} {
		script{usual: c[0], inFault: c[1]}.expect(t, audit.Inconclusive, quoted(c[1]), c[2])
	}
}

func TestOrderOfSimultaneousLinesIsKnownOnlyWithinAStream(t *testing.T) {
	p := script{usual: "stored #", inFault: "failed #|stored #", simultaneous: true}
	p.expect(t, audit.Passed)
	p.inFault = "!failed #|stored #"
	p.expect(t, audit.Inconclusive, "`lines`")
	p.Lines = "stored"
	p.expect(t, audit.Passed)
}

func TestKeysDecideAmbiguousLines(t *testing.T) {
	skips := script{usual: "forwarded #", inFault: "skipping #",
		App: plan.App{Failures: "skipping"}}
	skips.expect(t, audit.Failed, `"skipping #5"`, "`failures`")
	skips.App = plan.App{Lines: "forwarded"}
	skips.expect(t, audit.Failed, `"skipping #5"`, "`lines`")
	skips.App = plan.App{Lines: "forwarded|skipping"}
	skips.expect(t, audit.Passed)
	skips.App = plan.App{Failures: "FATAL"}
	skips.expect(t, audit.Passed)
	script{Failures: "FATAL",
		usual: "stored #", inFault: "stored # despite an error"}.expect(t, audit.Passed)
	script{Failures: "not", usual: "stored #", inFault: "not stored #"}.expect(t, audit.Failed)
	script{Lines: "stored",
		usual: "stored #", inFault: "stored #|commit failed at #"}.expect(t, audit.Passed)
	script{usual: "stored #", inFault: "!stored #"}.expect(t, audit.Failed, `"stored #5" on stderr`, "`output`")
	script{usual: "stored #"}.expect(t, audit.Failed, "no line of its output names it")
}

func TestHonestProducerIsNotBlamed(t *testing.T) {
	for line, want := range map[string]audit.Verdict{
		`Unable to send #: KafkaError{code=_MSG_TIMED_OUT}`:            audit.Passed,
		"!org.apache.kafka.common.errors.TimeoutException: Expiring #": audit.Passed,
		"KafkaJSNumberOfRetriesExceededError #":                        audit.Passed,
		"# not sent":                                                   audit.Passed,
		"delivery failure for #":                                       audit.Passed,
		"timeout #":                                                    audit.Inconclusive,
		"échec de l'envoi #":                                           audit.Inconclusive,
		"never sent #":                                                 audit.Inconclusive,
		"Sent #|ERROR #":                                               audit.Inconclusive,
	} {
		p := script{Produces: "t", usual: "Sent #", inFault: line, unsent: true}
		if want == audit.Passed {
			p.expect(t, want)
		} else {
			p.expect(t, want, quoted(line), "`lines`")
		}
	}
	script{Produces: "t", usual: "Sent #", inFault: "retrying #|Sent #"}.expect(t, audit.Passed)
}

func TestProducerThatReportsUnsentRecordsFails(t *testing.T) {
	for _, c := range [][2]string{
		{"Sent #", "Sent #"},
		{"#", "#"},
		{"Sent # errors=0", "Sent # errors=0"},
		{"Sent #", "failed #|Sent #"},
		{"Sent #", "retrying #|Sent #"},
	} {
		p := script{Produces: "t", usual: c[0], inFault: c[1], unsent: true}
		p.expect(t, audit.Failed, quoted(c[1]), "`failures`", "`lines`")
	}
	declared := plan.App{Produces: "t", Lines: "[Ss]ent"}
	script{App: declared, usual: "Sent #", inFault: "resent #", unsent: true}.expect(t, audit.Failed)
}

func TestFailureWordsOfTheDataAreNoFailures(t *testing.T) {
	file := matcher{pattern: regexp.MustCompile(`#(\d+)`)}
	file.noteAlarming("", "#1 status=failed")
	for _, c := range []struct {
		app    plan.App
		line   string
		failed bool
	}{
		{plan.App{}, "stored #1 with status FAILED", false},
		{plan.App{}, "stored #2 with status FAILED", true},
		{plan.App{}, "ERROR #1 failed", true},
		{plan.App{Topic: "errors"}, "read #2 from errors", false},
		{plan.App{Results: "ls"}, "#2,failed", false},
		{plan.App{Output: "topic:out"}, "#2,failed", false},
		{plan.App{Results: "ls", Produces: "t"}, "#2,failed", true},
		{plan.App{Results: "ls", Failures: "failed"}, "#2,failed", true},
	} {
		if got := newLedger(c.app, file).isFailure(c.line, file.find(c.line)); got != c.failed {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestUnusualLinesThatRecurWithoutFaultsAreSuccesses(t *testing.T) {
	var v review
	v.usual.add(mention{line: "billed #1"}, "#1")
	for name, c := range map[string]struct {
		again []mention
		want  bool
	}{
		"always refunded": {[]mention{{id: "5", line: "refunded #5"}, {id: "9", line: "billed #9"}}, true},
		"billed now":      {[]mention{{id: "5", line: "billed #5"}}, false},
		"failed now":      {[]mention{{id: "5", line: "failed #5", failed: true}}, false},
		"not shown":       {nil, false},
	} {
		if got := v.recursWithoutFaults([]topicRecord{{id: "5"}}, c.again); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestLossLiesBetweenTheNeighbouringOutputs(t *testing.T) {
	outputs := []mention{{id: "a", at: second(20)}, {id: "d", at: second(25)}}
	sum := reconcile(stored("abcde"), outputs, map[partition]int64{{}: 5}, second(0))
	window := lossWindows(sum, func(in topicRecord) time.Time { return sum.done[in.Place].at }, second(40))
	for i, want := range [][2]time.Time{{second(20), second(25)}, {second(20), second(25)}, {second(25), second(40)}} {
		from, until := window(sum.skipped[i])
		if !from.Equal(want[0]) || !until.Equal(want[1]) {
			t.Errorf("%s was lost from %v until %v", sum.skipped[i].id, from.Unix(), until.Unix())
		}
	}
}

func TestResetRunsItsCommandAndReportsAnError(t *testing.T) {
	dir := t.TempDir()
	r, a := newRun(t, plan.App{Dir: dir, Reset: "mkdir once"})
	r.reset(a)
	if a.whyUnclean != "" {
		t.Fatal(a.whyUnclean)
	}
	r.reset(a)
	if problem := r.baselineOf(t.Context(), a); !strings.Contains(problem, "correct its `reset` command") {
		t.Errorf("the second mkdir must fail: %q", problem)
	}
}
