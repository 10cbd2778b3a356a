package streams

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// owned is what a member says that it works on; nil: it did not say.
func owned(req *heartbeat) *state.Tasks {
	if req.ActiveTasks == nil {
		return nil
	}
	set := func(in []kmsg.TaskIDs) (out state.TaskSet) {
		for _, ts := range in {
			for _, n := range ts.Partitions {
				out = append(out, state.GivenTask{Task: state.Task{Subtopology: ts.SubtopologyID, Partition: n}})
			}
		}
		return out.Sorted()
	}
	return &state.Tasks{Active: set(req.ActiveTasks), Standby: set(req.StandbyTasks)}
}

// advance moves a member on towards its target, and keeps its clock.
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
		if s.RevokeBy = core.Never; sm.State == state.MemberUnrevoked {
			s.RevokeBy = c.At(c.Now + group.Milliseconds(n.RebalanceMs))
		}
	}
	c.Converged(g, m.ID)
	return &n
}

// role is what a member does with a task.
type role bool

const (
	active  role = true
	standby role = false
)

// free tells which tasks a member may be given that it does not have: active ones that nobody else works on, and none that its process has already,
// for both would use the same files.
func (c *Protocol) free(g *group.Group, to *state.Member) func(state.Task, role) bool {
	var worked, here map[state.Task]bool
	return func(t state.Task, as role) bool {
		if worked == nil {
			worked, here = map[state.Task]bool{}, map[state.Task]bool{}
			for _, m := range g.Members() {
				if m.ID == to.ID {
					continue
				}
				for _, has := range []state.Tasks{m.Streams.Assigned, m.Streams.Revoking} {
					for _, t := range has.Active {
						worked[t.Task] = true
						here[t.Task] = here[t.Task] || m.Streams.Process == to.Streams.Process
					}
					for _, t := range has.Standby {
						here[t.Task] = here[t.Task] || m.Streams.Process == to.Streams.Process
					}
				}
			}
		}
		return !here[t] && (as == standby || !worked[t])
	}
}

// moveIn is for a member that joins again from another process. It keeps only the tasks that this process does not have already. It works on nothing
// yet, so it has nothing to revoke. was is its former member id.
func (c *Protocol) changeProcess(g *group.Group, m *state.Member, was string) {
	free, sm := c.free(g, &state.Member{ID: was, Streams: m.Streams}), m.Streams
	kept := func(tasks state.TaskSet, as role) state.TaskSet {
		return slices.DeleteFunc(slices.Clone(tasks), func(t state.GivenTask) bool { return !free(t.Task, as) })
	}
	sm.Assigned = state.Tasks{Active: kept(sm.Assigned.Active, active), Standby: kept(sm.Assigned.Standby, standby)}
	sm.State, sm.Revoking = state.MemberUnreleased, state.Tasks{}
}

// reconcile moves a member one step towards its target (Kafka's CurrentAssignmentBuilder for streams): it is told to give up what it must, and only when it is
// heard to have done so it is given what is free. A task whose state it has is different: it works on that one as soon as nobody else does, and what it
// is to work on no more it goes on to follow. epoch is that of the targets. has is what the member says that it works on, nil when it did not say. The
// member itself is returned when nothing changes.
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
		switch worksNext := m.Target.Active.Has(t.Task); {
		case worksNext && free(t.Task, active):
			next.Active = append(next.Active, state.GivenTask{Task: t.Task, Since: m.Epoch})
		case worksNext || m.Target.Standby.Has(t.Task):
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
		return m // it waited, and goes on waiting
	}
	return &n
}

// worksOn reports whether a member may still work on any of some tasks.
func worksOn(has *state.Tasks, tasks state.Tasks) bool {
	if has == nil {
		return !tasks.Empty()
	}
	some := func(a, b state.TaskSet) bool {
		return slices.ContainsFunc(b, func(t state.GivenTask) bool { return a.Has(t.Task) })
	}
	return some(has.Active, tasks.Active) || some(has.Standby, tasks.Standby)
}

// within reports whether all of some tasks are among others, in the same role.
func within(some, others state.Tasks) bool {
	all := func(a, b state.TaskSet) bool {
		return !slices.ContainsFunc(a, func(t state.GivenTask) bool { return !b.Has(t.Task) })
	}
	return all(some.Active, others.Active) && all(some.Standby, others.Standby)
}

// checkEpoch judges the epoch that a member comes with. It may be one behind, as long as it works on nothing that it was not given: the answer that told
// it the present one may have been lost. has is nil when it does not say; a request that is repeated for it need not, for it has been told nothing
// since. 0 joins again and has nothing.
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
	return fmt.Sprintf("The streams group member has a %s member epoch (%d) than the one known by the group coordinator (%d). The member must abandon all its partitions and rejoin.",
		than, epoch, m.Epoch)
}
