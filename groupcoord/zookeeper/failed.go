package zookeeper

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A JVM consumer makes a limited number of rebalance attempts (rebalance.max.retries), with a back-off
// between them. After the last, it stays registered but reads nothing until the next watch event. The
// coordinator can only infer that from its silence after a refused claim. Expiring its ZooKeeper session
// makes it register and rebalance again. state.GateGhost is the setting that allows this.
//
// A claim is a consumer's creation of an owner znode. gen is the published generation, the snapshot of members and
// topics for which the consumers rebalance, and gen.missing has its unclaimed partitions.

// failures finds the JVM consumers that will not rebalance again by themselves, and expires their sessions.
//
// Invariant: a registered member is in failed only with a known back-off, and only for the generation in
// which it was refused.
type failures struct {
	scope
	sched *schedule
	live  *membership
	gen   *generation
	mode  *mode

	failed   map[id.SessionID]*failedMember // the candidates for expiry
	backoffs map[id.SessionID]*backoff      // of registered members that were refused a claim
}

// forgetRefusals is called for a new generation, which makes every registered member try again.
func (fl *failures) forgetRefusals() {
	maps.DeleteFunc(fl.failed, func(_ id.SessionID, f *failedMember) bool { return !f.unregistered })
}

func (fl *failures) claimGranted(s id.SessionID) { delete(fl.failed, s) }

// answered restarts a member's silence: time spent parked does not count as giving up.
func (fl *failures) answered(s id.SessionID) {
	if f := fl.failed[s]; f != nil {
		f.at = fl.Now
	}
}

// registrationDeleted forgets a member's back-off, and watches its session if that outlives the registration.
func (fl *failures) registrationDeleted(s id.SessionID, memberID string) {
	delete(fl.backoffs, s)
	if p := fl.live.regs[memberID]; p.ok && !p.isJVMConsumer(fl.name, memberID) {
		return
	}
	if _, alive := fl.View.Session(s); alive {
		fl.noteUnregistered(s, memberID)
	}
}

// failedMember is a member that was refused a claim in this generation, or one whose registration is gone
// while its session keeps partitions (unregistered).
type failedMember struct {
	memberID     string
	at           time.Duration // start of its silence
	unregistered bool
	backoff      *backoff // nil if unregistered
}

// GaveUpAfter is the shortest silence after which a refused JVM consumer counts as having given up.
const GaveUpAfter = 4 * time.Second

// claimFailed tracks only JVM consumers. Other libraries report the failure to the application, and may
// share their session with other consumers.
func (fl *failures) claimFailed(h *parked) {
	if fl.gen.row.HasMemberViews() { // the next attempt reads a member view whose partitions are free
		return
	}
	if fl.mode.streams != nil { // member views could settle a dispute
		fl.gen.noteDispute(h)
	}
	member, isMember := fl.View.MemberOf(h.session, fl.name)
	if !isMember || !h.reg.isJVMConsumer(fl.name, member) {
		return
	}
	b := fl.backoffs[h.session]
	if b == nil {
		b = &backoff{refused: map[claimKey]time.Duration{}}
		fl.backoffs[h.session] = b
	}
	b.noteRefusal(h.claimKey(), fl.Now)
	if b.known { // without a second attempt, giving up cannot be told from a long back-off
		fl.failed[h.session] = &failedMember{memberID: member, at: fl.Now, backoff: b}
	}
}

// expireSessions expires the sessions of members that have given up. A JVM consumer then registers again and
// gets new attempts.
func (fl *failures) expireSessions() {
	switch {
	case len(fl.failed) == 0:
		return
	case fl.gen.row.Generation() == 0: // unclaimed partitions are tracked only for generations
		clear(fl.failed)
		return
	case !fl.gen.row.Complete && !fl.gen.row.Coordinated: // refusals are normal during a shared rebalance
		return
	}
	for _, s := range slices.Sorted(maps.Keys(fl.failed)) {
		f := fl.failed[s]
		session, alive := fl.View.Session(s)
		switch {
		case !alive || !fl.View.GateOn(fl.name, state.GateGhost):
			delete(fl.failed, s)
		case f.unregistered:
			fl.checkUnregistered(s, f, session)
		default:
			fl.checkRefused(s, f, session)
		}
	}
}

