package assign

import (
	"cmp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Worker is a member of a streams group as the assignor sees it: a thread of a process.
type Worker struct {
	ID, Process string
	Has         state.Tasks          // previous target assignment
	Offsets     map[state.Task]int64 // reported offsets of its local task state
}

// Work describes a subtopology's tasks, one per partition.
type Work struct {
	Subtopology string
	Partitions  int32
	Stateful    bool
}

// Tasks assigns each task to one worker, and each stateful task's standbys to workers in distinct
// other processes, as far as there are enough. It prefers the previous owner and then workers with
// the task's state, subject to balancing both stateful and all active tasks. workers must be sorted
// by ID.
func Tasks(workers []Worker, work []Work, standbys int) map[string]state.Tasks {
	if len(workers) == 0 {
		return nil
	}
	d := newTaskAssignor(workers)
	var stateful, stateless []state.Task
	for _, w := range work {
		for n := range w.Partitions {
			if t := (state.Task{Subtopology: w.Subtopology, Partition: n}); w.Stateful {
				stateful = append(stateful, t)
			} else {
				stateless = append(stateless, t)
			}
		}
	}
	d.active(stateful)
	d.active(stateless)
	d.standbys(stateful, standbys)
	out := make(map[string]state.Tasks, len(workers))
	for _, h := range d.workers {
		out[h.ID] = state.Tasks{Active: h.tasks.Active.Sorted(), Standby: h.tasks.Standby.Sorted()}
	}
	return out
}

// workerState is a worker's assignment in progress.
type workerState struct {
	*Worker
	process *process
	tasks   state.Tasks
}

func (h *workerState) load() int { return len(h.tasks.Active) + len(h.tasks.Standby) }

// process is an application instance. Its workers share a state directory, so it has a task in one role at
// most.
type process struct {
	threads, load int
	has           map[state.Task]bool
}

type taskAssignor struct {
	workers   []*workerState
	previous  map[state.Task]*workerState   // previous active owner
	withState map[state.Task][]*workerState // workers with the task's state, most up to date first
}

func newTaskAssignor(workers []Worker) *taskAssignor {
	d := &taskAssignor{previous: map[state.Task]*workerState{}, withState: map[state.Task][]*workerState{}}
	processes := map[string]*process{}
	for i := range workers {
		w := &workers[i]
		p := processes[w.Process]
		if p == nil {
			p = &process{has: map[state.Task]bool{}}
			processes[w.Process] = p
		}
		p.threads++
		h := &workerState{Worker: w, process: p}
		d.workers = append(d.workers, h)
		for _, t := range w.Has.Active {
			if d.previous[t.Task] == nil {
				d.previous[t.Task] = h
			}
		}
		for _, t := range w.Has.Standby {
			d.withState[t.Task] = append(d.withState[t.Task], h)
		}
		for t := range w.Offsets {
			if !w.Has.Standby.Has(t) {
				d.withState[t] = append(d.withState[t], h)
			}
		}
	}
	for t, hs := range d.withState {
		slices.SortStableFunc(hs, func(a, b *workerState) int {
			if is, other := a.Has.Standby.Has(t), b.Has.Standby.Has(t); is != other { // a current standby is still keeping up
				if is {
					return -1
				}
				return 1
			}
			return cmp.Or(cmp.Compare(b.Offsets[t], a.Offsets[t]), strings.Compare(a.ID, b.ID))
		})
	}
	return d
}

// quota allows every worker each tasks, and one extra to as many workers as more.
type quota struct{ each, more int }

// quota divides the workers' present tasks, as has counts them, and add further ones evenly. A worker that is
// already above the even share uses up an extra.
func (d *taskAssignor) quota(add int, has func(*workerState) int) *quota {
	for _, h := range d.workers {
		add += has(h)
	}
	q := &quota{add / len(d.workers), add % len(d.workers)}
	for _, h := range d.workers {
		if has(h) > q.each {
			q.more--
		}
	}
	return q
}

// takes reports whether a worker with has tasks may get another, using up an extra if needed.
func (q *quota) takes(has int) bool {
	if has == q.each && q.more > 0 {
		q.more--
		return true
	}
	return has < q.each
}

// active assigns tasks in three passes: to their previous owner, to a worker with their state, and to the
// least loaded worker. The first two stay within the quota.
func (d *taskAssignor) active(tasks []state.Task) {
	count := func(h *workerState) int { return len(h.tasks.Active) }
	q := d.quota(len(tasks), count)
	give := func(t state.Task, h *workerState) {
		h.tasks.Active = append(h.tasks.Active, state.GivenTask{Task: t})
		h.took(t)
	}
	left := tasks[:0:0]
	for _, t := range tasks {
		if h := d.previous[t]; h != nil && q.takes(count(h)) {
			give(t, h)
		} else {
			left = append(left, t)
		}
	}
	rest := left[:0:0]
	for _, t := range left {
		if i := slices.IndexFunc(d.withState[t], func(h *workerState) bool { return q.takes(count(h)) }); i >= 0 {
			give(t, d.withState[t][i])
		} else {
			rest = append(rest, t)
		}
	}
	for _, t := range rest {
		give(t, d.idlest(count, nil))
	}
}

// standbys gives each task up to n standbys, with the same preferences as active. n is limited to the number
// of other processes, so an eligible worker always exists.
func (d *taskAssignor) standbys(tasks []state.Task, n int) {
	give := func(t state.Task, h *workerState) {
		h.tasks.Standby = append(h.tasks.Standby, state.GivenTask{Task: t})
		h.took(t)
	}
	processes := map[*process]bool{}
	for _, h := range d.workers {
		processes[h.process] = true
	}
	n = min(n, len(processes)-1)
	q := d.quota(len(tasks)*n, (*workerState).load)
	missing := map[state.Task]int{}
	for _, t := range tasks {
		missing[t] = n
		for _, h := range append([]*workerState{d.previous[t]}, d.withState[t]...) {
			if missing[t] > 0 && h != nil && !h.process.has[t] && q.takes(h.load()) {
				give(t, h)
				missing[t]--
			}
		}
	}
	for _, t := range tasks {
		for range missing[t] {
			give(t, d.idlest((*workerState).load, func(h *workerState) bool { return !h.process.has[t] }))
		}
	}
}

func (h *workerState) took(t state.Task) {
	h.process.load++
	h.process.has[t] = true
}

// idlest returns the least loaded eligible worker. Ties go to the process with the lowest load per
// thread.
func (d *taskAssignor) idlest(has func(*workerState) int, may func(*workerState) bool) (best *workerState) {
	for _, h := range d.workers {
		if may != nil && !may(h) {
			continue
		}
		if best == nil ||
			cmp.Or(cmp.Compare(has(h), has(best)),
				cmp.Compare(h.process.load*best.process.threads, best.process.load*h.process.threads)) < 0 {
			best = h
		}
	}
	return best
}
