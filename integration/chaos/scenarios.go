package main

import (
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
)

// scenarios are plans that test one thing each; the names are those of docs/guide/chaos-testing.md.
var scenarios = map[string]func() []step{
	"S01": func() (plan []step) { // each broker is restarted in turn
		for i := range 15 {
			plan = append(plan, step{kind: "restart", node: i%3 + 1, after: 3 * time.Second, lasts: time.Second})
		}
		return plan
	},
	"S02": func() []step { // the leader is killed, and the next one, ...
		return append(repeat(step{kind: "kill", node: partitionLeader, after: 3 * time.Second, lasts: 3 * time.Second}, 5),
			repeat(step{kind: "kill", node: leader, after: 3 * time.Second, lasts: 3 * time.Second}, 5)...)
	},
	"S03": func() []step { // while topics are made and deleted
		return repeat(step{kind: "kill", node: leader, after: time.Second, lasts: 500 * time.Millisecond}, 20)
	},
	"S04": func() (plan []step) {
		for i := range 6 {
			plan = append(plan, step{kind: "late", node: i%3 + 1, after: 5 * time.Second, lasts: 10 * time.Second})
		}
		return plan
	},
	"S05": func() (plan []step) {
		for i := range 9 {
			plan = append(plan, step{kind: "kill", node: i%3 + 1, after: 3 * time.Second, lasts: time.Second})
		}
		return plan
	},
	"S06": func() []step {
		return repeat(step{kind: "kill-all", after: 5 * time.Second, lasts: 100 * time.Millisecond}, 5)
	},
	"S07": func() (plan []step) { // one is restarted, and each of the others loses power as soon as it is back
		for i := range 12 {
			plan = append(plan, step{kind: "restart", node: i%3 + 1, after: 3 * time.Second, lasts: 100 * time.Millisecond},
				step{kind: "kill", node: (i+1+i/3%2)%3 + 1, lasts: time.Second})
		}
		return plan
	},
	"S08": func() (plan []step) { // one dies, another as soon as it is back, and the first one again
		for range 5 {
			plan = append(plan, step{kind: "kill", node: 1, after: 3 * time.Second, lasts: time.Second}, step{kind: "kill", node: 2, lasts: time.Second},
				step{kind: "kill", node: 1, lasts: time.Second})
		}
		return plan
	},
	"S09": func() []step {
		return repeat(step{kind: "freeze", node: leader, after: 5 * time.Second, lasts: 20 * time.Second}, 3)
	},
	"S10": func() []step { // leaders change while the workload polls end offsets
		return repeat(step{kind: "restart", node: leader, after: 2 * time.Second, lasts: 100 * time.Millisecond}, 15)
	},
	"S11": func() (plan []step) {
		for i := range 6 {
			plan = append(plan, step{kind: "wipe", node: i%3 + 1, after: 5 * time.Second, lasts: time.Second})
		}
		return plan
	},
	"S12": func() (plan []step) {
		for i := range 6 {
			plan = append(plan, step{kind: "last", node: i%3 + 1, after: 5 * time.Second, lasts: 10 * time.Second})
		}
		return plan
	},
	"S13": func() []step {
		return repeat(step{kind: "deaf", node: leader, after: 5 * time.Second, lasts: 15 * time.Second}, 4)
	},
	"S14": func() []step {
		return repeat(step{kind: "bridge", node: leader, after: 5 * time.Second, lasts: 30 * time.Second}, 3)
	},
	"S27": func() []step { // for a minute
		return repeat(step{kind: "kill", node: leader, after: 4500 * time.Millisecond, lasts: 500 * time.Millisecond}, 12)
	},
	"S28": func() (plan []step) { // the workload contends for znodes, including with multi
		for i := range 12 {
			plan = append(plan, step{kind: []string{"kill", "freeze", "cut"}[i%3], node: i % 4, after: 3 * time.Second, lasts: 4 * time.Second})
		}
		return plan
	},
	"S30": func() []step {
		return append(repeat(step{kind: "full", node: leader, after: 5 * time.Second, lasts: 15 * time.Second}, 2),
			step{kind: "full-two", node: 1, after: 5 * time.Second, lasts: 10 * time.Second}, step{kind: "full-two", node: leader, after: 5 * time.Second, lasts: 10 * time.Second},
			step{kind: "full-two", node: 2, after: 15 * time.Second, lasts: 10 * time.Second}, // all disks have had free space for long enough
			step{kind: "freeze", node: 2, after: 5 * time.Second, lasts: longFault})           // the others have fallen out of sync, and are not back yet
	},
	"S31": func() (plan []step) {
		for i := range 12 {
			plan = append(plan, step{kind: []string{"rot", "forget", "torn"}[i%3], node: i/4 + 1, after: 3 * time.Second, lasts: time.Second},
				step{kind: "lead", node: sameNode, lasts: time.Second})
		}
		return plan
	},
	"upgrade": func() (plan []step) { // node by node to this build, and back
		for i := range 6 {
			plan = append(plan, step{kind: "upgrade", node: i%3 + 1, after: 8 * time.Second, lasts: 500 * time.Millisecond})
		}
		return plan
	},
	"S32": func() []step {
		return append(repeat(step{kind: "ahead", node: leader, after: 5 * time.Second, lasts: 20 * time.Second}, 2),
			repeat(step{kind: "behind", node: leader, after: 5 * time.Second, lasts: 20 * time.Second}, 2)...)
	},
	"hung-disk": func() (plan []step) {
		for _, kind := range []string{"hung", "hung-syncs", "hung-writes"} {
			plan = append(plan, step{kind, leader, meanPause, 15 * time.Second}, step{kind, partitionLeader, meanPause, 15 * time.Second})
		}
		return plan
	},
	"slow-disks": func() []step {
		return []step{{"slow-all", leader, meanPause, time.Minute}, {"stall", 1, meanPause, meanPause}, {"stall", 2, meanPause, meanPause}, {"stall", 3, meanPause, meanPause}}
	},
	"one-slow-disk": func() []step {
		return []step{{"slow-one", leader, meanPause, longFault}, {"slow-one", partitionLeader, meanPause, longFault}}
	},
	"large-packets": func() []step { return repeat(step{"mtu", leader, meanPause, longFault}, 2) },
	"rack-loss":     func() []step { return repeat(step{"rack", 2, meanPause, longFault}, 1) },
	"planned-stops": func() (plan []step) {
		for i := range 9 {
			plan = append(plan, step{[]string{"stop-all", "stop-together", "restart-stalled"}[i%3], i/3 + 1, time.Second, time.Second})
		}
		return plan
	},
	"real-disks": func() (plan []step) { // 25 write errors and at least 55 power cuts
		for i := range 25 {
			plan = append(plan, step{[]string{"eio-all", "eio-all", "eio"}[i%3], i / 3 % 4, 0, 500 * time.Millisecond},
				step{[]string{"kill-all", "kill", "replay", "crash", "late"}[i%5], leader, 3 * time.Second, 500 * time.Millisecond})
		}
		return plan
	},
	"firewall": func() []step {
		return []step{{"reject", leader, meanPause, longFault}, {"reject", partitionLeader, meanPause, longFault}}
	},
	"add":     func() []step { return []step{{"join", 4, meanPause, time.Second}, {"join", 5, meanPause, time.Second}} },
	"remove":  func() []step { return repeat(step{"remove", leader, meanPause, time.Second}, 2) },
	"replace": func() []step { return repeat(step{"lose", leader, meanPause, time.Second}, 2) },
	"move":    func() []step { return repeat(step{"move", leader, meanPause, time.Second}, 3) },
	"recover": func() []step { return repeat(step{"recover", leader, meanPause, meanPause}, 1) },
}

// loads overrides the default workload for some scenarios.
var loads = map[string]verify.Options{
	"S01": {NoMoves: true}, // a ZooKeeper-based consumer notices a reassignment on reconnect, and rebalances
	"S03": {Topics: 20},
}

var scenarioLimits = map[string]limits{"S01": {rebalances: 5}, "S02": {failOver: 10 * time.Second}, "S13": {failOver: 10 * time.Second},
	"hung-disk": {failOver: 15 * time.Second}, "large-packets": {failOver: 15 * time.Second, recovery: 30 * time.Second},
	"one-slow-disk": {recovery: 30 * time.Second, write: slowSync}}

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
	names := slices.AppendSeq(slices.Collect(maps.Keys(scenarios)), maps.Keys(scenarioTests))
	slices.Sort(names)
	return slices.Compact(names)
}

func repeat(s step, n int) (plan []step) {
	for range n {
		plan = append(plan, s)
	}
	return plan
}
