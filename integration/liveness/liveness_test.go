//go:build compat

package liveness

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

var (
	seeds    = flag.String("seeds", "1,2,3", "comma-separated seeds of the schedules")
	traceDir = flag.String("traces", "", "directory for traces and client logs; a run whose trace is already there is not repeated")
)

func TestMain(m *testing.M) {
	if d, ok := dialects[os.Getenv(standInEnv)]; ok {
		log.SetFlags(log.Lmicroseconds)
		if err := runStandIn(d, os.Args[1:]); err != nil {
			log.Fatal(err)
		}
		return
	}
	m.Run()
}

func TestLivenessMatchesKafka(t *testing.T) {
	dir, c := cmp.Or(*traceDir, testtool.Folder(t)), newComparison()
	for text := range strings.SplitSeq(*seeds, ",") {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("-seeds takes numbers separated by commas: %v", err)
		}
		traces := [2]*trace{kafka: traceOf(t, dir, "kafka", seed, startKafka), barnabas: traceOf(t, dir, "barnabas", seed, startBarnabas)}
		if traces[kafka] == nil || traces[barnabas] == nil {
			t.Errorf("seed %d did not complete on both systems", seed)
			continue
		}
		for _, violation := range c.add(traces) {
			t.Errorf("seed %d: %s", seed, violation)
		}
	}
	for _, violation := range c.checkTotals() {
		t.Error(violation)
	}
	fmt.Printf("\nSeeds %s, Kafka / barnabas:\n\n%v\n", *seeds, c)
}

// traceOf runs a schedule in a subtest, whose end stops all its processes. It returns nil if that fails.
func traceOf(t *testing.T, dir, system string, seed uint64, start func(*testing.T) *cluster) (result *trace) {
	name := fmt.Sprint(system, "-", seed)
	file := filepath.Join(dir, name, "trace.json")
	if data, err := os.ReadFile(file); err == nil {
		t.Logf("reusing %s", file)
		must(t, json.Unmarshal(data, &result))
		return result
	}
	t.Run(name, func(t *testing.T) {
		must(t, os.MkdirAll(filepath.Dir(file), 0o755))
		result = play(t, start(t), libraries(t), drawSchedule(seed), filepath.Dir(file))
		data, err := json.Marshal(result)
		must(t, err)
		must(t, os.WriteFile(file, data, 0o644))
	})
	return result
}
