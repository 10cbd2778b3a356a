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
	Has         state.Tasks          // its target so far
	Offsets     map[state.Task]int64 // how far the state goes that it has on its disk, as it says
}

// Work is the tasks of a subtopology: one for each of so many partitions.
type Work struct {
	Subtopology string
	Partitions  int32
	Stateful    bool
}

// Tasks gives every task to one worker, and standbys of those with state to workers of other processes, as many as there are processes for. Who has a task
// keeps it, and who has its state gets it, unless that would be out of balance: tasks with state are even over all workers, and so are all active
// ones. Workers must be in order of their ids; equal inputs give equal results.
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

// hand is what a worker gets.
type workerState struct {
	*Worker
	process *process
	tasks   state.Tasks
}

func (h *workerState) load() int { return len(h.tasks.Active) + len(h.tasks.Standby) }

type process struct {
	threads, load int
	has           map[state.Task]bool
}

type taskAssignor struct {
	workers   []*workerState
	previous  map[state.Task]*workerState   // active
	withState map[state.Task][]*workerState // its state, those that know most first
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
			if is, other := a.Has.Standby.Has(t), b.Has.Standby.Has(t); is != other { // it follows the task still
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

// quota is an equal share for everybody, and one more for some.
type quota struct{ each, more int }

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

// takes reports whether somebody who has so many may have one more, and counts it.
func (q *quota) takes(has int) bool {
	if has == q.each && q.more > 0 {
		q.more--
		return true
	}
	return has < q.each
}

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

// idlest is the worker with least, of the process with least for each of its threads.
func (d *taskAssignor) idlest(has func(*workerState) int, may func(*workerState) bool) (best *workerState) {
	for _, h := range d.workers {
		if may != nil && !may(h) {
			continue
		}
		if best == nil || cmp.Or(cmp.Compare(has(h), has(best)), cmp.Compare(h.process.load*best.process.threads, best.process.load*h.process.threads)) < 0 {
			best = h
		}
	}
	return best
}
