package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/gates"
)

var (
	// -count=1: Go's test cache does not see changes to a broker that runs as a process.
	goTest = []string{"go", "run", "./tools/gotest", "-count=1", "-vet=off"}
	// The race detector needs cgo. The programs that tests build do not, and so share the build cache
	// of `make build`.
	withRace = []string{"go", "run", "-exec=env CGO_ENABLED=1", "./tools/gotest", "-count=1", "-vet=off", "-race", "-exec=env CGO_ENABLED=0"}
	// slowest starts first, so that no package runs alone at the end.
	slowest = []string{"broker", "zkcompat", "cli", "raftmeta", "partition", "partition/log", "integration/simulate", "integration/groups"}
	// concurrent matches the packages whose unit tests run with the race detector. The others are pure or
	// mostly sequential, and take several times as long with it.
	concurrent = regexp.MustCompile(`^(broker|cluster|groupcoord|partition|sharepartition|zkcompat)(/internal/.*)?$` +
		`|^raftmeta(/internal/transport)?$|^node/(control|internal/diskguard)$`)
	// repetitive matches their tests that repeat one workload many times, or idle for virtual hours. Only
	// the release check runs these with the race detector.
	repetitive = regexp.MustCompile(exactly([]string{
		"TestBackupFromBeforeAMove", "TestOldBackupLosesNoRecords", "TestOneDiskFaultLosesNoRecords", "TestOperatorAcceptsLostDisk",
		"TestRetentionAfterAClockThatWasBehind", "TestRetentionByTime", "TestRetentionOfOddTimestamps",
	}))
	// explorers start other programs, so the race detector would see nothing.
	explorers = []string{"integration/simulate", "integration/plants"}
	// onProcesses matches the tests of CI that start broker processes. They run in real time, so they
	// must not compete with clusters in virtual time, and the race detector would see only their clients.
	onProcesses = regexp.MustCompile(exactly([]string{
		"TestRealClients", "TestOldGroup", "TestMembersOfAllKinds", "TestShortChaos",
		"TestUpgradeFromReleaseAndRollback", `TestReleased\w+`, "TestUncheckedProgramGetsNoFaultsAndItsOwnExitStatus",
		"TestStrayReplicasAndExitsAreDetected", "TestTooFewFilesForActivePartitionsAreReported",
	}))
	// onManyProcesses is like onProcesses, but each starts so many clients that it runs alone.
	onManyProcesses = regexp.MustCompile(exactly([]string{
		"TestKafka111", "TestMemberViews", "TestRollingMoveThereAndBack", "TestUpgradeWithEveryClient",
		"TestVerdictsOfCorrectAndFaultyPrograms", "TestAbortSwitchAndRollback",
	}))
)

// batch is a set of packages that one go test command can run. Its -skip applies to all of them, so
// no name may be both run and skipped.
type batch struct {
	packages, run, skip []string
}

func (b batch) conflictsWith(other batch) bool {
	overlap := func(a, b []string) bool {
		return slices.ContainsFunc(a, func(name string) bool { return slices.Contains(b, name) })
	}
	return overlap(b.run, other.skip) || overlap(b.skip, other.run)
}

func (b batch) arguments() []string {
	if len(b.skip) == 0 {
		return b.packages
	}
	return append([]string{"-skip=" + exactly(b.skip)}, b.packages...)
}

func exactly(names []string) string { return "^(" + strings.Join(names, "|") + ")$" }

// ciBatches returns the tests that CI runs in the packages, among those that are selected.
func ciBatches(g *gates.Gates, packages []string, selected func(name string) bool) (batches []batch) {
	for _, pkg := range packages {
		p := batch{packages: []string{"./" + pkg}}
		for _, t := range g.Tests {
			if t.Package != pkg {
				continue
			}
			if g.Of(t) == gates.CI && selected(t.Name) {
				p.run = append(p.run, t.Name)
			} else if e, _ := g.EntryOf(t); e.Tag == "" {
				p.skip = append(p.skip, t.Name)
			}
		}
		if len(p.run) == 0 {
			continue
		}
		i := slices.IndexFunc(batches, func(b batch) bool { return !b.conflictsWith(p) })
		if i < 0 {
			i, batches = len(batches), append(batches, batch{})
		}
		b := &batches[i]
		b.packages, b.run, b.skip = append(b.packages, p.packages...), append(b.run, p.run...), append(b.skip, p.skip...)
	}
	return batches
}

