package main

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestEveryExemptionHasAReason(t *testing.T) {
	for e := none + 1; e < numExemptions; e++ {
		if row := exemptions[e]; row.excuses == "" || row.name == "" || row.reason == "" {
			t.Errorf("exemption %d: %+v", e, row)
		}
	}
}

func TestShareCountsOnlyPartitionSeconds(t *testing.T) {
	text := tally{none: 30, noQuorum: 10, leaderFailed: 5}.String()
	for _, want := range []string{"75% of 40", "25.0%: no certain quorum", "5 lost records"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing from:\n%s", want, text)
		}
	}
}

// writing returns an oracle with the voters 3 to 5, in which p has just accepted a write. It has replicas in the
// given log directory of nodes 1 and 2.
func writing(p *partition, dir int) (o *oracle, now time.Time) {
	p.replicas = []*replica{{node: 1, dir: dir}, {node: 2, dir: dir}}
	o = &oracle{nodes: []int{1, 2, 3, 4, 5, 6}, voters: []int{3, 4, 5}, partitions: map[partitionID]*partition{{}: p}, everImpaired: map[int]bool{}}
	o.update(time.Unix(1, 0), down(""), 2)
	p.wrote(1, time.Unix(2, 0))
	return o, time.Unix(3, 0)
}

// down stops the nodes whose digits it is given.
func down(nodes string) conditions {
	return func(node, _ int) condition {
		if strings.ContainsRune(nodes, rune('0'+node)) {
			return stopped
		}
		return working
	}
}

func TestGraceGoesOnlyToAffectedPartitions(t *testing.T) {
	for name, c := range map[string]struct {
		replicaDir, node, dir int
		stopped               string
		want                  exemption
	}{
		"its node":                          {1, 1, 0, "", adapting},
		"its directory":                     {2, 1, 2, "", adapting},
		"the directory of the metadata log": {2, 1, 1, "", adapting},
		"another directory":                 {1, 1, 2, "", none},
		"a voter":                           {1, 3, 0, "", none},
		"a voter, with a replica down":      {1, 3, 0, "2", adapting},
		"a non-voter, with a replica down":  {1, 6, 0, "2", none},
	} {
		p := &partition{minISR: 1}
		o, now := writing(p, c.replicaDir)
		o.update(now, down(c.stopped), 2)
		o.disturb(now, disturbance{reaches: (&fault{Dir: c.dir, node: c.node}).reaches, bound: partialBound})
		if got := p.exemption(now); got != c.want || p.exemption(now.Add(partialBound)) != none {
			t.Errorf("a fault of %s: %q", name, exemptions[got].name)
		}
	}
}

func TestGraceEndsWithTheFirstWriteAfterTheEvent(t *testing.T) {
	for latent, want := range map[bool]exemption{false: none, true: latentFault} {
		p := &partition{minISR: 1}
		o, now := writing(p, 1)
		o.disturb(now, disturbance{reaches: (&fault{node: 2}).reaches, bound: partialBound, latent: latent})
		if p.wrote(1, now.Add(-time.Millisecond)); p.exemption(now) != adapting {
			t.Error("an earlier write ended the grace")
		}
		if p.wrote(1, now.Add(time.Millisecond)); p.exemption(now.Add(time.Second)) != want {
			t.Errorf("latent %v: %+v", latent, p.grace)
		}
	}
}

func TestSettingsDecideWhoMustLead(t *testing.T) {
	for name, c := range map[string]struct {
		noEligible, unclean bool
		steps               []string // the nodes that are down, for a minute each
		want                exemption
		mayLose             bool
	}{
		"either of two that failed together":     {false, false, []string{"12", "2"}, none, false},
		"but not without eligible replicas":      {true, false, []string{"12", "2"}, noEligibleReplicas, false},
		"the last ISR member":                    {true, false, []string{"2", "12", "2"}, none, false},
		"no stale replica":                       {true, false, []string{"1", "12", "2"}, staleReplicas, false},
		"a stale replica in an unclean election": {true, true, []string{"1", "12", "2"}, none, true},
		"one failure needs no unclean election":  {true, true, []string{"1"}, none, false},
	} {
		p := &partition{minISR: 1, unclean: c.unclean}
		o, now := writing(p, 1)
		o.noEligible = c.noEligible
		for i, step := range c.steps {
			o.update(now.Add(time.Duration(i)*time.Minute), down(step), 1)
		}
		if p.unavailable != c.want || p.mayHaveLost != c.mayLose {
			t.Errorf("%s: %q, may lose records: %v", name, exemptions[p.unavailable].name, p.mayHaveLost)
		}
	}
}

// Node 1 rejects a write at second 100, and the session timeout is 9 s.
func TestWhenALeaderMustHoldAWrite(t *testing.T) {
	for name, c := range map[string]struct {
		faults []*fault
		holds  bool
	}{
		"no fault":                {nil, false},
		"another node pauses":     {[]*fault{ongoingFault("freeze", 2, 95)}, true},
		"for longer than allowed": {[]*fault{ongoingFault("freeze", 2, 90)}, false},
		"the leader is isolated":  {[]*fault{ongoingFault("cut", 1, 95)}, false},
		"the leader fails later":  {[]*fault{ongoingFault("cut", 2, 95), ongoingFault("kill", 1, 101)}, true},
		"beside a planned stop":   {[]*fault{ongoingFault("freeze", 2, 95), ongoingFault("restart", 3, 96)}, false},
	} {
		if got := mustHold(1, time.Unix(100, 0), 9*time.Second, c.faults); got != c.holds {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestSeedsDrawSettingsAndPlacements(t *testing.T) {
	var unclean, adopted, raised bool
	for seed := range uint64(50) {
		c := draw(seed).Config
		unclean, adopted, raised = unclean || c.Unclean, adopted || !c.keepsEligibleReplicas(), raised || c.Settings[sessionTimeoutKey] != ""
		place := func(seed uint64) [][]replica {
			return drawPlacement(rand.New(rand.NewPCG(seed, 0)), c, topic{shape: shapeOf(3, 2), partitions: 30})
		}
		if first := place(seed); !reflect.DeepEqual(first, place(seed)) || reflect.DeepEqual(first, place(seed+1)) {
			t.Errorf("seed %d does not determine the placement", seed)
		}
	}
	if !unclean || !adopted || !raised {
		t.Errorf("unclean elections: %v, adopted settings: %v, raised timeouts: %v", unclean, adopted, raised)
	}
}

func TestAnOperationExcusesAnEarlyRejection(t *testing.T) {
	for name, c := range map[string]struct {
		kind              string
		operated, excused bool
	}{"a pause": {"freeze", false, false}, "beside an operation": {"freeze", true, true}, "a kill": {"kill", false, true}} {
		r := checkedRun(t, ongoingFault(c.kind, 2, 99))
		r.operated = c.operated
		r.checkRejection(&probe{}, 1, rejection{at: time.Unix(100, 0)})
		if hasPassed(r) != c.excused {
			t.Errorf("%s: excused %v", name, hasPassed(r))
		}
	}
}
