// Command gotest runs `go test` with the given arguments. It prints each package's result, the full
// output of failed tests, and a summary of the slowest, skipped and failed tests. With CI=true, a
// skipped test fails the run.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// event is one line of `go test -json` (see `go doc test2json`).
type event struct {
	Action, Package, Test, Output, ImportPath string
	Elapsed                                   float64 // seconds
}

type key struct{ pkg, test string }

// report collects the events of a run.
type report struct {
	mu                      sync.Mutex // between take and printProgress
	out                     io.Writer
	output                  map[key][]string
	passed, failed, skipped int
	faults                  []string
	skips                   skips
	times                   []event // of top-level tests
}

// slowest is the number of slow tests in the summary.
const slowest = 10

func newReport(out io.Writer) *report {
	return &report{out: out, output: map[key][]string{}, skips: skips{}}
}

// read processes events until EOF. Other lines are printed unchanged.
func (r *report) read(in io.Reader) error {
	lines := bufio.NewReader(in)
	for {
		line, err := lines.ReadBytes('\n')
		if len(line) > 0 {
			var e event
			if json.Unmarshal(line, &e) != nil {
				fmt.Fprintf(r.out, "%s", line)
			} else {
				r.take(e)
			}
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func (r *report) take(e event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	k := key{e.Package, e.Test}
	if e.Elapsed > 0 && e.Test != "" && !strings.Contains(e.Test, "/") {
		r.times = append(r.times, e)
	}
	switch e.Action {
	case "output":
		if e.Test == "" {
			r.packageLine(e.Output)
			return
		}
		r.output[k] = append(r.output[k], e.Output)
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "pass":
		if e.Test != "" {
			r.passed++
		}
		delete(r.output, k)
	case "skip":
		if e.Test != "" {
			r.skipped++
			r.skips.add(k, reason(r.output[k]))
		}
		delete(r.output, k)
	case "fail":
		if e.Test != "" {
			r.failed++
			r.faults = append(r.faults, fmt.Sprintf("%s %s: %s", e.Package, e.Test, lastMessages(r.output[k])))
		}
		r.dump(k)
	}
}

// packageLine prints package-level output, such as the result, a panic or a data race.
func (r *report) packageLine(line string) {
	if line != "PASS\n" && !strings.HasPrefix(line, "=== ") && !strings.Contains(line, "[no test files]") {
		fmt.Fprint(r.out, line)
	}
}

func (r *report) dump(k key) {
	for _, line := range r.output[k] {
		fmt.Fprint(r.out, line)
	}
	delete(r.output, k)
}

// reason returns a test's first message.
func reason(lines []string) string {
	for _, line := range lines {
		if line = strings.TrimSpace(line); !strings.HasPrefix(line, "===") && !strings.HasPrefix(line, "---") {
			return line
		}
	}
	return "no reason given"
}

// ownLine matches a message from a test's own file. The harness's messages name other files.
var ownLine = regexp.MustCompile(`^    \w+_test\.go:\d+: `)

// lastMessages returns a failed test's last messages. go test does not mark which one is the error.
func lastMessages(lines []string) string {
	const most = 4
	var own []string
	for _, line := range lines {
		if ownLine.MatchString(line) {
			own = append(own, strings.TrimSpace(line))
		}
	}
	if len(own) == 0 {
		return reason(lines)
	}
	return strings.Join(own[max(0, len(own)-most):], "\n    ")
}

var crashLine = regexp.MustCompile(`^(panic: |fatal error: |SIG[A-Z]+: |ThreadSanitizer)`)

// crashReport returns the first lines of a crash in a test's output, if there is one.
func crashReport(lines []string) string {
	const most = 14
	first := slices.IndexFunc(lines, crashLine.MatchString)
	if first < 0 {
		return ""
	}
	return "\n    " + strings.TrimSpace(strings.Join(lines[first:min(len(lines), first+most)], "    "))
}

// close prints the output of unfinished tests and the summary. Its result is the verdict on skipped
// tests, which fail a strict run.
func (r *report) close(strict bool) bool {
	for k, lines := range r.output {
		if len(lines) > 0 && strings.HasPrefix(lines[len(lines)-1], "=== PAUSE") {
			continue // it never started
		}
		fmt.Fprintf(r.out, "not ended: %s %s\n", k.pkg, k.test)
		r.failed++
		r.faults = append(r.faults, fmt.Sprintf("%s %s: interrupted by a panic or timeout%s", k.pkg, k.test, crashReport(lines)))
		r.dump(k)
	}
	slices.SortFunc(r.times, func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) })
	for _, e := range r.times[:min(len(r.times), slowest)] {
		fmt.Fprintf(r.out, "%6.1f s %s %s\n", e.Elapsed, e.Package, e.Test)
	}
	for _, s := range r.faults {
		fmt.Fprintf(r.out, "failed: %s\n", s)
	}
	r.skips.print(r.out, strict)
	fmt.Fprintf(r.out, "tests: %d passed, %d failed, %d skipped\n", r.passed, r.failed, r.skipped)
	if strict && r.skipped > 0 {
		fmt.Fprintln(r.out, "FAIL: with CI=true every test must run")
		return false
	}
	return true
}

func run(args []string) (int, error) {
	fmt.Printf("+ go test %s\n", brief(args))
	cmd := exec.Command("go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		return 0, err
	}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	r := newReport(os.Stdout)
	stop := r.showProgress()
	readErr := r.read(pipe)
	stop()
	err = cmd.Wait()
	complete := r.close(os.Getenv("CI") == "true")
	switch {
	case readErr != nil:
		return 0, readErr
	case err != nil:
		return max(cmd.ProcessState.ExitCode(), 1), nil
	case !complete:
		return 1, nil
	}
	return 0, nil
}

// brief shortens a list of many packages, and a pattern of many tests.
func brief(args []string) string {
	var shown []string
	for _, arg := range args[:min(len(args), 12)] {
		if len(arg) > 120 {
			arg = arg[:60] + "..."
		}
		shown = append(shown, arg)
	}
	if more := len(args) - len(shown); more > 0 {
		shown = append(shown, fmt.Sprintf("... (%d more)", more))
	}
	return strings.Join(shown, " ")
}

func main() {
	code, err := run(os.Args[1:])
	if err != nil {
		fmt.Fprintf(os.Stderr, "gotest: cannot run go test: %v\n", err)
		code = 1
	}
	os.Exit(code)
}
