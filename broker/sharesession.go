package broker

import (
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/authorizer"
	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/memory"
)

// Share sessions (KIP-932): this broker remembers which partitions a member of a share group fetches from it. What a member has of them is given to others
// when its session ends, which it does with the connection that began it.
//
// All sessions together are limited in number and in memory. A holder gets no more of each than stays free, so that some is left for others. Alone it gets 2000 sessions, which
// is Kafka's group.share.max.share.sessions.
const maxShareSessions = 4000

// lastShareEpoch ends a session.
const lastShareEpoch = -1

type shareMember struct{ group, member string }

type sharedPartition struct {
	topic     id.TopicID
	partition int32
}

const sharedPartitionBytes = 20

type shareSessions struct {
	limit memory.Limit // of the node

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

// shareHolding is what one holder has.
type shareHolding struct{ sessions, bytes int }

type shareSession struct {
	owner acl.Client // for others it is not there
	conn  uint64
	epoch int32 // of the next request
	parts []sharedPartition
}

// holder is whom a session counts for: a user at all of his addresses, or an address whose clients have no name.
func (s *shareSession) holder() acl.Client {
	if s.owner.Principal == authorizer.Anonymous {
		return s.owner
	}
	return acl.Client{Principal: s.owner.Principal}
}

// size is about what the session of a member takes of memory.
func (s *shareSession) size(of shareMember) int {
	return len(of.group) + len(of.member) + len(s.parts)*sharedPartitionBytes
}

// begin finds or makes the session of a request: of a ShareFetch, which may make one and names what it adds and gives up. It returns the partitions of the
// session, those first that were read last the time before.
func (ss *shareSessions) begin(who shareMember, by acl.Client, conn uint64, epoch int32, adds, gives []sharedPartition) ([]sharedPartition, *kerr.Error) {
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
	s.update(adds, gives)
	grown := s.size(who) - before
	has := ss.countLocked(s, 0, grown)
	if begins && has.sessions > maxShareSessions-len(ss.all) || (begins || grown > 0) && has.bytes > ss.maxBytes()-ss.bytes {
		ss.dropLocked(who)
		return nil, kerr.ShareSessionLimitReached
	}
	if n := len(s.parts); n > 1 { // each is the first one in turn
		s.parts = append(s.parts[1:n:n], s.parts[0])
	}
	return slices.Clone(s.parts), nil
}

// countLocked adds to what the holder of a session has, and returns that.
func (ss *shareSessions) countLocked(s *shareSession, sessions, bytes int) shareHolding {
	holder := s.holder()
	has := ss.byHolder[holder]
	has.sessions += sessions
	has.bytes += bytes
	ss.bytes += bytes
	if ss.byHolder[holder] = has; has.sessions == 0 {
		delete(ss.byHolder, holder)
	}
	return has
}

// goOn finds the session of a ShareAcknowledge.
func (ss *shareSessions) advance(who shareMember, by acl.Client, epoch int32) *kerr.Error {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if epoch == beginSession {
		return kerr.InvalidShareSessionEpoch
	}
	return ss.all[who].next(by, epoch)
}

// next checks who sends a request, and its epoch.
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

// update takes over what a request adds and gives up.
func (s *shareSession) update(adds, gives []sharedPartition) {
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
	if len(gives) > 0 {
		gone := make(map[sharedPartition]bool, len(gives))
		for _, p := range gives {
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
