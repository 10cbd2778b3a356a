package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
)

// simulate runs the program, which is built without the race detector because that would make a
// history take minutes.
func simulate(t *testing.T, args ...string) (string, error) {
	if testing.Short() {
		t.Skip("it builds and runs whole clusters")
	}
	cmd := exec.Command(harness.Program(t, "./integration/simulate"), args...)
	cmd.Env = append(os.Environ(), "BARNABAS_LOGS="+t.TempDir())
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestHistories uses fixed seeds. `make simulate` tries new ones.
func TestHistories(t *testing.T) {
	t.Parallel()
	histories := "2"
	if os.Getenv("BARNABAS_LONG") != "" {
		histories = strconv.Itoa(fixedSeeds)
	}
	if out, err := simulate(t, "-seed", "1", "-histories", histories, "-whole"); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// Each file in testdata is a history that once broke a rule, or that breaks one with a planted fault.
func TestKeptHistories(t *testing.T) {
	t.Parallel()
	files, _ := filepath.Glob("testdata/*.json")
	if len(files) == 0 {
		t.Fatal("there are no histories in testdata")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			out, err := simulate(t, "-replay", file)
			missesCache := strings.Contains(file, "write-cache") && !strings.Contains(out, cacheReached)
			if err != nil || strings.Contains(out, notTriggered) || missesCache {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

func TestUnsyncedAcksAreFoundLost(t *testing.T) {
	t.Parallel()
	h := history{Seed: 1, Config: config{Nodes: 3, Voters: 3, Dirs: 1, Shapes: []shape{shapeOf(3, 2)}},
		Events: []event{{Kind: "power", All: true, Node: 1, Lasts: 1e9}, {Number: 1, Kind: "power", All: true, Node: 1, At: 15e9, Lasts: 1e9}}}
	file := filepath.Join(t.TempDir(), "history.json")
	if err := os.WriteFile(file, []byte(h.encode()), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := simulate(t, "-replay", file, "-set", "flush.on.ack=false"); err == nil || !strings.Contains(out, "BROKEN: ") {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestSeedsDrawEveryKindAndSurviveEncoding(t *testing.T) {
	drawn := map[string]bool{}
	for seed := range uint64(200) {
		h := draw(seed)
		if again, err := decode(h.encode()); err != nil || !reflect.DeepEqual(again, draw(seed)) {
			t.Fatalf("seed %d: %v\n%v\n%v", seed, err, h, again)
		}
		for _, e := range slices.Concat(h.Events, drawDense(seed).Events) {
			drawn[e.Kind] = true
		}
	}
	for name := range kinds {
		if !drawn[name] || kinds[name].What == "" {
			t.Errorf("no seed draws %s, or plan.Faults lacks it", name)
		}
	}
}

// CI has seen the fixed seeds pass many times, so a new kind of history must not change them.
func TestFixedSeedsDrawNoNewKinds(t *testing.T) {
	for seed := range uint64(fixedSeeds + 1) {
		h := drawAny(seed)
		if h.Config.Dense || h.Config.isMigrated() || h.has("unreadable") {
			t.Errorf("seed %d: %v", seed, h)
		}
	}
}

func TestDenseHistoriesSurviveEncoding(t *testing.T) {
	for seed := range uint64(100) {
		h := drawDense(seed)
		again, err := decode(h.encode())
		if err != nil || !reflect.DeepEqual(again, h) {
			t.Fatalf("seed %d: %v\n%v\n%v", seed, err, h, again)
		}
	}
}

func TestHalfOfTheNewSeedsAreMigratedClusters(t *testing.T) {
	const seeds = 400
	count := map[string]int{}
	for seed := uint64(fixedSeeds + 1); seed <= fixedSeeds+seeds; seed++ {
		h := drawAny(seed)
		c := h.Config
		for name, has := range map[string]bool{
			"migrated": c.isMigrated(), "from " + c.Adopted: true, "imported": c.Imported, "long and migrated": !c.Dense && c.isMigrated(),
			"mixed groups": c.isMigrated() && !c.OnlyProbes, "dense with TLS": c.Dense && !c.Plaintext, "unreadable": h.has("unreadable"),
		} {
			if has {
				count[name]++
			}
		}
	}
	if n := count["migrated"]; n < seeds*4/10 || n > seeds*6/10 {
		t.Errorf("%d of %d are migrated", n, seeds)
	}
	for _, name := range []string{"from 0.8.2.2", "from 1.1.1", "from 3.9.1", "imported", "long and migrated", "mixed groups", "dense with TLS", "unreadable"} {
		if count[name] == 0 {
			t.Errorf("no seed is %s", name)
		}
	}
}

func TestSeedsDrawEveryTriggerAndDevice(t *testing.T) {
	drawn := map[string]bool{}
	for seed := range uint64(200) {
		h := drawProtocol(seed)
		if again, err := decode(h.encode()); err != nil || !reflect.DeepEqual(again, drawProtocol(seed)) {
			t.Fatalf("seed %d: %v\n%v\n%v", seed, err, h, again)
		}
		for _, e := range h.Events {
			drawn[e.When] = true
		}
		drawn[draw(seed).Config.Device] = true
	}
	for _, name := range slices.Concat(triggerNames, deviceNames) {
		if !drawn[name] {
			t.Errorf("no seed draws %s", name)
		}
	}
}

// Ignoring a mistake would make a replay pass misleadingly.
func TestUnknownEventsAreRefused(t *testing.T) {
	if h, err := draw(1).chosen("0,2"); err != nil || len(h.Events) != 2 {
		t.Errorf("%v, %v", h.Events, err)
	}
	for _, list := range []string{"999", "0,-1", "kill", "0,"} {
		if _, err := draw(1).chosen(list); err == nil {
			t.Errorf("%s was accepted", list)
		}
	}
	for _, edit := range [][2]string{{`"kind":"`, `"kind":"no-`}, {`"lasts"`, `"last"`}, {`"node":`, `"node":9`}, {`"dirs":`, `"dirs":-`},
		{`"dirs":`, `"adopted":"4.0","dirs":`},
		{`"dirs":`, `"device":"tape","dirs":`}, {`"lasts"`, `"when":"never","lasts"`}, {`"node":1`, `"node":-1`}} {
		if _, err := decode(strings.Replace(draw(1).encode(), edit[0], edit[1], 1)); err == nil {
			t.Errorf("%s was accepted", edit[1])
		}
	}
}

func TestPlaintextNeedsAStaticQuorum(t *testing.T) {
	for name, c := range map[string]struct {
		nodes    int
		kind     string
		accepted bool
	}{"three nodes": {3, "kill", true}, "four nodes": {4, "kill", false}, "a node that must rejoin": {3, "wipe", false}} {
		h := history{Config: config{Nodes: c.nodes, Voters: 3, Dirs: 1, Plaintext: true}, Events: []event{{Kind: c.kind, Node: 1, Lasts: 1e9}}}
		_, err := decode(h.encode())
		if (err == nil) != c.accepted {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestShrinkKeepsOnlyWhatMatters(t *testing.T) {
	h := draw(3)
	last := len(h.Events) - 1
	for _, needed := range [][]int{{last}, {last - 1, last}, {0, last}} {
		numbers := func(h history) (all []int) {
			for _, e := range h.Events {
				all = append(all, e.Number)
			}
			return all
		}
		shrunk := shrink(h, func(h history) bool {
			return !slices.ContainsFunc(needed, func(n int) bool { return !slices.Contains(numbers(h), n) })
		})
		if !slices.Equal(numbers(shrunk), needed) {
			t.Errorf("%v remain, want %v", numbers(shrunk), needed)
		}
	}
}
