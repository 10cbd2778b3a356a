package kafkaext

// These are the tagged fields of the Fetch requests and responses between brokers, on the inter-node port.
// Package partition/internal/peerwire encodes them.
const (
	// PeerStampTag (request and response) is the leader's broker epoch and its Boot time (monotonic, in
	// nanoseconds) when it sent a response, 8 bytes each. The follower echoes the last stamp in its
	// next fetch, which renews the leader's lease (internal/cluster/lease: Leading.Fetched).
	PeerStampTag = 10000

	// PeerSentTag (request) is the follower's Boot time in nanoseconds, in 8 bytes. It identifies cancelled
	// fetches that arrive after later ones.
	PeerSentTag = 10002

	// PeerLeaveTag (request partition) asks for removal from the ISR and for no leadership. The follower is
	// corrupt and will truncate and refetch, or its disk is full (it requests 0 bytes), or its disk has
	// failed (it requests offset -1).
	PeerLeaveTag = 10001

	// PeerFitTag (request partition) qualifies PeerLeaveTag: the follower cannot append, but has every record
	// that it acknowledged, so it may remain an eligible leader replica (KIP-966). Unless it requests
	// offset -1, it can still advance its log start offset.
	PeerFitTag = 10008

	// PeerDeletesFromTag (response partition) is the log's DeletesFrom in 8 bytes: compaction may have
	// removed tombstones and markers below that offset.
	PeerDeletesFromTag = 10003

	// PeerStartPendingTag (response partition) means that an electable replica has not yet reached the
	// response's log start offset.
	PeerStartPendingTag = 10004

	// PeerEpochBeforeTag (response partition) is the leader epoch of the record before the log start
	// offset, in 8 bytes, for a follower that starts there.
	PeerEpochBeforeTag = 10005

	// PeerReplacedByTag (response partition) is the log's ReplacedBy in 8 bytes: an offset above every
	// record that has superseded another in a compaction.
	PeerReplacedByTag = 10006

	// PeerTailTag (request partition) is the checksum of the follower's last batch (log.LastBatch) in 8 bytes.
	// The first fetches of a leader epoch send it to detect divergence.
	PeerTailTag = 10007

	// PeerReceivedTag (request partition) is the follower's log end offset in 8 bytes, sent when it has
	// unsynced records beyond the fetch offset. The leader sends records from there on, but only the
	// fetch offset counts as replicated.
	PeerReceivedTag = 10009

	// PeerProducersTag (response partition) is the producer state at the log start offset, for a follower of
	// a tiered partition that starts there.
	PeerProducersTag = 10010

	// PeerDirectoryTag (request) numbers the follower's log directory in 8 bytes, unless it is the first. The
	// leader keeps a session for each.
	PeerDirectoryTag = 10011

	// PeerAcknowledgedOnlyTag (final fetch; the response repeats it) asks a leader to withhold the records that it has not
	// acknowledged. Releases up to 0.10.0 ignore it, and give their whole log.
	PeerAcknowledgedOnlyTag = 10012

	// PeerSettledTag (response to a final fetch) lists the partitions that the source led in the requested epoch, and of
	// which it has no more records. Each takes a topic ID and a partition number. Releases up to 0.10.0 neither send nor read it.
	PeerSettledTag = 10013

	// PeerCompactTag (response) means that the leader accepts the compact form for the rest of the session (package peerwire).
	// Releases up to 0.11.0 neither send nor read it.
	PeerCompactTag = 10014
)
