package streams

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// This file moves a member's tasks toward its target, the tasks that the assignor has given it. The member runs those
// in Assigned, and must give up those in Revoking. It is MemberUnrevoked until it has done so, MemberUnreleased while
// others hold part of its target, and otherwise MemberStable.

// owned returns the tasks that a member reports running, or nil if it omitted them.
func owned(req *heartbeat) *state.Tasks {
	if req.ActiveTasks == nil {
		return nil
	}
	set := func(in []kmsg.TaskIDs) (out state.TaskSet) {
		for _, ts := range in {
			for _, n := range ts.Partitions {
				out = append(out, state.GivenTask{Subtopology: ts.SubtopologyID, Partition: n})
			}
		}
		return out.Sorted()
	}
	return &state.Tasks{Active: set(req.ActiveTasks), Standby: set(req.StandbyTasks)}
}

// advance reconciles a member and updates its revocation timer.
func (c *Protocol) advance(g *group.Group, m *state.Member, has *state.Tasks) *state.Member {
	if group.Reconciled(g.Current(), m) {
		return m
	}
	sm := reconcile(m.Streams, g.Current().Streams.Assigned, has, c.free(g, m))
	if sm == m.Streams {
		return m
	}
	n := *m
	n.Streams = sm
	g.PutMember(&n)
	if s := g.Sessions[m.ID]; s != nil {
		s.RevokeBy = core.Never
		if sm.State == state.MemberUnrevoked {
			s.RevokeBy = c.At(c.Now + group.Milliseconds(n.RebalanceMs))
		}
	}
	c.Converged(g, m.ID)
	return &n
}

// role distinguishes active from standby tasks.
type role bool

const (
	active  role = true
	standby role = false
)

// free returns a predicate for the tasks that a member may receive. A task is active on one member
// at most, and a process never holds it twice, because both copies would use the same state
// directory.
func (c *Protocol) free(g *group.Group, to *state.Member) func(state.Task, role) bool {
	// activeElsewhere has the tasks that are active on another member, and inProcess those that another member
	// of the same process has in either role. Both include revoking tasks, and are built on first use.
	var activeElsewhere, inProcess map[state.Task]bool
	return func(t state.Task, as role) bool {
		if activeElsewhere == nil {
			activeElsewhere, inProcess = map[state.Task]bool{}, map[state.Task]bool{}
			for _, m := range g.Members() {
				if m.ID == to.ID {
					continue
				}
				for _, has := range []state.Tasks{m.Streams.Assigned, m.Streams.Revoking} {
					for _, t := range has.Active {
						activeElsewhere[t.Task] = true
					}
					if m.Streams.Process == to.Streams.Process {
						for _, t := range slices.Concat(has.Active, has.Standby) {
							inProcess[t.Task] = true
						}
					}
				}
			}
		}
		return !inProcess[t] && (as == standby || !activeElsewhere[t])
	}
}

// changeProcess handles a member that rejoins from another process; was is its former ID. It keeps
// only tasks that the new process does not already hold. It runs none yet, so it has nothing to
// revoke.
func (c *Protocol) changeProcess(g *group.Group, m *state.Member, was string) {
	free, sm := c.free(g, &state.Member{ID: was, Streams: m.Streams}), m.Streams
	kept := func(tasks state.TaskSet, as role) state.TaskSet {
		return slices.DeleteFunc(slices.Clone(tasks), func(t state.GivenTask) bool { return !free(t.Task, as) })
	}
	sm.Assigned = state.Tasks{Active: kept(sm.Assigned.Active, active), Standby: kept(sm.Assigned.Standby, standby)}
	sm.State, sm.Revoking = state.MemberUnreleased, state.Tasks{}
}

