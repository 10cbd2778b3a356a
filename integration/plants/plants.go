package main

import "slices"

// plant is a deliberate bug. Directives in the source say where it goes. Where the simulator has its own code in place of the broker's, it is in both.
type plant struct{ name, what string }

var plants = slices.Concat(simulated, unsimulated)

// simulated are those that the simulator finds.
var simulated = []plant{
	{"lease-receipt", "a lease counts from the receipt of its answer"},
	{"fetch-receipt", "a fetch counts from its receipt"},
	{"lease-replaced", "a lease goes to a broker that does not know that it was replaced"},
	{"early-fence", "a silent broker is fenced before its lease has ended"},
	{"former-leases", "a new Raft leader does not wait for the leases of the last"},
	{"no-grace", "a new partition leader does not wait for the last"},
	{"grace-forgotten", "an election forgets that somebody must wait"},
	{"vote-forgotten", "a vote is forgotten"},
	{"older-log", "a candidate with an older log gets votes"},
	{"cut-at-mark", "a log is cut at the high watermark"},
	{"asked-uncounted", "a replica that was asked to join does not count"},
	{"eligible-uncounted", "a leader does not count who may lead beside the ISR"},
	{"replaced-isr", "a replaced leader changes the ISR"},
	{"former-incarnation", "a replica joins the ISR for what an earlier incarnation had"},
	{"empty-disk", "a broker with an empty disk may lead as before"},
	{"too-few", "too few in sync commit"},
	{"leader-unsynced", "a leader counts what it has not synced"},
	{"follower-unsynced", "a follower acknowledges what is not on disk"},
	{"older-epoch", "a follower of an older epoch is served"},
	{"unclean", "one that is not in sync is elected"},
	{"directory-unsynced", "a directory is not synced when a segment is made"},
	{"written-twice", "a repeated batch is written twice"},
	{"replaced-judges", "a leader that was replaced judges producers"},
	{"pings", "pings are answered that the Raft leader does not hear of"},
	{"former-silence", "a new Raft leader counts the silence before its term"},
	{"ephemeral-stays", "an ephemeral node outlives its session"},
	{"stable-inclusive", "readers of committed records get the one at the last stable offset"},
	{"fenced-end", "a fenced producer's EndTxn is taken"},
	{"marker-forgotten", "the marker of one partition is forgotten"},
	{"late-marker", "a transaction does not wait for the markers of the last"},
	{"withheld-forever", "a fetch gate delays a response without a time limit"},
}

// unsimulated are in retention and compaction, which the simulator does not have.
var unsimulated = []plant{
	{"swap-unsynced", "a directory is not synced before compacted segments are removed"},
	{"swap-order", "compacted segments are removed before the new one counts"},
	{"compacted-above", "the record at the high watermark is compacted"},
	{"deleted-above", "the record at the high watermark is deleted"},
	{"start-unsynced", "on a full disk segments go before the new log start is durable"},
}
