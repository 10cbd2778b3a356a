package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
)

func TestOnlyARepeatedDifferenceFromBarnabasFailsAComparison(t *testing.T) {
	const unmeasured = -1
	own, others := comparedSystems("0.5.0,kafka-1.1.1")
	for name, c := range map[string]struct {
		repeated []int // in the order of the runs
		want     audit.Verdict
	}{
		"within the variation":   {[]int{40, 10, 10}, audit.Passed},
		"only worse than Kafka":  {[]int{500, 500, 0}, audit.Passed},
		"worse once":             {[]int{180, 0, 0, 0, 0}, audit.Passed},
		"worse twice":            {[]int{180, 0, 170, 0, 0}, audit.Failed},
		"release not measured":   {[]int{0, unmeasured, 0}, audit.Inconclusive},
		"this build unmeasured":  {[]int{unmeasured, 0, 0}, audit.Inconclusive},
		"second run unmeasured":  {[]int{180, 0, 170, unmeasured, 0}, audit.Inconclusive},
		"Kafka cannot be tested": {[]int{0, 0, unmeasured}, audit.Passed},
	} {
		left := c.repeated
		got := compare(own, others, func(b backend) systemRun {
			r := systemRun{System: b.title(), Verdict: audit.Passed, Summary: "<script>"}
			if left[0] != unmeasured {
				r.Measures = []audit.Measure{audit.RepeatedRecords.Of("shop", left[0])}
			}
			left = left[1:]
			return r
		})
		marked := strings.Contains(got.table(), "shop: repeated records (WORSE)")
		if got.Verdict != c.want || len(left) > 0 || marked != (c.want == audit.Failed) {
			t.Errorf("%s: %s with %d runs left\n%s", name, got.Verdict, len(left), got.table())
		}
		file := filepath.Join(t.TempDir(), "chaos.html")
		err := got.write(file)
		if html, _ := os.ReadFile(file); err != nil || !strings.Contains(string(html), "&lt;script&gt;") {
			t.Errorf("%s: %v\n%s", name, err, html)
		}
	}
}

func TestComparedSystemsGetTheSameFaultsAndSettings(t *testing.T) {
	own, others := comparedSystems("kafka-1.1.1," + os.Args[0])
	plans, _ := filepath.Glob("comparisons/*.yaml")
	for _, file := range plans {
		if j, err := own.readScenario(file, flagOverrides()); err != nil || j.skipped != nil {
			t.Errorf("%s does not run whole on every system: %v", file, err)
		}
	}
	if len(plans) == 0 || own.supports("cut") == nil {
		t.Error("there are no plans, or only barnabas would be partitioned")
	}
	j := mustLoad(t, "comparisons/pause.yaml")
	j.Config.Adopted = "0.10.2"
	for _, b := range others {
		o := (&cluster{t: t, backend: b}).options(j.Plan)
		if o.Struck || o.Ensemble != b.kafka || o.Properties["unclean.leader.election.enable"] != "true" || o.Properties["min.insync.replicas"] != "1" {
			t.Errorf("%s: %+v", b.title(), o)
		}
	}
}

func TestComparisonOpensWithNamesAndInconclusiveRuns(t *testing.T) {
	own, others := comparedSystems("0.5.0,kafka-1.1.1")
	got := compare(own, others, func(b backend) systemRun {
		if b.kafka {
			return systemRun{Verdict: audit.Inconclusive, Summary: "store could not be checked for losses.",
				reason: "set `reset`"}
		}
		return systemRun{System: b.title(), Verdict: audit.Passed,
			Measures: []audit.Measure{audit.LostRecords.Of("store", 0)}}
	})
	const want = "no check failed on barnabas; this build is not clearly worse than barnabas 0.5.0; " +
		"the run on Apache Kafka 1.1.1 was inconclusive, because store could not be checked for losses."
	if got.Summary != want || len(got.Reasons()) != 1 || !strings.Contains(got.table(), "barnabas 0.5.0") {
		t.Errorf("%s\n%s\n%s", got.Summary, got.Reasons(), got.table())
	}
}