// reconcile moves a member one step toward its target (Kafka's CurrentAssignmentBuilder for
// streams). It receives free tasks only after it has acknowledged its revocations. Role changes are
// the exception: a standby is promoted as soon as the task is free, and a demoted task becomes a
// standby immediately.
//
// epoch is the target assignment's. has is what the member reports running, or nil if omitted.
// reconcile returns m itself if nothing changes.
func reconcile(m *state.StreamsMember, epoch int32, has *state.Tasks, free func(state.Task, role) bool) *state.StreamsMember {
	if m.State == state.MemberUnrevoked && worksOn(has, m.Revoking) {
		return m
	}
	var next, revoking state.Tasks
	for _, t := range m.Assigned.Active {
		if m.Target.Active.Has(t.Task) {
			next.Active = append(next.Active, t)
			continue
		}
		revoking.Active = append(revoking.Active, t)
		if m.Target.Standby.Has(t.Task) {
			next.Standby = append(next.Standby, t)
		}
	}
	for _, t := range m.Assigned.Standby {
		switch becomesActive := m.Target.Active.Has(t.Task); {
		case becomesActive && free(t.Task, active):
			next.Active = append(next.Active, state.GivenTask{Task: t.Task, Since: m.Epoch})
		case becomesActive || m.Target.Standby.Has(t.Task):
			next.Standby = append(next.Standby, t)
		default:
			revoking.Standby = append(revoking.Standby, t)
		}
	}
	n := *m
	n.Assigned = state.Tasks{Active: next.Active.Sorted(), Standby: next.Standby.Sorted()}
	if worksOn(has, revoking) {
		n.State, n.Revoking = state.MemberUnrevoked, revoking
		return &n
	}
	n.State, n.Revoking = state.MemberStable, state.Tasks{}
	add := func(to *state.TaskSet, target state.TaskSet, as role) {
		var more state.TaskSet
		for _, t := range target {
			switch {
			case to.Has(t.Task):
			case as == active && n.Assigned.Standby.Has(t.Task) || !free(t.Task, as):
				// Another member holds the task. A standby that could be promoted was promoted above.
				n.State = state.MemberUnreleased
			default:
				more = append(more, state.GivenTask{Task: t.Task, Since: epoch})
			}
		}
		*to = slices.Concat(*to, more).Sorted()
	}
	add(&n.Assigned.Active, m.Target.Active, active)
	add(&n.Assigned.Standby, m.Target.Standby, standby)
	if n.Epoch != epoch {
		n.Previous, n.Epoch = m.Epoch, epoch
	}
	if n.State == m.State && n.Epoch == m.Epoch && m.Revoking.Empty() && n.Assigned.Equal(m.Assigned) {
		return m // still waiting for a release
	}
	return &n
}

// worksOn reports whether a member may still be running any of tasks.
func worksOn(has *state.Tasks, tasks state.Tasks) bool {
	if has == nil {
		return !tasks.Empty()
	}
	some := func(a, b state.TaskSet) bool {
		return slices.ContainsFunc(b, func(t state.GivenTask) bool { return a.Has(t.Task) })
	}
	return some(has.Active, tasks.Active) || some(has.Standby, tasks.Standby)
}

// within reports whether some is a subset of others, role by role.
func within(some, others state.Tasks) bool {
	all := func(a, b state.TaskSet) bool {
		return !slices.ContainsFunc(a, func(t state.GivenTask) bool { return !b.Has(t.Task) })
	}
	return all(some.Active, others.Active) && all(some.Standby, others.Standby)
}

// checkEpoch returns why a heartbeat's member epoch is fenced, or "". Epoch 0 rejoins. The previous
// epoch is accepted if the member runs only assigned tasks, since a response may have been lost. A
// node's retry need not report the tasks (has is nil), because the member has received nothing
// since.
func checkEpoch(m *state.StreamsMember, epoch int32, has *state.Tasks, repeated bool) (why string) {
	if has == nil && repeated {
		has = &state.Tasks{}
	}
	than := "smaller"
	switch {
	case epoch == 0 || epoch == m.Epoch:
		return ""
	case epoch > m.Epoch:
		than = "greater"
	case epoch == m.Previous && has != nil && within(*has, m.Assigned):
		return ""
	}
	return fmt.Sprintf(
		"The streams group member has a %s member epoch (%d) than the one known by the group coordinator (%d). "+
			"The member must abandon all its partitions and rejoin.",
		than, epoch, m.Epoch)
}
