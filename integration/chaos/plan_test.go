package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/plan"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestTheSameSeedDrawsTheSameFaults(t *testing.T) {
	names, err := choose("")
	if err != nil {
		t.Fatal(err)
	}
	draw := func(seed uint64, total time.Duration) []plan.Event {
		return randomEvents(rand.New(rand.NewPCG(seed, 0)), names, 3, total)
	}
	events := draw(7, time.Hour)
	if !reflect.DeepEqual(events, draw(7, time.Hour)) {
		t.Error("the same seed produced different plans")
	}
	if reflect.DeepEqual(events, draw(8, time.Hour)) {
		t.Error("different seeds produced the same plan")
	}
	if short := draw(7, time.Minute); !reflect.DeepEqual(short, events[:len(short)]) {
		t.Error("a shorter plan is not a prefix of the longer one")
	}
	byKind, leaders, sum := map[string]int{}, 0, time.Duration(0)
	for _, s := range events {
		k := kinds[s.Kind]
		if _, err := plan.New().Target(s); err != nil || time.Duration(s.Lasts) < k.least || time.Duration(s.Lasts) > k.most {
			t.Errorf("%+v", s)
		}
		byKind[s.Kind]++
		if s.Target == "controller" {
			leaders++
		}
		sum += time.Duration(*s.After + s.Lasts)
	}
	if len(byKind) != len(names) || leaders < len(events)/3 || leaders > len(events)*2/3 || sum > time.Hour || sum < 50*time.Minute {
		t.Errorf("%v, %d of %d at leaders, %v", byKind, leaders, len(events), sum)
	}
}

func TestApplicationIsKilledLastAndNoFaultRepeatsEarly(t *testing.T) {
	names := strings.Split(processDefaults, ",")
	for seed := range uint64(200) {
		for _, total := range []time.Duration{16 * time.Second, time.Minute, 10 * time.Minute} {
			var drawn []string
			counts := map[string]int{}
			for _, e := range randomEvents(rand.New(rand.NewPCG(seed, 0)), names, 3, total) {
				drawn = append(drawn, e.Kind)
				counts[e.Kind]++
			}
			order := regexp.MustCompile(`^((kill|restart|freeze),)*((restart-app|freeze-app),)*(kill-app,)+$`)
			if !order.MatchString(strings.Join(drawn, ",") + ",") {
				t.Fatalf("seed %d: %v", seed, drawn)
			}
			rounds := len(drawn) / len(names)
			for _, name := range names {
				if counts[name] < rounds || counts[name] > rounds+1 {
					t.Fatalf("seed %d: %v", seed, counts)
				}
			}
		}
	}
}

// The plan is that of release 0.11.0 for the same seed.
func TestSeedDrawsWhatItDrewBefore(t *testing.T) {
	events := randomEvents(rand.New(rand.NewPCG(7, 0)), strings.Split(processDefaults, ","), 3, 100*time.Second)
	var got string
	for _, e := range events {
		got += fmt.Sprint(e.After, " ", e.Kind, " ", e.Target, " ", e.Lasts, ";")
	}
	const want = "5.96s kill 3 3.205s;2.578s restart controller 4.095s;3.18s freeze controller 15.727s;7.414s restart 3 3.998s;" +
		"7.486s freeze-app  11.163s;7.21s restart-app  1.863s;4.869s freeze-app  3.895s;3.079s kill-app  2.173s;"
	if got != want {
		t.Errorf("got %s", got)
	}
}

func TestDefaultRunKeepsTheFaultsOfProcessesAndAddsNoInput(t *testing.T) {
	for _, list := range []string{consumerDefaults, producerDefaults} {
		names, err := choose(list)
		if err != nil {
			t.Fatal(err)
		}
		for seed := range uint64(100) {
			p := plan.New(randomEvents(rand.New(rand.NewPCG(seed, 0)), names, 3, 2*time.Minute)...)
			for name := range strings.SplitSeq(processDefaults, ",") {
				if p.Count(name) == 0 {
					t.Fatalf("seed %d lacks %s", seed, name)
				}
			}
			if needs(p, func(k kind) bool { return k.Input }) || p.Events[len(p.Events)-1].Kind != killApp {
				t.Fatalf("seed %d: %v", seed, p.Events)
			}
		}
	}
}

func TestMistakesInTheKeysOfRealApplications(t *testing.T) {
	for text, want := range map[string]string{
		"apps: [{command: x, listener: {protocol: TLS}}]":                           "choose from PLAINTEXT, SSL",
		"apps: [{command: x, listener: {protocol: SSL, user: ann}}]":                "need the protocol SASL_PLAINTEXT",
		"apps: [{command: x, listener: {protocol: PLAINTEXT, keystore: a}}]":        "keystore needs the protocol SSL",
		"apps: [{command: x, listener: {protocol: SSL, keystore: main.go}}]":        "in PEM format",
		"apps: [{external: true, listener: {protocol: SSL}}]":                       "cannot have a listener",
		"topics: [{name: t, encoding: hex}]":                                        "encoding needs an input file",
		"topics: [{name: t, input: none, encoding: hex}]":                           "encoding needs an input file",
		"topics: [{name: t, input: main.go, encoding: avro}]":                       "choose from base64, hex",
		"{apps: [{external: true}], events: [{kind: cut-app, lasts: 1s}]}":          "no application with a command",
		"{apps: [{command: x}], events: [{kind: rebalance, delay: 1s}]}":            "takes no delay",
		"{apps: [{external: true}], events: [{kind: poison}]}":                      "<nil>",
		"{apps: [{command: x}], events: [{kind: delay-app, lasts: 1s, delay: 1s}]}": "<nil>",
	} {
		_, err := backend{}.parse(text, ".", flagOverrides())
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestScenariosNameFaultsThatExist(t *testing.T) {
	histories, _ := filepath.Glob("../simulate/testdata/*.json")
	for _, name := range append(scenarioNames(), histories...) {
		switch filepath.Base(name) {
		case "real-disks", "timed-disks": // see TestFaultsOfRealDisks
		case "corrupt-follower-in-minimal-isr.json": // a run without its only fault would test nothing
			_, err := backend{}.readScenario(name, flagOverrides())
			if err == nil || !strings.Contains(err.Error(), "unreadable exists only in the simulator") {
				t.Errorf("%s: got %v, want a refusal that names the fault", name, err)
			}
		default:
			mustLoad(t, name)
		}
	}
	for name, k := range kinds {
		if k.What == "" {
			t.Errorf("plan.Faults lacks %s", name)
		}
	}
	if _, err := choose("kill,flood"); err == nil {
		t.Error("an unknown fault name was accepted")
	}
}

// The tests that scenarios name must exist, because `go test -run` passes if nothing matches.
func TestEveryScenarioIsImplemented(t *testing.T) {
	for i := 1; i <= 32; i++ {
		if name := fmt.Sprintf("S%02d", i); builtInPlan(name) == "" && scenarioTests[name] == nil {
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
