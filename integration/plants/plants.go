package main

import "slices"

// plant is a deliberate bug. Directives in the source say where it goes. Where the simulator has its own code in place of the broker's, it is in both.
type plant struct{ name, what string }

var plants = slices.Concat(simulated, unsimulated)

// simulated lists the bugs that the simulator detects.
var simulated = []plant{
	{"lease-receipt", "a broker lease starts when the response arrives, not when the request was sent"},
	{"fetch-receipt", "a leader lease starts when a fetch arrives, not at its echoed timestamp"},
	{"lease-replaced", "a lease goes to a broker that does not know that it was replaced"},
	{"early-fence", "a silent broker is fenced before its lease has ended"},
	{"former-leases", "a new Raft leader does not wait for its predecessor's leases to expire"},
	{"no-grace", "a new partition leader does not wait for its predecessor's lease to expire"},
	{"grace-forgotten", "an election drops the pending wait for an earlier leader's lease"},
	{"vote-forgotten", "a vote is forgotten"},
	{"older-log", "a candidate with an older log gets votes"},
	{"cut-at-mark", "a log is truncated to the high watermark"},
	{"asked-uncounted", "the high watermark ignores a replica whose ISR addition is pending"},
	{"eligible-uncounted", "a leader ignores eligible leader replicas outside the ISR"},
	{"replaced-isr", "a replaced leader changes the ISR"},
	{"former-incarnation", "a replica joins the ISR based on fetches from an earlier broker epoch"},
	{"empty-disk", "a broker with an empty disk may lead as before"},
	{"too-few", "records are committed with fewer than min.insync.replicas"},
	{"leader-unsynced", "a leader counts what it has not synced"},
	{"follower-unsynced", "a follower acknowledges what is not on disk"},
	{"older-epoch", "a follower of an older epoch is served"},
	{"unclean", "an out-of-sync replica is elected"},
	{"directory-unsynced", "a directory is not synced when a segment is made"},
	{"written-twice", "a repeated batch is written twice"},
	{"replaced-judges", "a deposed leader rejects batches based on stale producer state"},
	{"pings", "pings succeed although the Raft leader is not receiving session reports"},
	{"former-silence", "a new Raft leader counts time before its term towards timeouts"},
	{"ephemeral-stays", "an ephemeral node outlives its session"},
	{"stable-inclusive", "read_committed consumers get the record at the last stable offset"},
	{"fenced-end", "a fenced producer's EndTxn is accepted"},
	{"marker-forgotten", "the marker of one partition is forgotten"},
	{"late-marker", "a transaction does not wait for the markers of the previous one"},
	{"withheld-forever", "a fetch gate delays a response without a time limit"},
}

// unsimulated are in retention and compaction, which the simulator does not have.
var unsimulated = []plant{
	{"swap-unsynced", "a directory is not synced before compacted segments are removed"},
	{"swap-order", "compacted segments are removed before their replacement is committed"},
	{"compacted-above", "the record at the high watermark is compacted"},
	{"deleted-above", "the record at the high watermark is deleted"},
	{"start-unsynced", "on a full disk segments are deleted before the new log start is durable"},
}
