package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const asProgram = "CHAOS_AS_PROGRAM"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
		return
	}
	m.Run()
}

// startChaos runs the test binary as the chaos command in its own process group, as a shell would.
func startChaos(t *testing.T, args string, env ...string) *testtool.Process {
	cmd := exec.Command(os.Args[0], append([]string{"-report", filepath.Join(t.TempDir(), "chaos.html")}, strings.Fields(args)...)...)
	cmd.Env = append(append(os.Environ(), asProgram+"=1"), env...)
	platform.OwnGroup(cmd)
	return testtool.Start(t, "chaos", cmd)
}

func expectExit(t *testing.T, p *testtool.Process, code int, want string) {
	t.Helper()
	var exit *exec.ExitError
	if err := p.WaitFor(5 * harness.StartLimit); !errors.As(err, &exit) || exit.ExitCode() != code || !strings.Contains(p.Tail(60), want) {
		t.Errorf("it ended with %v, want %d and %q", err, code, want)
	}
}

func TestInvalidFlagsAreRejected(t *testing.T) {
	for args, want := range map[string]string{
		"-faults kill freeze":               `unexpected argument "freeze"`,
		"-scenario S09 -time 1h":            "leave out TIME",
		"-scenario S01,S13 -kafka":          "S13 is not supported",
		"-faults kill,kill,cut -kafka":      "cut is not supported",
		"-faults eio":                       "needs DISK=ext4",
		"-scenario real-disks":              "needs DISK=ext4",
		"-disk fat":                         "there is no file system",
		"-disk xfs -kafka":                  "leave out DISK or KAFKA",
		"-set flush.on.ack":                 "write key=value",
		"-set flush.on.akc=false":           "there is no broker setting",
		"-set flush.on.ack=maybe":           "flush.on.ack:",
		"-set log.dirs=data":                "cannot be set",
		"-faults kill-app":                  "needs APP",
		"-app true -input missing":          "no such file",
		"AGAINST=0.5":                       "choose from kafka-1.1.1, kafka-4.4, 0.1.0",
		"AGAINST=0.5.0 FAULTS=full":         "not supported with AGAINST",
		"ADOPTED=4.0":                       "not a Kafka release with ZooKeeper",
		"RESULTS=ls":                        "need APP or WAIT",
		"SHRINK=missing.yaml":               "SHRINK needs the file of a plan",
		"SHRINK=a.yaml APP=true":            "leave out SCENARIO, FAULTS, APP",
		"FAULTS=poison":                     "needs APP",
		"FAULTS=poison APP=true PRODUCES=t": "there is no consumer of the run's input",
		"-kafka=2":                          "choose from 1.1.1, 4.4",
	} {
		expectExit(t, startChaos(t, args), 2, want)
	}
}

func TestStatusLine(t *testing.T) {
	for want, named := range map[string][]int32{
		"nodes: 1 up, 2 Raft leader, 3 up":     {1, 2, 2},
		"nodes: 1 SILENT, 2 up, 3 Raft leader": {silent, 3, 3},
		"nodes: 1 SILENT, 2 up, 3 up":          {silent, 1, 1},
		"nodes: 1 SILENT, 2 SILENT, 3 up":      {silent, silent, 3},
	} {
		if got := statusLine(named); got != want {
			t.Errorf("%v: %s, want %s", named, got, want)
		}
	}
}

// Every format gives the losses and each other cause, however many violations precede them, and shows
// a program's output as text.
func TestFailureIsReported(t *testing.T) {
	kept := t.TempDir()
	c := &chaos{cluster: cluster{Cluster: &harness.Cluster{Dir: kept}}, results: t.TempDir()}
	c.prepareResults()
	record := check.NewRecord("producer", "t", 0, 7, nil, nil)
	c.history.add("ack", record)
	for range 1000 {
		c.history.add("violation", check.Fault{Rule: "mark fell"})
	}
	c.verdict.Faults = append(check.NoLoss([]check.Record{record}, nil), check.Fault{Rule: "a new rule"})
	c.t.Error("node 3 panicked: <script>\x1b[2J")
	c.t.Cleanup(func() { c.t.Log("the end of a log") })
	c.t.end()
	r := c.report()
	expectVerdict(t, r, audit.Failed, "C1", "C14", "C15", runCheck)
	expectVerdict(t, r, audit.NotRun, "C2")
	if !r.Checks[0].Findings[0].At.Equal(c.history.ackedAt[record.Place()]) || r.Checks[1].Count != 1000 {
		t.Error("the loss lacks the time of its acknowledgement, or violations were dropped")
	}
	if err := r.write(filepath.Join(c.results, "page.html")); err != nil {
		t.Fatal(err)
	}
	const loss = "barnabas lost 1 of 1 records"
	for file, wanted := range map[string][]string{
		"page.html":     {loss, "node 3 panicked", kept, "the end of a log"},
		"report.json":   {loss, `"failed": true`},
		"junit.xml":     {`failures="4"`, "t-0@7"},
		"history.jsonl": {`"offset":7`},
	} {
		data, err := os.ReadFile(filepath.Join(kept, "results", file))
		for _, want := range wanted {
			if text := string(data); !strings.Contains(text, want) || strings.Contains(text, "<script>") {
				t.Errorf("%s lacks %q, or has markup: %v", file, want, err)
			}
		}
	}
	if text := r.text("-"); !strings.HasPrefix(text, "\nFAILED: "+loss) || !strings.Contains(text, kept) || strings.Contains(text, "PASSED") || strings.Contains(text, "\x1b") {
		t.Error(text)
	}
}
