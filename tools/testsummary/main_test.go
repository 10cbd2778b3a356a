package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestVerdictsAndSummaries(t *testing.T) {
	const (
		passed  = `<testcase classname="p" name="TestA" time="2.5"></testcase>`
		failed  = `<testcase classname="p" name="TestA"><failure message="Failed">    a_test.go:7: wrong&#xA;    harness.go:1: logs</failure></testcase>`
		crashed = `<testcase classname="" name="TestMain"><failure message="Failed"></failure></testcase>`
		skipped = `<testcase classname="p" name="TestS"><skipped message="=== RUN   TestS&#xA;    a_test.go:3: needs root&#xA;--- SKIP"></skipped></testcase>`
	)
	for _, c := range []struct {
		runs    []string
		noSkips bool
		want    string
	}{
		{[]string{passed}, true, "2.5 s p TestA\ntests: 1 passed, 0 failed, 0 skipped\n<nil>"},
		{[]string{failed}, false, "failed: p TestA\n    a_test.go:7: wrong\ntests: 0 passed, 1 failed, 0 skipped\ntests failed"},
		{[]string{failed + passed}, false, "passed only in a rerun: p TestA\ntests: 1 passed, 0 failed, 0 skipped\n<nil>"},
		{[]string{failed + failed}, false, "0 passed, 1 failed"},
		{[]string{failed, passed}, false, "tests failed"},
		{[]string{crashed + passed}, false, "tests failed"},
		{[]string{skipped + skipped}, false, "not run: p TestS and 1 more: needs root\ntests: 0 passed, 0 failed, 2 skipped\n<nil>"},
		{[]string{passed + skipped}, true, "every test must run"},
		{[]string{""}, false, "no test ran"},
		{[]string{"<testcase>"}, false, "cannot read the results"},
	} {
		var files []string
		for _, cases := range c.runs {
			file := filepath.Join(t.TempDir(), "junit.xml")
			err := os.WriteFile(file, []byte("<testsuites><testsuite>"+cases+"</testsuite></testsuites>"), 0o600)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, file)
		}
		var out strings.Builder
		fmt.Fprint(&out, run(&out, files, 1, c.noSkips))
		if !strings.Contains(out.String(), c.want) {
			t.Errorf("%q gives\n%s\nwhich lacks\n%s", c.runs, &out, c.want)
		}
	}
}