// ciCommands returns the commands that run CI's tests in the chosen packages, or in all.
func ciCommands(g *gates.Gates, chosen []string) (commands [][]string, err error) {
	var all []string
	for _, t := range g.Tests {
		if !t.Separate() && g.Of(t) == gates.CI && !slices.Contains(all, t.Package) {
			all = append(all, t.Package)
		}
	}
	if len(chosen) == 0 {
		chosen = slices.DeleteFunc(slices.Clone(slowest), func(pkg string) bool { return !slices.Contains(all, pkg) })
		chosen = append(chosen, slices.DeleteFunc(slices.Clone(all), func(pkg string) bool { return slices.Contains(slowest, pkg) })...)
	}
	var unit, racing, exploring, integration []string
	for _, pkg := range chosen {
		switch pkg = path.Clean(pkg); {
		case !slices.Contains(all, pkg):
			return nil, fmt.Errorf("CI runs no test in %s: see %s", pkg, gates.ListFile)
		case slices.Contains(explorers, pkg):
			exploring = append(exploring, pkg)
		case strings.HasPrefix(pkg+"/", "integration/"):
			integration = append(integration, pkg)
		case concurrent.MatchString(pkg):
			racing = append(racing, pkg)
		default:
			unit = append(unit, pkg)
		}
	}
	add := func(command, flags []string, packages []string, selected func(string) bool) {
		for _, b := range ciBatches(g, packages, selected) {
			commands = append(commands, slices.Concat(command, flags, b.arguments()))
		}
	}
	// Most unit tests and processes wait, so more of them run at once than a small machine has cores.
	add(goTest, []string{"-timeout=30m", "-p=4"}, unit, func(string) bool { return true })
	add(withRace, []string{"-timeout=30m", "-p=3"}, racing, func(name string) bool { return !repetitive.MatchString(name) })
	add(goTest, []string{"-timeout=30m", "-p=2"}, racing, repetitive.MatchString)
	add(goTest, []string{"-timeout=30m", "-p=1", "-parallel=1"}, integration, onManyProcesses.MatchString)
	add(goTest, []string{"-timeout=30m", "-p=3", "-parallel=1"}, integration, onProcesses.MatchString)
	add(goTest, []string{"-timeout=45m", "-p=2", "-parallel=1"}, exploring, func(string) bool { return true })
	// Clusters in virtual time run inside the test, where the race detector sees them. Each keeps a
	// core busy, so only two tests run at once.
	add(withRace, []string{"-timeout=45m", "-p=2", "-parallel=1"}, integration, func(name string) bool {
		return !onProcesses.MatchString(name) && !onManyProcesses.MatchString(name)
	})
	return commands, nil
}

// listedCommand returns the command that runs a package's listed tests, except for those that a make
// target runs.
func listedCommand(g *gates.Gates, pkg string) ([]string, error) {
	var names []string
	for _, t := range g.Tests {
		if e, listed := g.EntryOf(t); listed && e.Target == "" && t.Package == path.Clean(pkg) {
			names = append(names, t.Name)
		}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("%s lists no test of %s", gates.ListFile, pkg)
	}
	return slices.Concat(goTest, []string{"-timeout=2h", "-parallel=3", "-run=" + exactly(names), "./" + path.Clean(pkg)}), nil
}

// runAll continues after a failure, so that one run reports every failed test.
func runAll(ctx context.Context, commands [][]string) error {
	failed := false
	for _, command := range commands {
		cmd := exec.CommandContext(ctx, command[0], command[1:]...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		err := cmd.Run()
		if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
			return err
		}
		failed = failed || err != nil
	}
	if failed {
		return errors.New("tests failed: see the lines above that begin with \"failed:\" or \"FAIL\"")
	}
	return nil
}
