package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// A follower whose own link drops large packets gains nothing from another leader. When a request gets
// no response although heartbeats do, the next ones therefore fit in one packet, as far as their entries allow.
const (
	smallRequestBytes = 1 << 10
	entryOverhead     = 100 // bytes on the wire besides an entry's data
	// smallRequestsFor ends the period, because nothing shows that a link has been repaired.
	smallRequestsFor = 10 * time.Second
)

// lostRequest is an AppendEntries that timed out after slowPeerLimit.
type lostRequest struct {
	at  time.Time
	end uint64 // its last index
}

// needsSmallRequests reports whether a request to the follower was lost recently.
func (t *Transport) needsSmallRequests(to raft.ServerID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Since(t.lost[to].at) < smallRequestsFor
}

// sendEntries makes one attempt. It may remove the last entries of q.
func (t *Transport) sendEntries(
	to raft.ServerID, a raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) error {
	if t.needsSmallRequests(to) {
		limitToPacket(q)
	}
	began := time.Now()
	err := t.NetworkTransport.AppendEntries(to, a, q, r)
	t.mu.Lock()
	defer t.mu.Unlock()
	// A small request to a silent peer fails after about rpcTimeout, long before slowPeerLimit (conn.go).
	timedOut := err != nil && time.Since(began) >= slowPeerLimit
	// The follower's log ends where the lost request did, which q alone cannot explain.
	arrivedLate := err == nil && r.LastLog == t.lost[to].end && r.LastLog > endOf(q)
	switch {
	case timedOut && len(q.Entries) > 1: // a single entry cannot be split
		t.lost[to] = lostRequest{at: time.Now(), end: endOf(q)}
	case arrivedLate:
		delete(t.lost, to) // the disk was slow, and needs large requests
	}
	return err
}
