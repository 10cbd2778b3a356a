package kafka

import (
	"slices"
	"strconv"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/memory"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/authorizer"
)

// A share session (KIP-932) tracks the partitions that a member fetches from this broker. It ends
// with the connection that opened it, and the member's acquired records are then released.
//
// Sessions are limited in total count and memory. For fairness, a holder may use no more of either
// than remains free. The total count is twice group.share.max.share.sessions, so that a sole holder
// gets as many sessions as in Kafka.
const defaultShareSessions = 2000

// maxShareSessions returns the limit on the sessions of all holders.
func maxShareSessions(static map[string]string) int64 {
	n, err := strconv.ParseInt(static["group.share.max.share.sessions"], 10, 32)
	if err != nil {
		n = defaultShareSessions
	}
	return 2 * max(n, 1)
}

// lastShareEpoch ends a session.
const lastShareEpoch = -1

type shareMember struct{ group, member string }

type sharedPartition struct {
	topic     id.TopicID
	partition int32
}

const sharedPartitionBytes = 20

// shareSessions is the share session cache of a broker. mu guards the fields below it and the sessions. bytes
// is the total size of all, and byHolder divides the sessions and their bytes by holder
// (shareSession.holder).
type shareSessions struct {
	limit    memory.Limit // of the node
	maxCount int64

	mu       sync.Mutex
	all      map[shareMember]*shareSession
	bytes    int
	byHolder map[acl.Client]shareHolding
}

func (ss *shareSessions) maxBytes() int { return int(ss.limit.Size(memory.ShareSessions)) }

func (ss *shareSessions) usage() memory.Usage {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return memory.Usage{Pool: memory.ShareSessions, Used: int64(ss.bytes), Size: int64(ss.maxBytes())}
}

// shareHolding is the usage of one holder.
type shareHolding struct{ sessions, bytes int }

type shareSession struct {
	owner acl.Client // other clients cannot use or close the session
	conn  uint64
	epoch int32 // of the next request
	parts []sharedPartition
}

// holder returns who is charged for the session: the principal, or the host for anonymous clients.
func (s *shareSession) holder() acl.Client {
	if s.owner.Principal == authorizer.Anonymous {
		return s.owner
	}
	return acl.Client{Principal: s.owner.Principal}
}

// size estimates the session's memory in bytes.
func (s *shareSession) size(of shareMember) int {
	return len(of.group) + len(of.member) + len(s.parts)*sharedPartitionBytes
}

// begin opens or advances the session of a ShareFetch, updates its partitions and returns them in
// read order. As in Kafka, epoch 0 replaces the member's session whoever owns it, which lets a
// member reconnect from another address. The caller has checked Read on the group.
func (ss *shareSessions) begin(
	who shareMember,
	by acl.Client,
	conn uint64,
	epoch int32,
	adds, forgotten []sharedPartition,
) ([]sharedPartition, *kerr.Error) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	s, begins := ss.all[who], epoch == beginSession
	if begins {
		ss.dropLocked(who)
		s = &shareSession{owner: by, conn: conn, epoch: epoch}
		if ss.all == nil {
			ss.all, ss.byHolder = map[shareMember]*shareSession{}, map[acl.Client]shareHolding{}
		}
		ss.all[who] = s
		ss.countLocked(s, 1, s.size(who))
	}
	if e := s.next(by, epoch); e != nil {
		return nil, e
	}
	before := s.size(who)
	s.update(adds, forgotten)
	grown := s.size(who) - before
	has := ss.countLocked(s, 0, grown)
	// Both tests compare what the holder now has with what remains free: first sessions, then bytes. An
	// existing session is closed only if it has grown.
	if begins && int64(has.sessions+len(ss.all)) > ss.maxCount || (begins || grown > 0) && has.bytes > ss.maxBytes()-ss.bytes {
		ss.dropLocked(who)
		return nil, kerr.ShareSessionLimitReached
	}
	if n := len(s.parts); n > 1 { // rotate for fairness
		s.parts = append(s.parts[1:n:n], s.parts[0])
	}
	return slices.Clone(s.parts), nil
}

// countLocked adjusts and returns the usage of the session's holder.
func (ss *shareSessions) countLocked(s *shareSession, sessions, bytes int) shareHolding {
	holder := s.holder()
	has := ss.byHolder[holder]
	has.sessions += sessions
	has.bytes += bytes
	ss.bytes += bytes
	ss.byHolder[holder] = has
	if has.sessions == 0 {
		delete(ss.byHolder, holder)
	}
	return has
}

// advance validates and increments the session epoch for a ShareAcknowledge.
func (ss *shareSessions) advance(who shareMember, by acl.Client, epoch int32) *kerr.Error {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if epoch == beginSession {
		return kerr.InvalidShareSessionEpoch
	}
	return ss.all[who].next(by, epoch)
}

// next validates a request's sender and epoch, and increments the epoch.
func (s *shareSession) next(by acl.Client, epoch int32) *kerr.Error {
	switch {
	case s == nil || s.owner != by:
		return kerr.ShareSessionNotFound
	case epoch == lastShareEpoch:
		return nil
	case epoch != s.epoch:
		return kerr.InvalidShareSessionEpoch
	}
	if s.epoch++; s.epoch < 0 {
		s.epoch = 1
	}
	return nil
}

// update adds the partitions in adds and removes those in forgotten.
func (s *shareSession) update(adds, forgotten []sharedPartition) {
	if len(adds) > 0 {
		known := make(map[sharedPartition]bool, len(s.parts)+len(adds))
		for _, p := range s.parts {
			known[p] = true
		}
		for _, p := range adds {
			if !known[p] {
				known[p] = true
				s.parts = append(s.parts, p)
			}
		}
	}
	if len(forgotten) > 0 {
		gone := make(map[sharedPartition]bool, len(forgotten))
		for _, p := range forgotten {
			gone[p] = true
		}
		s.parts = slices.DeleteFunc(s.parts, func(p sharedPartition) bool { return gone[p] })
	}
}

// end forgets a session and returns its partitions.
func (ss *shareSessions) end(who shareMember) []sharedPartition {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return ss.dropLocked(who)
}

func (ss *shareSessions) dropLocked(who shareMember) []sharedPartition {
	s := ss.all[who]
	if s == nil {
		return nil
	}
	delete(ss.all, who)
	ss.countLocked(s, -1, -s.size(who))
	return s.parts
}

// of returns the members whose sessions a connection began.
func (ss *shareSessions) of(conn uint64) (out []shareMember) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for who, s := range ss.all {
		if s.conn == conn {
			out = append(out, who)
		}
	}
	return out
}
