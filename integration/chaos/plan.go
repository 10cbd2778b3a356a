package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
)

// kind is a kind of fault.
type kind struct {
	what        string        // for people, in the present tense
	least, most time.Duration // how long it lasts
	whom        whom
	earlier     bool           // the earlier build has to found the cluster for it, so it strikes only when it is named
	machines    bool           // it needs a cluster of more than three, so only scenarios have it
	load        verify.Options // the partitions and replicas that it needs
	begin, end  func(c *chaos, s step)
}

// whom a fault strikes.
type whom int

const (
	theNode whom = iota // of the step
	theOthers
	allNodes
)

// kinds are the faults by the names that -faults takes.
var kinds map[string]kind

func init() { // not in the declaration: what strikes looks here too
	kinds = map[string]kind{
		"kill":     {what: "without power (SIGKILL; what was not synced is gone)", least: 500 * time.Millisecond, most: 8 * time.Second, begin: (*chaos).kill, end: (*chaos).start},
		"kill-all": {what: "without power at once", least: 200 * time.Millisecond, most: 2 * time.Second, whom: allNodes, begin: (*chaos).kill, end: (*chaos).start},
		"late":     {what: "is back later than the others, after all lost power at once", least: time.Second, most: 10 * time.Second, begin: (*chaos).allButOne, end: (*chaos).start},
		"alone":    {what: "left alone by the others, which then go on without it", least: 2 * time.Second, most: 10 * time.Second, begin: (*chaos).cut, end: (*chaos).replaceOne},
		"restart":  {what: "stopped in good order (SIGTERM)", least: 500 * time.Millisecond, most: 5 * time.Second, begin: (*chaos).stop, end: (*chaos).start},
		"freeze":   {what: "frozen (SIGSTOP)", least: time.Second, most: 20 * time.Second, begin: (*chaos).freeze, end: (*chaos).thaw},
		"cut":      {what: "cut off from the other nodes, not from clients", least: 2 * time.Second, most: 15 * time.Second, begin: (*chaos).cut, end: (*chaos).heal},
		"deaf":     {what: "not reached by the other nodes, which it reaches", least: 2 * time.Second, most: 15 * time.Second, begin: (*chaos).deafen, end: (*chaos).heal},
		"mute":     {what: "reached by the other nodes, which it does not reach", least: 2 * time.Second, most: 15 * time.Second, begin: (*chaos).mute, end: (*chaos).heal},
		"bridge":   {what: "cut off from the next node; the third reaches both", least: 2 * time.Second, most: 15 * time.Second, begin: (*chaos).bridge, end: (*chaos).heal},
		"delay":    {what: "late by 200 ms in both directions", least: 3 * time.Second, most: 15 * time.Second, begin: (*chaos).delay, end: (*chaos).heal},
		"full":     {what: "without room on its disk", least: 2 * time.Second, most: 15 * time.Second, begin: order("disk=full"), end: order("")},
		"full-two": {what: "without room on their disks", least: 2 * time.Second, most: 15 * time.Second, whom: theOthers, begin: order("disk=full"), end: order("")},
		"slow":     {what: "on a slow disk (300 ms a sync)", least: 5 * time.Second, most: 15 * time.Second, begin: order("disk=slow"), end: order("")},
		"broken":   {what: "on a disk that fails each write", least: time.Second, most: 8 * time.Second, begin: order("disk=broken"), end: (*chaos).mend},
		"ahead":    {what: "an hour ahead by its clock", least: 3 * time.Second, most: 15 * time.Second, begin: order("clock=1h"), end: order("")},
		"behind":   {what: "an hour behind by its clock", least: 3 * time.Second, most: 15 * time.Second, begin: order("clock=-1h"), end: order("")},
		"rot":      {what: "killed, and one bit of its log changed", least: 500 * time.Millisecond, most: 3 * time.Second, begin: (*chaos).rot, end: (*chaos).start},
		"torn":     {what: "killed, and the end of a log cut off", least: 500 * time.Millisecond, most: 3 * time.Second, begin: (*chaos).tear, end: (*chaos).startAndMend},
		"forget":   {what: "killed, and one bit of its metadata changed", least: 500 * time.Millisecond, most: 3 * time.Second, begin: (*chaos).rotMetadata, end: (*chaos).startAndMend},
		"wipe":     {what: "without its disk, and back with an empty one", least: 500 * time.Millisecond, most: 8 * time.Second, begin: (*chaos).wipe, end: (*chaos).replace},
		"upgrade":  {what: "stopped, and back with the other build", least: 500 * time.Millisecond, most: 3 * time.Second, earlier: true, begin: (*chaos).stop, end: (*chaos).exchange},

		"join":    {what: "new in the cluster, and without its share of the replicas", machines: true, begin: (*chaos).join, end: (*chaos).balance},
		"remove":  {what: "emptied and stopped, and not forgotten", machines: true, begin: (*chaos).drain, end: (*chaos).forget},
		"lose":    {what: "lost for good, and not replaced", machines: true, begin: (*chaos).wipe, end: (*chaos).bury},
		"move":    {what: "giving all their replicas to the next one", whom: allNodes, machines: true, load: verify.Options{Partitions: 100}, begin: (*chaos).moveAll, end: (*chaos).awaitMoves},
		"recover": {what: "the only voter that has not lost its disk", machines: true, load: verify.Options{Replicas: mostNodes}, begin: (*chaos).loseVoters, end: (*chaos).recover},
	}
}

