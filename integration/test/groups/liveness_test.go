//go:build compat

package groups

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

// The tests in liveness_*.go run the same seeded schedules of faults against barnabas and against Kafka 1.1.1
// with ZooKeeper, and compare what ZooKeeper-based consumers receive. The live comparison needs the
// compat build tag. docs/dev/LIVENESS.md has the method and the results.

var (
	seeds            = flag.String("seeds", "1,2,3", "comma-separated seeds of the schedules")
	firstApplication = flag.Uint64("applications", 1, "first of the consecutive seeds of the generated applications")
	applicationCount = flag.Uint64("application-count", 20, "number of generated applications, at most 26")
	traceDir         = flag.String("traces", "", "directory for traces and client logs; a run whose trace is already there is not repeated")
)

// standInMain runs the test binary as a stand-in consumer if the environment asks for one.
func standInMain() (ran bool) {
	d, ok := dialects[os.Getenv(standInEnv)]
	if !ok {
		return false
	}
	log.SetFlags(log.Lmicroseconds)
	if err := runStandIn(d, os.Args[1:]); err != nil {
		log.Fatal(err)
	}
	return true
}

func init() { otherMain = standInMain }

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

func TestOperationsMatchKafka(t *testing.T) {
	dir := cmp.Or(*traceDir, testtool.Folder(t))
	theirs, ours := operationTraces(t, dir, "kafka", startKafka), operationTraces(t, dir, "barnabas", startBarnabas)
	table := operationsHeader
	for _, op := range operations {
		if theirs[op] == nil || ours[op] == nil {
			t.Errorf("%s: it did not complete on both systems", op.name)
			continue
		}
		row, violations := op.compare([2]*trace{kafka: theirs[op], barnabas: ours[op]})
		table += row
		for _, violation := range violations {
			t.Error(violation)
		}
	}
	fmt.Printf("\nKafka / barnabas:\n\n%s\n", table)
}

func TestApplicationsMatchKafka(t *testing.T) {
	dir := cmp.Or(*traceDir, testtool.Folder(t))
	var apps []application
	for i := range *applicationCount {
		apps = append(apps, drawApplication(*firstApplication+i))
	}
	var theirs, ours map[uint64]*trace
	t.Run("kafka", func(t *testing.T) { theirs = deploy(t, filepath.Join(dir, "kafka-applications"), apps, startKafkaWith) })
	t.Run("barnabas", func(t *testing.T) {
		ours = deploy(t, filepath.Join(dir, "barnabas-applications"), apps, startBarnabasWith)
	})
	table := applicationsHeader
	var duplicates [2]int
	for _, a := range apps {
		if theirs[a.Seed] == nil || ours[a.Seed] == nil {
			t.Errorf("seed %d (%v) did not complete on both systems", a.Seed, a)
			continue
		}
		duplicates[kafka] += theirs[a.Seed].allDuplicates()
		duplicates[barnabas] += ours[a.Seed].allDuplicates()
		row, violations := a.compare([2]*trace{kafka: theirs[a.Seed], barnabas: ours[a.Seed]})
		table += row
		for _, violation := range violations {
			t.Errorf("seed %d (%v): %s", a.Seed, a, violation)
		}
	}
	if duplicates[barnabas] > duplicates[kafka] {
		t.Errorf("%d duplicates in all; on Kafka %d", duplicates[barnabas], duplicates[kafka])
	}
	fmt.Printf("\nKafka / barnabas:\n\n%s\n", table)
}

// operationTraces runs the operations on one cluster, in a subtest whose end stops all its processes.
func operationTraces(t *testing.T, dir, system string, start func(*testing.T) *cluster) map[operation]*trace {
	traces := map[operation]*trace{}
	t.Run(system, func(t *testing.T) {
		var c *cluster
		for _, op := range operations {
			traces[op] = recorded(t, filepath.Join(dir, system+"-"+op.topic), func(dir string) *trace {
				if c == nil {
					c = start(t)
				}
				return operate(t, c, op, dir)
			})
		}
	})
	return traces
}

// traceOf runs a schedule in a subtest, whose end stops all its processes. It returns nil if that fails.
func traceOf(t *testing.T, dir, system string, seed uint64, start func(*testing.T) *cluster) (result *trace) {
	name := fmt.Sprint(system, "-", seed)
	t.Run(name, func(t *testing.T) {
		result = recorded(t, filepath.Join(dir, name), func(dir string) *trace {
			return play(t, start(t), libraries(t), drawSchedule(seed), dir)
		})
	})
	return result
}

const traceFile = "trace.json"

// recorded returns the trace in a directory. If there is none, it stores the one that run produces.
func recorded(t *testing.T, dir string, run func(dir string) *trace) (result *trace) {
	file := filepath.Join(dir, traceFile)
	if data, err := os.ReadFile(file); err == nil {
		t.Logf("reusing %s", file)
		must(t, json.Unmarshal(data, &result))
		return result
	}
	must(t, os.MkdirAll(dir, 0o755))
	result = run(dir)
	data, err := json.Marshal(result)
	must(t, err)
	must(t, os.WriteFile(file, data, 0o644))
	return result
}
