package main

import (
	"embed"
	"maps"
	"slices"
	"strings"
)

// builtIn holds the scenarios that docs/guide/chaos-reference.md names.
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
	"S11": {"integration/failover/TestEmptiedVoter"},
	"S12": {"integration/failover/TestEligibleReplicaLeads"},
	"S15": {"integration/failover/TestLostProduceResponses"},
	"S16": {"integration/failover/TestLostProduceResponses"},
	"S17": {"partition/log/TestUnknownProducerBeginsAnywhere"},
	"S18": {"integration/failover/TestCopiersUnderFaults", "integration/failover/TestJavaCopierUnderFaults"},
	"S19": {"integration/failover/TestZombieCopier"},
	"S20": {"integration/failover/TestLateProduce", "integration/failover/TestLateEndAtAThawedCoordinator"},
	"S21": {"integration/failover/TestOutcomesOverKilledLeaders"},
	"S22": {"integration/groups/TestCoordinatorLost", "integration/groups/TestClassicGroupLosesItsCoordinator"},
	"S23": {"integration/groups/TestZombieCommit"},
	"S24": {"integration/groups/TestCommitsOverLostReplies"},
	"S25": {"integration/groups/TestOldMemberKilledAndBack"},
	"S26": {"integration/groups/TestOldMembersCutOff"},
	"S27": {"integration/zookeeper/TestSessionsOverFailOvers"},
	"S28": {"zkcompat/TestPromisesWithUnknownOutcomes"},
	"S29": {"integration/zookeeper/TestSessionsSurviveInterruptedSnapshotInstall", "raftmeta/internal/storage/TestKillAtEveryStepOfInstall"},
	"S32": {"internal/clock/date/TestJumpsOfTheClock"},

	"backup": {"integration/backup/TestAllDisksLost", "integration/backup/TestPointsAreConsistentUnderKills"},
	"mirror": {"integration/disaster/TestDisasterRecovery"},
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