// checkUnregistered expires a session that has kept its partitions without a registration for GaveUpAfter.
func (fl *failures) checkUnregistered(s id.SessionID, f *failedMember, session *state.Session) {
	_, registered := fl.View.MemberOf(s, fl.name)
	switch {
	case registered || !fl.ownsAny(s):
		delete(fl.failed, s)
	case f.at+GaveUpAfter > fl.Now: // it may be shutting down
		fl.sched.wake(f.at + GaveUpAfter)
	default:
		fl.expireFailed(s, f, session, "a member whose registration was deleted keeps its partitions")
	}
}

// checkRefused expires a refused member that owns nothing, and has not retried for two back-offs.
func (fl *failures) checkRefused(s id.SessionID, f *failedMember, session *state.Session) {
	isParked := fl.inFlight.waiting[s] != nil
	switch {
	case len(fl.gen.missing) == 0: // every partition has a reader
		delete(fl.failed, s)
	case fl.ownsAny(s): // an attempt has succeeded, or is under way
		delete(fl.failed, s)
	case isParked || fl.live.hasSilentMember(): // a response, or another member's expiry, will make it try again
		f.at = fl.Now
		fl.sched.wake(fl.Now + GaveUpAfter)
	case f.at+f.backoff.gaveUpAfter() > fl.Now:
		fl.sched.wake(f.at + f.backoff.gaveUpAfter())
	default:
		fl.expireFailed(s, f, session, "a member gave up rebalancing and owns no partitions")
	}
}

func (fl *failures) expireFailed(s id.SessionID, f *failedMember, ses *state.Session, why string) {
	delete(fl.failed, s)
	fl.Do(core.Action{Note: core.NewNote("group: "+why+": expiring its session so that it rejoins",
		"group", fl.name, "member", f.memberID, "session", fmt.Sprintf("0x%x", uint64(s)))})
	fl.Do(core.Action{Count: &core.Count{Gate: string(state.GateGhost)}})
	fl.Propose(&statepb.Command{Body: &statepb.Command_ExpireSessions{ExpireSessions: &statepb.ExpireSessions{
		Sessions: []*statepb.CloseSession{{Session: int64(s), AttachEpoch: ses.AttachEpoch}}}}})
}

// noteUnregistered remembers a session that has partitions of a group and no registration in it, which an
// operator may have deleted. Old consumers never register again in the same session, and fail each
// rebalance from then on.
func (fl *failures) noteUnregistered(s id.SessionID, memberID string) {
	if s == 0 {
		return // the znode is persistent
	}
	if _, registered := fl.View.MemberOf(s, fl.name); !registered && fl.ownsAny(s) {
		fl.failed[s] = &failedMember{memberID: state.Clip(memberID), at: fl.Now, unregistered: true}
	}
}

// findUnregistered finds owners without a registration at the start of a term.
func (fl *failures) findUnregistered() {
	fl.View.GroupOwners(fl.name, func(_, _ string, z *state.Znode) {
		fl.noteUnregistered(id.SessionID(z.Stat.EphemeralOwner), string(z.Data))
	})
}

// ownsAny reports whether a session has claimed a partition of the group as a JVM consumer.
func (fl *failures) ownsAny(s id.SessionID) bool {
	return slices.ContainsFunc(fl.View.Ephemerals(s), func(path string) bool {
		if p := state.ParsePath(path); p.Kind != state.PathOwner || p.Group != fl.name {
			return false
		}
		z, ok := fl.View.Znode(path)
		return ok && z.Dialect == state.DialectJVM && state.HasJVMPrefix(fl.name, string(z.Data))
	})
}
