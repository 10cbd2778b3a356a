package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestTheSameSeedDrawsTheSameFaults(t *testing.T) {
	names, err := choose("")
	if err != nil {
		t.Fatal(err)
	}
	draw := func(seed uint64, total time.Duration) []step {
		return randomPlan(rand.New(rand.NewPCG(seed, 0)), names, 3, total)
	}
	plan := draw(7, time.Hour)
	if !slices.Equal(plan, draw(7, time.Hour)) {
		t.Error("the same seed produced different plans")
	}
	if slices.Equal(plan, draw(8, time.Hour)) {
		t.Error("different seeds produced the same plan")
	}
	if short := draw(7, time.Minute); !slices.Equal(short, plan[:len(short)]) {
		t.Error("a shorter plan is not a prefix of the longer one")
	}
	byKind, leaders, sum := map[string]int{}, 0, time.Duration(0)
	for _, s := range plan {
		k := kinds[s.kind]
		if s.lasts < k.least || s.lasts > k.most || s.node < 0 || s.node > 3 {
			t.Errorf("%+v", s)
		}
		byKind[s.kind]++
		if s.node == leader {
			leaders++
		}
		sum += s.after + s.lasts
	}
	if len(byKind) != len(names) || leaders < len(plan)/3 || leaders > len(plan)*2/3 || sum > time.Hour || sum < 50*time.Minute {
		t.Errorf("%v, %d of %d at leaders, %v", byKind, leaders, len(plan), sum)
	}
}

func TestScenariosNameFaultsThatExist(t *testing.T) {
	for name, plan := range scenarios {
		for _, s := range plan() {
			if _, ok := kinds[s.kind]; !ok || s.lasts <= 0 {
				t.Errorf("%s: %+v", name, s)
			}
		}
	}
	if _, err := choose("kill,flood"); err == nil {
		t.Error("an unknown fault name was accepted")
	}
}

// The tests that scenarios name must exist, because `go test -run` passes if nothing matches.
func TestEveryScenarioIsImplemented(t *testing.T) {
	for i := 1; i <= 32; i++ {
		if name := fmt.Sprintf("S%02d", i); scenarios[name] == nil && scenarioTests[name] == nil {
			t.Errorf("%s has neither a plan nor a test", name)
		}
	}
	for _, path := range slices.Concat(slices.Collect(maps.Values(scenarioTests))...) {
		folder, test := filepath.Split(path)
		files, _ := filepath.Glob(filepath.Join(testtool.Root(t), folder, "*_test.go"))
		if !slices.ContainsFunc(files, func(file string) bool {
			text, _ := os.ReadFile(file)
			return strings.Contains(string(text), "func "+test+"(")
		}) {
			t.Errorf("there is no %s", path)
		}
	}
}
