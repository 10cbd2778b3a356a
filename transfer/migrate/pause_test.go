package migrate

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

// expectOnly checks which of the candidates a text contains.
func expectOnly(t *testing.T, text string, candidates []string, want ...string) {
	t.Helper()
	var found []string
	for _, candidate := range candidates {
		if strings.Contains(text, candidate) {
			found = append(found, candidate)
		}
	}
	if fmt.Sprint(found) != fmt.Sprint(want) {
		t.Errorf("found %q, want %q in:\n%s", found, want, text)
	}
}

func TestRefusedPauseNamesOnlyRemediesThatWork(t *testing.T) {
	const deletion, rate = "idle groups", "--rate"
	for _, c := range []struct {
		causes      pauseCauses
		cause, pass string
		remedies    []string
	}{
		{pauseCauses{znodes: 243_000}, "7.3 s for 243,000 znodes", "--max-pause 13s", []string{deletion}},
		{pauseCauses{znodes: 100, lastImport: 9 * time.Second}, "9.0 s for new records", "--max-pause 16s", []string{rate}},
		{pauseCauses{znodes: 100_000, lastImport: 5 * time.Second}, "3.0 s for 100,000 znodes", "--max-pause 14s", []string{deletion, rate}},
		{pauseCauses{replicas: 20_000}, "8.0 s for 20,000 replicas", "--max-pause 14s", nil},
	} {
		var findings Findings
		findings.blockLongPause(c.causes, DefaultMaxPause, invocation{File: "server.properties"})
		expectError(t, findings.Err(), c.cause)
		expectError(t, findings.Err(), c.pass)
		expectOnly(t, findings.String(), []string{deletion, rate}, c.remedies...)
	}
}

func TestCheckReportsTheZnodesShareOfThePause(t *testing.T) {
	const warning, table, script, unused, refusal = "warning: a switch pauses", "IDLE FOR", "--idle-groups AGE", "no longer need", "--max-pause 13s"
	for _, c := range []struct {
		parent string
		znodes int
		share  string
		want   []string
	}{
		{"/consumers/g", 1000, "0.0 s for 1,000 znodes", nil},
		{"/consumers/g", 40_000, "1.2 s for 40,000 znodes", []string{warning, table, script}},
		{"/hbase", 243_000, "7.3 s for 243,000 znodes", []string{warning, unused, refusal}},
	} {
		in := inspectionOf(kafkameta.Partition{})
		in.tree.Nodes = make(map[string]zkclient.Node, c.znodes)
		for i := range c.znodes {
			in.tree.Nodes[fmt.Sprint(c.parent, "/", i)] = zkclient.Node{}
		}
		var r CheckReport
		r.Pause = hostIn(t, prepared).newChecker().forecastPause(in, &r.Findings)
		expectMentions(t, &r, c.share)
		expectOnly(t, r.String(), []string{warning, table, script, unused, refusal}, c.want...)
		expectEqual(t, r.Blockers(), 0)
	}
}

func TestIdleGroupsAreSummedUpByAge(t *testing.T) {
	var groups []kafkameta.IdleGroup
	for i, hours := range []time.Duration{9000, 9000, 9000, 8760, 100, 0} {
		groups = append(groups, kafkameta.IdleGroup{Path: fmt.Sprint("/consumers/g", i), Znodes: 10, Idle: hours * time.Hour})
	}
	expectEqual(t, sumIdleGroups(groups), []IdleGroups{
		{Hours: 8760, Groups: 4, Znodes: 40, Examples: []string{"g0", "g1", "g2"}},
		{Hours: 24, Groups: 5, Znodes: 50, Examples: []string{"g4"}},
		{Hours: 0, Groups: 6, Znodes: 60, Examples: []string{"g5"}},
	})
}
