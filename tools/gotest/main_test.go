package main

import (
	"strings"
	"testing"
	"time"
)

const events = `{"Action":"run","Package":"p","Test":"TestGood"}
{"Action":"output","Package":"p","Test":"TestGood","Output":"chatter\n"}
{"Action":"pass","Package":"p","Test":"TestGood/part","Elapsed":2.25}
{"Action":"pass","Package":"p","Test":"TestGood","Elapsed":2.5}
{"Action":"output","Package":"p","Test":"TestBad","Output":"=== RUN   TestBad\n"}
{"Action":"output","Package":"p","Test":"TestBad","Output":"bad.go:1: broken\n"}
{"Action":"fail","Package":"p","Test":"TestBad"}
{"Action":"output","Package":"p","Test":"TestLacking","Output":"=== RUN   TestLacking\n"}
{"Action":"output","Package":"p","Test":"TestLacking","Output":"    x.go:1: needs kcat\n"}
{"Action":"output","Package":"p","Test":"TestLacking","Output":"--- SKIP: TestLacking (0.00s)\n"}
{"Action":"skip","Package":"p","Test":"TestLacking"}
{"Action":"output","Package":"p","Test":"TestHung","Output":"waiting\n"}
not an event
{"Action":"output","Package":"p","Output":"PASS\n"}
{"Action":"output","Package":"p","Output":"ok  \tp\t0.1s\n"}
{"Action":"output","Package":"q","Output":"?   \tq\t[no test files]\n"}
{"Action":"skip","Package":"q"}
`

func TestReportOmitsOutputOfPassingTests(t *testing.T) {
	var out strings.Builder
	r := newReport(&out)
	if err := r.read(strings.NewReader(events)); err != nil {
		t.Fatal(err)
	}
	if !r.close(false) {
		t.Error("a skip fails a run that is not strict")
	}
	got := out.String()
	for _, want := range []string{"bad.go:1: broken", "ok  \tp\t0.1s", "not an event", "not ended: p TestHung\nwaiting",
		"skipped 1: needs kcat (p TestLacking)", "   2.5 s p TestGood\nfailed: p TestBad: bad.go:1: broken\n",
		"failed: p TestHung: interrupted", "tests: 2 passed, 2 failed, 1 skipped"} {
		if !strings.Contains(got, want) {
			t.Errorf("output lacks %q:\n%s", want, got)
		}
	}
	for _, noise := range []string{"chatter", "TestGood/part", "no test files", "PASS\n"} {
		if strings.Contains(got, noise) {
			t.Errorf("output has %q:\n%s", noise, got)
		}
	}
}

func TestStrictRunFailsOnASkip(t *testing.T) {
	var out strings.Builder
	r := newReport(&out)
	if err := r.read(strings.NewReader(events)); err != nil {
		t.Fatal(err)
	}
	if r.close(true) {
		t.Error("a skipped test passes under CI")
	}
	if clean := newReport(&out); !clean.close(true) {
		t.Error("a run without a skip fails under CI")
	}
}

// CI keeps only the end of the output, so the error must be there.
func TestSummaryIncludesTheError(t *testing.T) {
	var out strings.Builder
	r := newReport(&out)
	for _, line := range []string{
		"=== RUN   TestBad\n",
		"    bad_test.go:1: begun\n",
		"    bad_test.go:2: broken\n",
		"        its second line\n",
		"    bad_test.go:3: ended\n",
		"    process.go:88: end of its log\n",
	} {
		r.take(event{Action: "output", Package: "p", Test: "TestBad", Output: line})
	}
	r.take(event{Action: "fail", Package: "p", Test: "TestBad"})
	r.close(false)
	if want := "failed: p TestBad: bad_test.go:1: begun\n    bad_test.go:2: broken\n    bad_test.go:3: ended\ntests:"; !strings.Contains(out.String(), want) {
		t.Errorf("output lacks %q:\n%s", want, &out)
	}
}

func TestProgress(t *testing.T) {
	var out strings.Builder
	r := newReport(&out)
	if err := r.read(strings.NewReader(events)); err != nil {
		t.Fatal(err)
	}
	r.printProgress(time.Minute)
	if want := "[1m0s] 2 passed, 1 failed; running TestHung\n"; !strings.Contains(out.String(), want) {
		t.Errorf("no %q in:\n%s", want, &out)
	}
}

func TestSummaryIncludesACrash(t *testing.T) {
	var out strings.Builder
	r := newReport(&out)
	r.take(event{Action: "output", Package: "p", Test: "TestParallel", Output: "=== PAUSE TestParallel\n"})
	for _, line := range []string{"=== RUN   TestBad\n", "panic: broken\n", "main.f()\n"} {
		r.take(event{Action: "output", Package: "p", Test: "TestBad", Output: line})
	}
	r.close(false)
	if want := "timeout\n    panic: broken\n    main.f()\ntests: 0 passed, 1 failed, 0 skipped\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("output does not end with %q:\n%s", want, &out)
	}
}

func TestSkipsAreSummarizedByReason(t *testing.T) {
	s := skips{}
	s.add(key{"p", "TestA"}, "a_test.go:1: needs java")
	s.add(key{"p", "TestB"}, "a_test.go:9: needs root")
	s.add(key{"q", "TestC"}, "c_test.go:5: needs java")
	for nameAll, java := range map[bool]string{false: "p TestA and 1 more", true: "p TestA, q TestC"} {
		var out strings.Builder
		s.print(&out, nameAll)
		if want := "skipped 2: needs java (" + java + ")\nskipped 1: needs root (p TestB)\n"; out.String() != want {
			t.Errorf("got %q, want %q", out.String(), want)
		}
	}
}
