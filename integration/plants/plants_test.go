package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// plants are faults of the kinds that reports about such systems tell of. Each is one place in the code under test, or in what stands here for the
// code around it. One binary has them all, and PLANT says which one strikes.
var plants = []plant{
	{"a fetch counts from its receipt", "integration/simulate/replica.go", "l.right.Fetched(from, a.stamp", "if PLANTED { a.stamp, a.stamped = now, true }; l.right.Fetched(from, a.stamp"},
	{"a silent broker is fenced before its lease has ended", "internal/lease/lease.go", "return max(heard+FenceAfter,", "if PLANTED { return heard + FenceAfter/4 }; return max(heard+FenceAfter,"},
	{"a new partition leader does not wait for the last", "internal/lease/leading.go", "if !from.Grace {", "if !from.Grace || PLANTED {"},
	{"a vote is forgotten", "integration/simulate/raft.go", "n.disk.voted = candidate", "if !PLANTED { n.disk.voted = candidate }"},
	{"a candidate with an older log gets votes", "integration/simulate/raft.go", "case lastTerm <", "case !PLANTED && lastTerm <"},
	{"a log is cut at the high watermark", "integration/simulate/replica.go", "r.fetch(r.role)\n\t\t}", "if PLANTED { _, _ = r.log.TruncateTo(r.hw) }; r.fetch(r.role)\n\t\t}"},
	{"a replica that was asked to join does not count", "partition/replication/leader.go", "|| slices.Contains(l.Asked, b)", "|| !PLANTED && slices.Contains(l.Asked, b)"},
	{"a leader does not count who may lead beside the ISR", "partition/replication/leader.go", "|| slices.Contains(l.Eligible, b)", "|| !PLANTED && slices.Contains(l.Eligible, b)"},
	{"a follower acknowledges what is not on disk", "integration/simulate/replica.go", "offset, err := r.log.Sync()", "offset, err := r.log.LogEnd(), error(nil); if !PLANTED { offset, err = r.log.Sync() }"},
	{"one that is not in sync is elected", "raftmeta/state/apply_topics.go", "if slices.Contains(p.ISR, b) && may(b)", "if (PLANTED || slices.Contains(p.ISR, b)) && may(b)"},
	{"a directory is not synced when a segment is made", "partition/log/segment.go", "if err := fsys.SyncDir(dir); err != nil {", "if PLANTED {} else if err := fsys.SyncDir(dir); err != nil {"},
	{"a repeated batch is written twice", "partition/log/append.go", "if b.ProducerID() >= 0 {", "if b.ProducerID() >= 0 && !PLANTED {"},
	{"a leader that was replaced judges producers", "integration/simulate/replica.go", "if err != nil { // a verdict", "if err != nil && PLANTED { answer(err); return }; if err != nil { // a verdict"},
	{"pings are answered that the Raft leader does not hear of", "integration/simulate/sessions.go", "return n.clock()-max(n.answered", "return PLANTED || n.clock()-max(n.answered"},
	{"a new Raft leader counts the silence before its term", "raftmeta/controller/sessions.go", "r.touched, r.timeout, r.attach = ", "if PLANTED && r.timeout == 0 { now -= time.Duration(row.TimeoutMs) * time.Millisecond * 4 / 5 }; r.touched, r.timeout, r.attach = "},
	{"an ephemeral node outlives its session", "raftmeta/state/apply_znodes.go", "s.removeNode(k[len(prefix):], zx)", "if !PLANTED { s.removeNode(k[len(prefix):], zx) }"},
	{"a fenced producer's EndTxn is taken", "raftmeta/state/apply_transactions.go", "if refused != nil {\n\t\treturn refused\n\t}\n\tif c.Began != 0", "if refused != nil && !(PLANTED && old != nil) {\n\t\treturn refused\n\t}\n\tif c.Began != 0"},
	{"the marker of one partition is forgotten", "raftmeta/state/apply_transactions.go", "due.Add(p.Topic, p.Partition)\n\t\ts.markers.put", "if PLANTED && p.Partition == 1 { return }; due.Add(p.Topic, p.Partition)\n\t\ts.markers.put"},
	{"a transaction does not wait for the markers of the last", "raftmeta/state/apply_transactions.go", "if old.MarkersMissing() {", "if old.MarkersMissing() && !PLANTED {"},
}

type plant struct{ name, file, old, new string }

// always are looked for in every run of the tests, the others with BARNABAS_LONG=1.
var always = []string{"a leader that was replaced judges producers", "a log is cut at the high watermark"}

// A rule that never breaks proves nothing.
func TestFindsPlantedFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds another binary, and plays many histories")
	}
	some := plants
	if os.Getenv("BARNABAS_LONG") == "" {
		some = slices.DeleteFunc(slices.Clone(plants), func(p plant) bool { return !slices.Contains(always, p.name) })
	}
	bin := planted(t, some)
	found := regexp.MustCompile(`seed (\d+) breaks a rule`)
	for _, p := range some {
		t.Run(p.name, func(t *testing.T) {
			cmd := exec.Command(bin, "-seed", "1", "-histories", "1000", "-whole")
			cmd.Env = append(os.Environ(), "PLANT="+p.name)
			begun := time.Now()
			out, _ := cmd.CombinedOutput()
			m := found.FindSubmatch(out)
			if m == nil {
				t.Fatalf("not found:\n%s", out[max(0, len(out)-1000):])
			}
			_, why, _ := strings.Cut(string(out), "BROKEN: ")
			why, _, _ = strings.Cut(why, "\n")
			t.Logf("in history %s, after %v: %s", m[1], time.Since(begun).Round(time.Millisecond), why)
		})
	}
}

var clause = regexp.MustCompile(`(?m)^package \w+$`)

// planted builds the simulator with some of the faults. Each package that has one gets a function that says which strikes.
func planted(t *testing.T, some []plant) string {
	root, dir := testtool.Root(t), t.TempDir()
	sources := map[string]string{}
	for _, p := range some {
		source, ok := sources[p.file]
		if !ok {
			b, err := os.ReadFile(filepath.Join(root, p.file))
			if err != nil {
				t.Fatal(err)
			}
			source = string(b)
			sources[filepath.Dir(p.file)+"/planted.go"] = clause.FindString(source) + "\n\nimport \"os\"\n\nfunc planted(name string) bool { return name == plant }\n\nvar plant = os.Getenv(\"PLANT\")\n"
		}
		if n := strings.Count(source, p.old); n != 1 {
			t.Fatalf("%q is %d times in %s: say in plants where the fault is to be now", p.old, n, p.file)
		}
		sources[p.file] = strings.Replace(source, p.old, strings.ReplaceAll(p.new, "PLANTED", `planted("`+p.name+`")`), 1)
	}
	overlay := struct{ Replace map[string]string }{map[string]string{}}
	for file, source := range sources {
		to := filepath.Join(dir, strings.ReplaceAll(file, "/", "_"))
		if err := os.WriteFile(to, []byte(source), 0o644); err != nil {
			t.Fatal(err)
		}
		overlay.Replace[filepath.Join(root, file)] = to
	}
	b, err := json.Marshal(overlay)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "overlay.json"), b, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	bin := filepath.Join(dir, "simulate")
	cmd := exec.Command("go", "build", "-overlay", filepath.Join(dir, "overlay.json"), "-o", bin, "./integration/simulate")
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return bin
}
