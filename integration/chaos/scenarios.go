package main

import (
	"embed"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// builtIn holds the scenarios that docs/reference/chaos.md names.
//
//go:embed scenarios/*.yaml
var builtIn embed.FS

// builtInPlan returns the file of a scenario, or "" if it has none.
func builtInPlan(name string) string {
	text, _ := builtIn.ReadFile("scenarios/" + name + ".yaml")
	return string(text)
}

// scenarioTests lists the Go tests that implement all or part of a scenario. These cases need a
// misbehaving client or a precisely timed fault.
var scenarioTests = map[string][]string{
	"S07": {"partition/TestRestartedFollowerKeepsWhatWasAcked"},
	"S08": {"partition/replication/TestCut"},
	"S11": {"integration/test/failover/TestEmptiedVoter"},
	"S12": {"integration/test/failover/TestEligibleReplicaLeads"},
	"S15": {"integration/test/failover/TestLostProduceResponses"},
	"S16": {"integration/test/failover/TestLostProduceResponses"},
	"S17": {"partition/log/TestUnknownProducerBeginsAnywhere"},
	"S18": {"integration/test/failover/TestCopiersUnderFaults", "integration/test/failover/TestJavaCopierUnderFaults"},
	"S19": {"integration/test/failover/TestZombieCopier"},
	"S20": {"integration/test/failover/TestLateProduce", "integration/test/failover/TestLateEndAtAThawedCoordinator"},
	"S21": {"integration/test/failover/TestOutcomesOverKilledLeaders"},
	"S22": {"integration/test/groups/TestCoordinatorLost", "integration/test/groups/TestClassicGroupLosesItsCoordinator"},
	"S23": {"integration/test/groups/TestZombieCommit"},
	"S24": {"integration/test/groups/TestCommitsOverLostReplies"},
	"S25": {"integration/test/groups/TestOldMemberKilledAndBack"},
	"S26": {"integration/test/groups/TestOldMembersCutOff"},
	"S27": {"integration/test/zookeeper/TestSessionsOverFailOvers"},
	"S28": {"zkcompat/TestPromisesWithUnknownOutcomes"},
	"S29": {"integration/test/zookeeper/TestSessionsSurviveInterruptedSnapshotInstall", "raftmeta/internal/storage/TestKillAtEveryStepOfInstall"},
	"S32": {"internal/base/clock/date/TestJumpsOfTheClock"},

	"backup": {"integration/test/backup/TestAllDisksLost", "integration/test/backup/TestPointsAreConsistentUnderKills"},
	"mirror": {"integration/test/mirroring/TestDisasterRecovery"},

	"cutover": {"integration/test/mirroring/TestCutoverUnderFaults"},
}

func scenarioNames() []string {
	names := slices.Collect(maps.Keys(scenarioTests))
	files, _ := builtIn.ReadDir("scenarios") // it is embedded
	for _, file := range files {
		names = append(names, strings.TrimSuffix(file.Name(), ".yaml"))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// readScenario reads a built-in scenario or a file. It returns nil for a scenario that consists of tests.
func (b backend) readScenario(name string, o overrides) (*job, error) {
	text, dir := builtInPlan(name), "."
	isBuiltIn := text != ""
	switch {
	case isBuiltIn:
	case scenarioTests[name] == nil:
		var err error
		if text, err = textfile.Read(name); err != nil {
			return nil, fmt.Errorf("there is no scenario %q (%w); choose a file, all, %s", name, err, strings.Join(scenarioNames(), ", "))
		}
		dir = filepath.Dir(name)
	case testtool.Download() != "":
		return nil, fmt.Errorf("%s %w without a clone of the repository: it consists of Go tests", name, errUnsupported)
	case b != backend{} || len(o.settings) > 0 || o.app != nil:
		return nil, fmt.Errorf("%s %w with KAFKA, AGAINST, DISK, SET, APP or WAIT: it consists of tests with their own clusters", name, errUnsupported)
	default:
		return nil, nil
	}
	p, err := b.parse(text, dir, o)
	if err != nil {
		return nil, fmt.Errorf("%s:\n%w", name, err)
	}
	j, err := b.fit(p)
	if err == nil && len(j.Events) < len(p.Events) && (isBuiltIn || len(j.Events) == 0) {
		return nil, fmt.Errorf("%s %w: %s", name, errUnsupported, j.skipped[0])
	}
	return j, err
}
