package assign

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Active tasks are balanced, standbys are in other processes, and stateful tasks stay in place when
// another worker leaves.
func TestTasks(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var work []Work
		for i := range rapid.IntRange(1, 4).Draw(rt, "subtopologies") {
			work = append(work, Work{fmt.Sprint(i), int32(rapid.IntRange(1, 9).Draw(rt, "partitions")), rapid.Bool().Draw(rt, "stateful")})
		}
		var workers []Worker
		for i := range rapid.IntRange(1, 7).Draw(rt, "workers") {
			workers = append(workers, Worker{ID: fmt.Sprintf("w%d", i), Process: fmt.Sprint("p", rapid.IntRange(0, 3).Draw(rt, "process"))})
		}
		standbys := rapid.IntRange(0, 2).Draw(rt, "standbys")
		got := Tasks(workers, work, standbys)
		checkTasks(rt, workers, work, standbys, got)
		for i := range workers {
			workers[i].Has = got[workers[i].ID]
		}
		if again := Tasks(workers, work, standbys); !equalTasks(got, again) {
			rt.Fatalf("without a change, %v becomes %v", got, again)
		}
		gone := rapid.IntRange(0, len(workers)-1).Draw(rt, "gone")
		left := slices.Delete(slices.Clone(workers), gone, gone+1)
		if len(left) == 0 {
			return
		}
		next := Tasks(left, work, standbys)
		checkTasks(rt, left, work, standbys, next)
		withState := func(tasks state.TaskSet) (out state.TaskSet) {
			for _, t := range tasks {
				if n, _ := strconv.Atoi(t.Subtopology); work[n].Stateful {
					out = append(out, t)
				}
			}
			return out
		}
		for _, w := range left { // stateless tasks may move to balance stateful ones
			had, has := withState(w.Has.Active), withState(next[w.ID].Active)
			for _, t := range had {
				if !has.Has(t.Task) && len(has) > len(had) {
					rt.Fatalf("%s gives up %v and gets others", w.ID, t.Task)
				}
			}
		}
	})
}

// A restarted process is a new worker. It gets the tasks for which it has local state.
func TestTasksGoWhereTheirStateIs(t *testing.T) {
	task := func(n int32) state.Task { return state.Task{Subtopology: "1", Partition: n} }
	work := []Work{{"1", 4, true}}
	workers := []Worker{{ID: "a", Process: "a", Offsets: map[state.Task]int64{task(1): 10, task(3): 90}}, {ID: "b", Process: "b", Offsets: map[state.Task]int64{task(0): 5, task(3): 80}}}
	got := Tasks(workers, work, 0)
	if a, b := got["a"].Active, got["b"].Active; !a.Has(task(1)) || !a.Has(task(3)) || !b.Has(task(0)) || !b.Has(task(2)) {
		t.Errorf("%v", got)
	}
	workers = []Worker{{ID: "a", Process: "a", Has: state.Tasks{Active: state.NewTaskSet(0, task(0), task(1))}}, {ID: "c", Process: "c", Has: state.Tasks{Standby: state.NewTaskSet(0, task(2), task(3))}},
		{ID: "d", Process: "d"}}
	got = Tasks(workers, work, 1)
	if !got["c"].Active.Has(task(2)) || len(got["c"].Active)+len(got["a"].Active) != 3 {
		t.Errorf("the standby was not promoted: %v", got)
	}
}

func equalTasks(a, b map[string]state.Tasks) bool {
	for id := range a {
		if !a[id].Equal(b[id]) {
			return false
		}
	}
	return len(a) == len(b)
}

func checkTasks(rt *rapid.T, workers []Worker, work []Work, standbys int, got map[string]state.Tasks) {
	owner, copies, here := map[state.Task]string{}, map[state.Task]int{}, map[string]bool{}
	processes := map[string]bool{}
	least, most := 1<<30, 0
	for _, w := range workers {
		processes[w.Process] = true
		least, most = min(least, len(got[w.ID].Active)), max(most, len(got[w.ID].Active))
		for _, t := range got[w.ID].Active {
			if owner[t.Task] != "" {
				rt.Fatalf("%v is given to %s and %s", t.Task, owner[t.Task], w.ID)
			}
			owner[t.Task] = w.ID
		}
		for _, t := range slices.Concat(got[w.ID].Active, got[w.ID].Standby) {
			at := fmt.Sprint(w.Process, t.Task)
			if here[at] {
				rt.Fatalf("%v is twice in process %s", t.Task, w.Process)
			}
			here[at] = true
			copies[t.Task]++
		}
	}
	if most-least > 1 {
		rt.Fatalf("between %d and %d tasks", least, most)
	}
	for _, w := range work {
		want := 1
		if w.Stateful {
			want += min(standbys, len(processes)-1)
		}
		for n := range w.Partitions {
			if t := (state.Task{Subtopology: w.Subtopology, Partition: n}); owner[t] == "" || copies[t] != want {
				rt.Fatalf("%v is active on %q and has %d replicas, want %d", t, owner[t], copies[t], want)
			}
		}
	}
}
