package main

import (
	"fmt"
	"strings"
)

// exemption is a reason for which the simulator accepts an outage or a loss. Every check that lets one
// pass names its row in the table below, and each run prints how much each row excused.
type exemption int

const (
	none exemption = iota

	noQuorum
	tooFewReplicas
	staleReplicas
	undetectedFailure
	sharedStall
	noEligibleReplicas
	unknownPlacement
	strandedLeader
	adapting
	latentFault

	leaderFailed
	followersImpaired
	stopBesideFailure
	faultySuccessor
	uncleanElection

	uncleanPredecessor

	controllerElection

	restartedTimeout

	neededReplica

	slowBroker

	numExemptions
)

// The things that an exemption excuses, as the summary counts them.
const (
	outage         = "partition-seconds"
	loss           = "lost records"
	staleReads     = "stale offsets"
	disconnections = "ZooKeeper disconnections"
	unreported     = "partition-seconds without a report"
	repairs        = "repairs by an operator"
	mixed          = "late writes, fences or lost records"
)

// A finding is answered by a fix of the product. A new row needs a reason why no cluster could do better, or
// why the remedy would be worse.
var exemptions = [numExemptions]struct{ excuses, name, reason string }{
	noQuorum: {
		outage,
		"no certain quorum",
		"Leaders and ISRs change only with a majority of the voters. " +
			"A node with a bad link, a faulty first disk or lost data may not count, " +
			"nor one of two that cannot reach each other. " +
			"Any node may be a voter once one has joined, left or lost data, or if moving a vote would spread the voters over more racks.",
	},
	tooFewReplicas: {outage, "too few replicas",
		"Fewer than min.insync.replicas replicas certainly work."},
	staleReplicas: {
		outage,
		"only stale replicas",
		"Records may have been acknowledged while the working replicas were faulty or slow, " +
			"and those have had less than catchUpTime since. Electing one would lose the records.",
	},
	undetectedFailure: {
		outage,
		"two failures in quick succession",
		"A replica that failed less than detectionTime before another may have committed records without it, " +
			"as far as the cluster can know. That time begins again after a loss of the quorum. Kafka waits for it too.",
	},
	sharedStall: {outage, "a stop while all disks hang",
		"A node that stops or is cut off leaves the ISR. The others stay, and with min.insync.replicas=1 nothing proves that they committed no more."},
	noEligibleReplicas: {outage, "no eligible replicas",
		"With strict.min.isr.enable=false only the last ISR member can lead, as in Kafka before 3.7. That can be any of the replicas that failed together."},
	unknownPlacement: {outage, "moving replicas",
		"Until a partition's new replicas are all in sync, any faulty node among its old and new ones may be the one that it needs."},
	strandedLeader: {
		outage,
		"a leader whose link drops records",
		"It may respond with NOT_ENOUGH_REPLICAS, as in Kafka, because fencing it could lose acknowledged records. " +
			"If it has acknowledged any alone, the partition waits for it. " +
			"So it does if the link has been flapping for most of the lag limit, and the leader's disk then hangs. " +
			"Health checks and the doctor must report the outage.",
	},
	adapting: {
		outage,
		"failover",
		"An event must be detected before leaders and ISRs change. " +
			"This covers the partitions with a replica in its reach, " +
			"and those that need the controller if it reaches a voter. " +
			"It ends with the first write after the event, or at the bound of the event's kind, " +
			"plus startupSyncs for a node that starts while its syncs are delayed. " +
			"After the single fault of a dense history, the manual's figure applies too.",
	},
	latentFault: {
		outage,
		"failover from a latent fault",
		"Some faults let writes pass before they cause an outage, so a write does not end the wait: " +
			"dropped large packets, hung reads and, for acks=1, disks that hang on all nodes.",
	},

	leaderFailed: {loss, "acks=1 at a failed leader",
		"The leader's process stopped or its disk failed up to lossBefore after it acknowledged the record, as in Kafka. " +
			"The fault of a disk also excuses the records of lossAfter afterwards, while it is undetected, and at most " +
			"those within aftermath of its end. A leader that has restarted or resumed is not excused."},
	followersImpaired: {loss, "acks=1 without followers",
		"The followers could not fetch the record while the leader still held its lease: a fault blocked all its links or " +
			"its reads, or they were faulty until it failed. An isolation excuses only the records within isolatedLease. " +
			"One cut link excuses a record only if the node at its other end became the leader, and a second fault of the episode may have " +
			"kept the final fetch from being relayed. Avoiding these losses would make every acks=1 write wait for the followers."},
	stopBesideFailure: {loss, "acks=1 at a stop beside a failure",
		"A controlled shutdown waits only a limited time for a failed follower or a quorum."},
	faultySuccessor: {
		loss,
		"acks=1 at a leader whose successor had failed",
		"A reassignment or a preferred election chose a broker that had failed unnoticed or was about to, " +
			"as in Kafka. This covers only what other leaders acknowledged during that failure, " +
			"or up to lossBefore earlier. A full disk is no excuse, because its broker hands the partition back.",
	},
	uncleanElection: {loss, "unclean elections",
		"The partition had one in that episode, and no replica with all records was certain to work. " +
			"As in Kafka, the replaced leader may acknowledge more records until it learns of the election. " +
			"Records of earlier episodes are excused only if a disk was destroyed, or if a replica that a " +
			"reassignment was adding was elected uncleanly and every original replica had a fault."},

	uncleanPredecessor: {staleReads, "a leader that was replaced uncleanly",
		"As in Kafka, it reports the offsets of its own log until it learns of the election."},

	controllerElection: {
		disconnections,
		"an election of the controller",
		"Without a controller, a node holds its responses and then closes the connection (docs/dev/design/leases.md). " +
			"After a single fault, that is accepted only if a vote was split, " +
			"or if noticing a silent controller may take longer than the node holds them. " +
			"The client must keep its session, and be served again in time.",
	},

	restartedTimeout: {
		unreported,
		"a session timeout that an election restarted",
		"As in Kafka, each new controller grants a silent broker the whole session timeout, " +
			"and no health check reports a partition whose ISR seems to be alive. " +
			"This covers only partitions with such a broker in their ISR. Their limit counts from the latest election.",
	},

	neededReplica: {repairs, "a damaged replica that the ISR cannot spare",
		"If min.insync.replicas equals the replication factor, a replica stays electable, and so keeps a corrupt batch or " +
			"an unreadable block: discarding it could lose the only copy. The simulator runs the command that the node " +
			"reports, and the partition must recover and lose nothing. Kafka needs an operator too."},

	slowBroker: {mixed, "a broker with slow syncs beside a second event",
		"Such a broker learns of each change several syncs late. If the leader of its partition and the " +
			"controller both change, writes may wait for partialBound. " +
			"If it wins a Raft term that is already over, it may be fenced. It may " +
			"lack acks=1 records when a leader that has inherited them fails. And it may be demoted while its link drops " +
			"them. Without demotion one slow disk would delay all consumers, and draining before each election would " +
			"lengthen ordinary handovers."},
}

// tally counts what each exemption excused. The element none counts the partition-seconds in which writes were demanded.
// Seconds count only while a fault lasts.
type tally [numExemptions]int

func (t *tally) add(other tally) {
	for e, n := range other {
		t[e] += n
	}
}

func (t tally) String() string {
	seconds := t[none]
	for e, row := range exemptions {
		if row.excuses == outage {
			seconds += t[e]
		}
	}
	percent := func(n int) float64 { return 100 * float64(n) / float64(max(seconds, 1)) }
	lines := []string{fmt.Sprintf("demanded writes in %.0f%% of %d %s during faults", percent(t[none]), seconds, outage)}
	for e, row := range exemptions {
		switch {
		case exemption(e) == none || t[e] == 0:
		case row.excuses == outage:
			lines = append(lines, fmt.Sprintf("  excused %4.1f%%: %s", percent(t[e]), row.name))
		default:
			lines = append(lines, fmt.Sprintf("  excused %d %s: %s", t[e], row.excuses, row.name))
		}
	}
	return strings.Join(lines, "\n")
}

func printExemptions() {
	for _, row := range exemptions[none+1:] {
		fmt.Printf("%s (%s)\n    %s\n", row.name, row.excuses, row.reason)
	}
}
