package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// The envelope is the part of a Command outside its body. A broker numbers its commands (Seq) within its epoch,
// and resends them until it has their results. The epoch's sequence has the last number that was applied, and
// retains the results after seen, which each command may advance to acknowledge them (envelope_sequences.go). A
// number is used up even if settle refuses the command. A zero BrokerEpoch, Term or session skips its check.

// CommandVersion is the version of every body's encoding.
const CommandVersion = 1

// envelopeTables are written by State itself.
type envelopeTables struct {
	parts table[*part] // by keyU32(number): the incomplete multi-part command
}

// command checks the envelope (version, sequence, term, level, origin, in that order) and applies
// c.
func (s *State) command(c *statepb.Command) *statepb.Result {
	if c.Version != CommandVersion {
		panic(newer("entry %d has a command of version %d, this build knows %d", s.index, c.Version, CommandVersion))
	}
	if c.BrokerEpoch == 0 { // not in a sequence
		return s.settle(c)
	}
	l, ok := s.sequences[c.BrokerEpoch]
	if !ok {
		return s.refuse(statepb.Code_STALE_BROKER_EPOCH, "the incarnation with epoch %d was fenced", c.BrokerEpoch)
	}
	l.forget(c.Seen)
	switch {
	case c.Seq <= l.seen:
		return s.refuse(statepb.Code_OUT_OF_ORDER_SEQUENCE, "the result of number %d was already seen", c.Seq)
	case c.Seq <= l.last: // a retry gets the original result, and is not applied again
		return l.results[c.Seq-l.seen-1]
	case c.Seq > l.last+1:
		return s.refuse(statepb.Code_OUT_OF_ORDER_SEQUENCE, "number %d after %d", c.Seq, l.last)
	case len(l.results) >= MaxUnseenResults:
		return s.refuse(statepb.Code_OUT_OF_ORDER_SEQUENCE, "%d results unseen", len(l.results))
	}
	r := s.settle(c)
	l.last++
	if s.meta.Level >= KeptStatLevel {
		l.results = append(l.results, r)
	} else {
		l.results = append(l.results, withoutRowStats(c, r))
	}
	return r
}

// settle applies c unless its term, level, session or ACL version is out of date. Proposers check
// these too, but only a check in log order excludes a change in between.
func (s *State) settle(c *statepb.Command) *statepb.Result {
	if c.Term != 0 && id.Term(c.Term) != s.term {
		return s.refuse(statepb.Code_STALE_TERM, "decided in term %d, the entry is of term %d", c.Term, s.term)
	}
	if c.Level > s.meta.Level && s.meta.ClusterID != "" {
		return s.refuse(statepb.Code_LEVEL, "needs feature level %d, the cluster is at %d", c.Level, s.meta.Level)
	}
	if o := c.Origin; o != nil && o.Session != 0 {
		ses, ok := s.sessions.get(keyU64(uint64(o.Session)))
		if !ok {
			return s.refuse(statepb.Code_SESSION_EXPIRED, "session %#x does not exist", o.Session)
		}
		if ses.AttachEpoch != o.AttachEpoch {
			return s.refuse(statepb.Code_SESSION_MOVED, "session %#x was attached again", o.Session)
		}
	}
	if r := s.checkACLVersion(c.Judged); r != nil {
		return r
	}
	s.origin = c.Origin
	r := s.applyAudited(c, c.GetOrigin().GetSession())
	r.Index = uint64(s.index)
	return r
}

// checkACLVersion rejects a command if the znode ACL that authorized it has changed. j identifies that ACL's version.
func (s *State) checkACLVersion(j *statepb.Judged) *statepb.Result {
	if j == nil {
		return nil
	}
	z, _ := s.znodes.get(znodeKey(j.Path))
	if czxid, aversion := z.aclVersion(); j.Czxid != czxid || j.Aversion != aversion {
		return s.refuse(statepb.Code_STALE, "%s has another access list than the one that the command was judged by",
			j.Path)
	}
	return nil
}