// mostNodes is the size of a cluster in which machines come and go.
const mostNodes = 5

// leader as a step's node is whoever leads the Raft quorum at that time.
const leader = 0

// step is one fault of a plan.
type step struct {
	kind  string
	node  int           // from 1 on, or leader
	after time.Duration // since the end of the one before
	lasts time.Duration
}

func (s step) String() string {
	who := fmt.Sprint("node ", s.node)
	switch {
	case kinds[s.kind].whom == allNodes:
		who = "all nodes"
	case s.node == leader:
		who = "the Raft leader"
	}
	if kinds[s.kind].whom == theOthers {
		who = "all but " + who
	}
	return fmt.Sprintf("%s %s for %v", who, kinds[s.kind].what, s.lasts)
}

// staying is the length from which on a fault of one node ends only when the others have served without it. Shorter ones end at any moment,
// also in the middle of a fail-over.
const staying = 10 * time.Second

func (s step) stays() bool { return kinds[s.kind].whom == theNode && s.lasts >= staying }

// calm is the mean time between two faults.
const calm = 5 * time.Second

// chance draws faults for as long as the run lasts. The same source draws the same.
func chance(r *rand.Rand, names []string, nodes int, total time.Duration) (plan []step) {
	between := func(least, most time.Duration) time.Duration {
		return (least + time.Duration(r.Int64N(int64(most-least)+1))).Round(time.Millisecond)
	}
	for at := time.Duration(0); ; {
		s := step{kind: names[r.IntN(len(names))], node: r.IntN(2 * nodes), after: between(calm/2, calm*3/2)}
		if s.node > nodes {
			s.node = leader // as often as all others together
		}
		s.lasts = between(kinds[s.kind].least, kinds[s.kind].most)
		if at += s.after + s.lasts; at > total {
			return plan
		}
		plan = append(plan, s)
	}
}

