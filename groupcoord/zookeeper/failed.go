package zookeeper

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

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

func (fl *failures) registrationDeleted(s id.SessionID, memberID string) {
	delete(fl.backoffs, s)
	if _, alive := fl.View.Session(s); alive {
		fl.noteUnregistered(s, memberID)
	}
}

// failedMember is a member that was refused a claim in this generation, or one whose registration is gone while its session
// keeps partitions (unregistered).
type failedMember struct {
	memberID     string
	at           time.Duration
	unregistered bool
	backoff      *backoff // nil if unregistered
}

// GaveUpAfter is the shortest silence after which a refused JVM consumer counts as having given up.
const GaveUpAfter = 4 * time.Second

// claimFailed tracks only JVM consumers. Other libraries report the failure to the application, and may
// share their session with other consumers.
func (fl *failures) claimFailed(h *parked) {
	if fl.gen.row.HasViews() { // the next attempt reads a view whose partitions are free
		return
	}
	if fl.mode.streams != nil { // member views could settle a dispute
		fl.gen.noteDispute(h)
	}
	if member, ok := fl.View.MemberOf(h.session, fl.name); ok && h.reg.reg.Dialect == state.DialectJVM {
		b := fl.backoffs[h.session]
		if b == nil {
			b = &backoff{refused: map[takenKey]time.Duration{}}
			fl.backoffs[h.session] = b
		}
		// Without a second attempt, giving up cannot be told from a long back-off.
		if b.noteRefusal(takenKey{h.group, h.topic, h.partition}, fl.Now); b.known {
			fl.failed[h.session] = &failedMember{memberID: member, at: fl.Now, backoff: b}
		}
	}
}

// turnFailed expires the sessions of members that have given up: they were refused a claim, own
// nothing, and have not retried for two back-offs although the generation is complete. A JVM consumer
// then re-registers and starts its attempts again.
func (fl *failures) turnFailed() {
	switch {
	case len(fl.failed) == 0:
		return
	case fl.gen.row.Generation() == 0: // unclaimed partitions are tracked only for generations
		clear(fl.failed)
		return
	case !fl.gen.row.Complete && !fl.gen.row.Coordinated:
		return
	}
	for _, s := range slices.Sorted(maps.Keys(fl.failed)) {
		f := fl.failed[s]
		ses, alive := fl.View.Session(s)
		_, registered := fl.View.MemberOf(s, fl.name)
		why := "a member gave up rebalancing and owns no partitions"
		if f.unregistered {
			why = "a member whose registration was deleted keeps its partitions"
		}
		switch {
		case f.unregistered && (registered || !alive || !fl.View.GateOn(fl.name, state.GateGaveUp) || !fl.ownsAny(s, fl.name)):
			delete(fl.failed, s)
		case f.unregistered && f.at+GaveUpAfter <= fl.Now:
			fl.expireFailed(s, f, ses, why)
		case f.unregistered:
			fl.sched.wake(f.at + GaveUpAfter)
		case !alive || len(fl.gen.missing) == 0 || !fl.View.GateOn(fl.name, state.GateGaveUp), fl.ownsAny(s, fl.name):
			delete(fl.failed, s)
		case fl.inFlight.waiting[s] != nil, fl.live.hasSilentMember(): // another member's expiry will make it try again
			f.at = fl.Now
			fl.sched.wake(fl.Now + GaveUpAfter)
		case f.at+f.backoff.gaveUpAfter() > fl.Now:
			fl.sched.wake(f.at + f.backoff.gaveUpAfter())
		default:
			fl.expireFailed(s, f, ses, why)
		}
	}
}

func (fl *failures) expireFailed(s id.SessionID, f *failedMember, ses *state.Session, why string) {
	delete(fl.failed, s)
	fl.Do(core.Action{Note: core.NewNote("group: "+why+": expiring its session so that it rejoins",
		"group", fl.name, "member", f.memberID, "session", fmt.Sprintf("0x%x", uint64(s)))})
	fl.Do(core.Action{Count: &core.Count{Gate: string(state.GateGaveUp)}})
	fl.Propose(&statepb.Command{Body: &statepb.Command_ExpireSessions{ExpireSessions: &statepb.ExpireSessions{
		Sessions: []*statepb.CloseSession{{Session: int64(s), AttachEpoch: ses.AttachEpoch}}}}})
}

// noteUnregistered remembers a session that has partitions of a group and no registration in it: an operator may have deleted that. Old consumers
// never register again in the same session, and fail each rebalance from then on.
func (fl *failures) noteUnregistered(s id.SessionID, memberID string) {
	if _, registered := fl.View.MemberOf(s, fl.name); !registered && s != 0 && fl.ownsAny(s, fl.name) {
		fl.failed[s] = &failedMember{memberID: state.Clip(memberID), at: fl.Now, unregistered: true}
	}
}

// findUnregistered finds owners without a registration at the start of a term.
func (fl *failures) findUnregistered() {
	fl.View.GroupOwners(fl.name, func(_, _ string, z *state.Znode) {
		fl.noteUnregistered(id.SessionID(z.Stat.EphemeralOwner), string(z.Data))
	})
}

// ownsAny reports whether a session has claimed a partition of a group as a JVM consumer.
func (fl *failures) ownsAny(s id.SessionID, group string) bool {
	return slices.ContainsFunc(fl.View.Ephemerals(s), func(path string) bool {
		p := state.ParsePath(path)
		z, ok := fl.View.Znode(path)
		return p.Kind == state.PathOwner && p.Group == group && ok && z.Dialect == state.DialectJVM
	})
}
