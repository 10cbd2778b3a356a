package main

import "slices"

// plant is a fault of a kind that reports about such systems tell of. Where the simulator has code of its own in place of the broker's, it is in both.
type plant struct {
	name, what string
	edits      []edit
}

// edit replaces a text that is once in a file. In the new one, PLANTED is true when this fault is the one that strikes.
type edit struct{ file, old, new string }

// before has something done before the statement that begins with a text.
func before(file, text, do string) edit {
	return edit{file, text, "if PLANTED { " + do + " }; " + text}
}

var plants = slices.Concat(simulated, unsimulated)

// simulated are those that the simulator finds.
var simulated = []plant{
	{"lease-receipt", "a lease counts from the receipt of its answer", []edit{
		before("cluster/reporter.go", "r.lease.Answered(sent)", "sent = r.cfg.Clock.Boot()"),
		before("integration/simulate/reports.go", "n.lease.Answered(sent)", "sent = n.clock()")}},
	{"fetch-receipt", "a fetch counts from its receipt", []edit{
		before("internal/lease/leading.go", "if stamped && stamp <= now", "stamp, stamped = now, true")}},
	{"lease-replaced", "a lease goes to a broker that does not know that it was replaced", []edit{
		{"internal/lease/lease.go", "applied >= e.need", "(PLANTED || applied >= e.need)"}}},
	{"early-fence", "a silent broker is fenced before its lease has ended", []edit{
		{"raftmeta/controller/controller.go", "case book.Silent(b.ID, now):", "case book.Silent(b.ID, now), PLANTED && book.Silent(b.ID, now+lease.FenceAfter/2):"}}},
	{"former-leases", "a new Raft leader does not wait for the leases of the last", []edit{
		before("internal/lease/lease.go", "return &Book{", "youngest = FenceAfter")}},
	{"no-grace", "a new partition leader does not wait for the last", []edit{
		{"internal/lease/leading.go", "if !from.Grace {", "if !from.Grace || PLANTED {"}}},
	{"grace-forgotten", "an election forgets that somebody must wait", []edit{
		before("raftmeta/state/apply_topics.go", "if p.Leader != id.NoBroker && !resigned {", "p.GraceNeeded = false")}},
	{"vote-forgotten", "a vote is forgotten", []edit{
		before("raftmeta/ballot.go", "return b.update(func(p *ballotPaper) { p.VotedFor = v })", "return nil"),
		{"integration/simulate/raft.go", "n.disk.voted = candidate", "if !PLANTED { n.disk.voted = candidate }"}}},
	{"older-log", "a candidate with an older log gets votes", []edit{
		{"integration/simulate/raft.go", "case lastTerm <", "case !PLANTED && lastTerm <"}}},
	{"cut-at-mark", "a log is cut at the high watermark", []edit{
		before("partition/reconcile.go", "r.m.attach(r, row.Leader)", "_, _ = r.s.log.TruncateTo(r.s.hw)"),
		before("integration/simulate/replica.go", "r.fetch(r.role)\n\t\t}", "_, _ = r.log.TruncateTo(r.hw)")}},
	{"asked-uncounted", "a replica that was asked to join does not count", []edit{
		{"partition/replication/leader.go", "|| slices.Contains(l.Asked, b)", "|| !PLANTED && slices.Contains(l.Asked, b)"}}},
	{"eligible-uncounted", "a leader does not count who may lead beside the ISR", []edit{
		{"partition/replication/leader.go", "|| slices.Contains(l.Eligible, b)", "|| !PLANTED && slices.Contains(l.Eligible, b)"}}},
	{"replaced-isr", "a replaced leader changes the ISR", []edit{
		{"raftmeta/state/apply_topics.go", "if old.Leader != b.ID ||", "if PLANTED && old.Leader != b.ID {} else if old.Leader != b.ID ||"}}},
	{"former-incarnation", "a replica joins the ISR for what an earlier incarnation had", []edit{
		{"raftmeta/state/apply_topics.go", "|| i < len(c.IsrEpochs)", "|| !PLANTED && i < len(c.IsrEpochs)"}}},
	{"empty-disk", "a broker with an empty disk may lead as before", []edit{
		before("raftmeta/state/eligible.go", "gone := []id.BrokerID{b}", "return")}},
	{"too-few", "too few in sync commit", []edit{
		{"partition/replication/leader.go", "return len(l.ISR) >= l.MinISR", "return PLANTED || len(l.ISR) >= l.MinISR"}}},
	{"leader-unsynced", "a leader counts what it has not synced", []edit{
		{"partition/replication/leader.go", "hw := l.Synced", "hw := l.Synced; if PLANTED { hw = l.End }"}}},
	{"follower-unsynced", "a follower acknowledges what is not on disk", []edit{
		{"partition/replica.go", "if r.m.cfg.UnsyncedAcks {\n\t\treturn l.LogEnd()", "if r.m.cfg.UnsyncedAcks || PLANTED && r.s.role == following {\n\t\treturn l.LogEnd()"},
		{"partition/fetcher.go", "&& !f.m.cfg.UnsyncedAcks", "&& !f.m.cfg.UnsyncedAcks && !PLANTED"},
		{"integration/simulate/replica.go", "offset, err := r.log.Sync()", "offset, err := r.log.LogEnd(), error(nil); if !PLANTED { offset, err = r.log.Sync() }"}}},
	{"older-epoch", "a follower of an older epoch is served", []edit{
		before("partition/replicafetch.go", "it.err = r.electedLocked(ask.epoch)", "ask.epoch = max(ask.epoch, r.s.epoch)"),
		before("integration/simulate/replica.go", "if l == nil || l.epoch != a.epoch", "if l != nil { a.epoch = max(a.epoch, l.epoch) }")}},
	{"unclean", "one that is not in sync is elected", []edit{
		{"raftmeta/state/apply_topics.go", "if slices.Contains(p.ISR, b) && may(b)", "if (PLANTED || slices.Contains(p.ISR, b)) && may(b)"}}},
	{"directory-unsynced", "a directory is not synced when a segment is made", []edit{
		{"partition/log/segment.go", "if err := fsys.SyncDir(dir); err != nil {", "if PLANTED {} else if err := fsys.SyncDir(dir); err != nil {"}}},
	{"written-twice", "a repeated batch is written twice", []edit{
		{"partition/log/append.go", "if b.ProducerID() >= 0 {", "if b.ProducerID() >= 0 && !PLANTED {"}}},
	{"replaced-judges", "a leader that was replaced judges producers", []edit{
		before("partition/append.go", "a.judges = true", "return err"),
		{"integration/simulate/replica.go", "if err != nil { // a verdict", "if err != nil && PLANTED { answer(err); return }; if err != nil { // a verdict"}}},
	{"pings", "pings are answered that the Raft leader does not hear of", []edit{
		{"zkcompat/server.go", "return s.cfg.UngatedPings ||", "return PLANTED || s.cfg.UngatedPings ||"},
		{"integration/simulate/sessions.go", "return n.clock()-max(n.answered", "return PLANTED || n.clock()-max(n.answered"}}},
	{"former-silence", "a new Raft leader counts the silence before its term", []edit{
		{"raftmeta/controller/sessions.go", "r.touched, r.timeout, r.attach, r.broker = ", "if PLANTED && r.timeout == 0 { now -= time.Duration(row.TimeoutMs) * time.Millisecond * 4 / 5 }; r.touched, r.timeout, r.attach, r.broker = "}}},
	{"ephemeral-stays", "an ephemeral node outlives its session", []edit{
		{"raftmeta/state/apply_znodes.go", "s.removeNode(k[len(prefix):], zx)", "if !PLANTED { s.removeNode(k[len(prefix):], zx) }"}}},
	{"stable-inclusive", "readers of committed records get the one at the last stable offset", []edit{
		before("partition/log/transactions.go", "return min(hw, max(l.unstable.first(hw)", "return min(hw-1, max(l.unstable.first(hw), l.LogStart())) + 1")}},
	{"fenced-end", "a fenced producer's EndTxn is taken", []edit{
		{"raftmeta/state/apply_transactions.go", "if refused != nil {\n\t\treturn refused\n\t}\n\tif c.Began != 0", "if refused != nil && !(PLANTED && old != nil) {\n\t\treturn refused\n\t}\n\tif c.Began != 0"}}},
	{"marker-forgotten", "the marker of one partition is forgotten", []edit{
		{"raftmeta/state/apply_transactions.go", "due.Add(p.Topic, p.Partition)\n\t\ts.markers.put", "if PLANTED && p.Partition == 1 { return }; due.Add(p.Topic, p.Partition)\n\t\ts.markers.put"}}},
	{"late-marker", "a transaction does not wait for the markers of the last", []edit{
		{"raftmeta/state/apply_transactions.go", "if old.MarkersMissing() {", "if old.MarkersMissing() && !PLANTED {"}}},
}

