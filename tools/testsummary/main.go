// Command testsummary summarizes the JUnit files of gotestsum. It names the failed tests and those that
// passed only in a rerun, and counts the skipped tests by reason. It fails if a test failed or none is listed.
package main

import (
	"cmp"
	"encoding/xml"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

// testCase is one run of a test. A rerun adds a second case with the same name.
type testCase struct {
	Package string  `xml:"classname,attr"`
	Name    string  `xml:"name,attr"`
	Seconds float64 `xml:"time,attr"`
	Failure *string `xml:"failure"`
	Skipped *struct {
		Output string `xml:"message,attr"`
	} `xml:"skipped"`
}

func (c testCase) String() string { return c.Package + " " + c.Name }

func (c testCase) passed() bool { return c.Failure == nil && c.Skipped == nil }

// summary holds the results of one or more runs.
type summary struct {
	passed, failed, flaky []testCase
	skipped               map[string][]string // names by reason
}

func main() {
	noSkips := flag.Bool("no-skips", false, "fail if a test was skipped")
	slowest := flag.Int("slowest", 0, "number of slow tests to name")
	flag.Parse()
	err := run(os.Stdout, flag.Args(), *slowest, *noSkips)
	if err != nil {
		fmt.Println("FAIL:", err)
		os.Exit(1)
	}
}

func run(out io.Writer, files []string, slowest int, noSkips bool) error {
	s := summary{skipped: map[string][]string{}}
	for _, file := range files {
		err := s.add(file)
		if err != nil {
			return fmt.Errorf("cannot read the results in %s: %w", file, err)
		}
	}
	s.printSlowest(out, slowest)
	s.print(out)
	switch {
	case len(s.failed) > 0:
		return errors.New("tests failed")
	case len(s.passed)+len(s.skipped) == 0:
		return errors.New("no test ran")
	case noSkips && len(s.skipped) > 0:
		return errors.New("with CI=true every test must run")
	}
	return nil
}

// add reads one run. Only a pass in the same run excuses a failure, because other runs have other flags.
func (s *summary) add(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var report struct {
		Cases []testCase `xml:"testsuite>testcase"`
	}
	err = xml.Unmarshal(text, &report)
	if err != nil {
		return err
	}
	for _, c := range report.Cases {
		isSameTest := func(other testCase) bool { return other.String() == c.String() }
		isPassedRerun := func(other testCase) bool { return other.passed() && isSameTest(other) }
		switch {
		case c.passed():
			s.passed = append(s.passed, c)
		case c.Skipped != nil:
			reason := skipReason(c.Skipped.Output)
			s.skipped[reason] = append(s.skipped[reason], c.String())
		case slices.ContainsFunc(report.Cases, isPassedRerun):
			s.flaky = append(s.flaky, c)
		case !slices.ContainsFunc(s.failed, isSameTest):
			s.failed = append(s.failed, c)
		}
	}
	return nil
}

func (s *summary) printSlowest(out io.Writer, count int) {
	tests := slices.DeleteFunc(slices.Clone(s.passed), func(c testCase) bool { return strings.Contains(c.Name, "/") })
	slices.SortFunc(tests, func(a, b testCase) int { return cmp.Compare(b.Seconds, a.Seconds) })
	for _, c := range tests[:min(len(tests), count)] {
		fmt.Fprintf(out, "%6.1f s %s\n", c.Seconds, c)
	}
}

func (s *summary) print(out io.Writer) {
	skipped := 0
	for _, reason := range slices.Sorted(maps.Keys(s.skipped)) {
		tests := s.skipped[reason]
		skipped += len(tests)
		named := tests[0]
		if len(tests) > 1 {
			named += fmt.Sprintf(" and %d more", len(tests)-1)
		}
		fmt.Fprintf(out, "not run: %s: %s\n", named, reason)
	}
	for _, c := range s.flaky {
		fmt.Fprintf(out, "passed only in a rerun: %s\n", c)
	}
	for _, c := range s.failed {
		fmt.Fprintf(out, "failed: %s\n", c)
		// go test does not mark which message is the error, but it is usually among the last.
		const shown = 3
		messages := ownMessage.FindAllString(*c.Failure, -1)
		for _, message := range messages[max(0, len(messages)-shown):] {
			fmt.Fprintln(out, message)
		}
	}
	fmt.Fprintf(out, "tests: %d passed, %d failed, %d skipped\n", len(s.passed), len(s.failed), skipped)
}

var (
	anyMessage = regexp.MustCompile(`(?m)^ +\w+\.go:\d+: (.+)$`)
	// ownMessage matches a message from a test's own file. The harness's messages name other files.
	ownMessage = regexp.MustCompile(`(?m)^ +\w+_test\.go:\d+: .*$`)
)

// skipReason returns the last message of a skipped test.
func skipReason(output string) string {
	messages := anyMessage.FindAllStringSubmatch(output, -1)
	if len(messages) == 0 {
		return "no reason given"
	}
	return messages[len(messages)-1][1]
}