// scenarios are plans that test one thing each; the names are those of docs/RELIABILITY.md.
var scenarios = map[string]func() []step{
	"S01": func() (plan []step) { // each broker is restarted in turn
		for i := range 15 {
			plan = append(plan, step{kind: "restart", node: i%3 + 1, after: 3 * time.Second, lasts: time.Second})
		}
		return plan
	},
	"S02": func() []step { // the leader is killed, and the next one, ...
		return repeat(step{kind: "kill", node: leader, after: 3 * time.Second, lasts: 3 * time.Second}, 10)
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
	"S10": func() []step { // leaderships move while clients ask where partitions end, as always here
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
			plan = append(plan, step{kind: "alone", node: i%3 + 1, after: 5 * time.Second, lasts: 10 * time.Second})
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
	"S28": func() (plan []step) { // while clients write the same znodes, also by multi, as always here
		for i := range 12 {
			plan = append(plan, step{kind: []string{"kill", "freeze", "cut"}[i%3], node: i % 4, after: 3 * time.Second, lasts: 4 * time.Second})
		}
		return plan
	},
	"S30": func() []step {
		return append(repeat(step{kind: "full", node: leader, after: 5 * time.Second, lasts: 15 * time.Second}, 2),
			step{kind: "full-two", node: 1, after: 5 * time.Second, lasts: 10 * time.Second}, step{kind: "full-two", node: leader, after: 5 * time.Second, lasts: 10 * time.Second})
	},
	"S31": func() (plan []step) {
		for i := range 12 {
			plan = append(plan, step{kind: []string{"rot", "forget", "torn"}[i%3], node: leader, after: 5 * time.Second, lasts: time.Second})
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
	"add":     func() []step { return []step{{"join", 4, calm, time.Second}, {"join", 5, calm, time.Second}} },
	"remove":  func() []step { return repeat(step{"remove", leader, calm, time.Second}, 2) },
	"replace": func() []step { return repeat(step{"lose", leader, calm, time.Second}, 2) },
	"move":    func() []step { return repeat(step{"move", leader, calm, time.Second}, 3) },
	"recover": func() []step { return repeat(step{"recover", leader, calm, calm}, 1) },
}

// loads are those of the scenarios that need more than the usual one.
var loads = map[string]verify.Options{"S03": {Topics: 20}}

// staged are the scenarios, and the parts of scenarios, that tests have. They need clients that do something wrong, or a fault at one moment.
var staged = map[string]string{
	"S07": "partition/TestRestartedFollowerKeepsWhatWasAcked", "S08": "partition/replication/TestCut", "S11": "integration/TestEmptiedVoter",
	"S15": "integration/TestLostAnswers", "S16": "integration/TestLostAnswers", "S17": "partition/log/TestUnknownProducerBeginsAnywhere",
	"S18": "integration/TestCopiersUnderFaults", "S19": "integration/TestZombieCopier", "S20": "integration/TestLateProduce", "S21": "integration/TestOutcomesOverKilledLeaders",
	"S22": "integration/TestCoordinatorLost", "S23": "integration/TestZombieCommit", "S24": "integration/TestCommitsOverLostReplies",
	"S25": "integration/TestOldMemberKilledAndBack", "S26": "integration/TestOldMembersCutOff", "S27": "integration/TestSessionsOverKilledLeaders",
	"S28": "zkcompat/TestPromisesWithUnknownOutcomes", "S29": "raftmeta/TestKillAtEveryStepOfInstall", "S32": "partition/TestJumpsOfTheClock",
}

func scenarioNames() []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(scenarios)), maps.Keys(staged))
	slices.Sort(names)
	return slices.Compact(names)
}

// signals are the faults that need no help of the broker, and no proxy that knows its peers. Only they can strike Apache Kafka.
const signals = "kill,kill-all,late,restart,freeze"

func repeat(s step, n int) (plan []step) {
	for range n {
		plan = append(plan, s)
	}
	return plan
}

// faultNames are those that chance can draw.
func faultNames() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(kinds)), func(name string) bool { return kinds[name].machines })
}

// choose checks the names of faults; none: all.
func choose(list string) ([]string, error) {
	all := faultNames()
	if list == "" {
		return slices.DeleteFunc(all, func(name string) bool { return kinds[name].earlier }), nil
	}
	names := strings.Split(list, ",")
	for _, n := range names {
		if !slices.Contains(all, n) {
			return nil, fmt.Errorf("there is no fault %q: %s", n, strings.Join(all, ", "))
		}
	}
	return names, nil
}