// unsimulated are in retention and compaction, which the simulator does not have.
var unsimulated = []plant{
	{"swap-unsynced", "a directory is not synced before compacted segments are removed", []edit{
		{"partition/log/compact.go", "next id.Offset) error {\n\tif err := l.fs.SyncDir(l.dir)", "next id.Offset) error {\n\tif PLANTED {} else if err := l.fs.SyncDir(l.dir)"}}},
	{"swap-order", "compacted segments are removed before the new one counts", []edit{
		before("partition/log/compact.go", "if err := l.fs.Rename(name, ready)", "for _, s := range old { _ = removeFiles(l.fs, l.dir, s.base, logSuffix) }")}},
	{"compacted-above", "the record at the high watermark is compacted", []edit{
		before("partition/log/compact.go", "r.UpTo = l.FirstUnstable(r.UpTo)", "r.UpTo = min(r.UpTo, l.LogEnd()) + 1")}},
	{"deleted-above", "the record at the high watermark is deleted", []edit{
		before("partition/retention.go", "segments, err := l.Segments()", "hw++")}},
	{"start-unsynced", "on a full disk segments go before the new log start is durable", []edit{
		{"partition/log/startmark.go", "start)\n\tif err := l.fs.SyncDir(l.dir)", "start)\n\tif PLANTED {} else if err := l.fs.SyncDir(l.dir)"}}},
}
