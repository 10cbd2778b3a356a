package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/group"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A property test of streams groups. The harness injects faults into proposals: hold queues them
// until release, and lose gives the next one an unknown outcome.

// worker simulates a stream thread. It runs its tasks until it has revoked them.
type worker struct {
	name, instance string
	process        string

	id       string
	epoch    int32
	asked    kmsg.Request // request in flight
	assigned *workload    // latest assignment received
	has      workload     // tasks that it runs now
}

// workload is a worker's active and standby tasks.
type workload struct{ active, standby map[string]bool }

func workloadOf(active, standby []kmsg.TaskIDs) workload {
	set := func(in []kmsg.TaskIDs) map[string]bool {
		out := map[string]bool{}
		for _, ts := range in {
			for _, n := range ts.Partitions {
				out[key(ts.SubtopologyID, n)] = true
			}
		}
		return out
	}
	return workload{set(active), set(standby)}
}

func taskIDs(set map[string]bool) []kmsg.TaskIDs {
	out := []kmsg.TaskIDs{}
	for subtopology, ns := range split(set) {
		out = append(out, kmsg.TaskIDs{SubtopologyID: subtopology, Partitions: ns})
	}
	return out
}

// application simulates a Streams application. Subtopology 0 feeds the stateful 1, and 2 is independent.
type application struct {
	*kafkaGroup
	workers  []*worker
	standbys int
}

func newApplication(t *testing.T, rt *rapid.T) *application {
	cfg := core.Config{InitialDelay: -1, Settle: -1, StreamsStandbys: rapid.IntRange(0, 2).Draw(rt, "standbys")}
	if rapid.Bool().Draw(rt, "settle") {
		cfg.Settle = 0
	}
	if rapid.Bool().Draw(rt, "delay") {
		cfg.StreamsDelay = 3 * time.Second
	}
	a := &application{kafkaGroup: &kafkaGroup{harness: newHarness(t, cfg), rt: rt, topics: map[string]int32{}, epochs: map[string]int32{}}, standbys: cfg.StreamsStandbys}
	a.onReply = a.receive
	a.must(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel,
		Endpoints: []*pb.Endpoint{{Listener: "PLAINTEXT", Host: "h", Port: 1}}}}})
	n := int32(rapid.IntRange(1, 6).Draw(rt, "partitions"))
	for _, topic := range []string{"t", "r", "c", "u"} {
		a.grow(topic, n)
	}
	for i := range rapid.IntRange(1, 6).Draw(rt, "workers") {
		w := &worker{name: string(rune('a' + i)), process: fmt.Sprint("p", i/2)}
		if rapid.IntRange(0, 3).Draw(rt, "static") == 0 {
			w.instance = "i" + w.name
		}
		a.restart(w)
		a.workers = append(a.workers, w)
	}
	return a
}

// restart gives a worker a new member ID and no tasks.
func (a *application) restart(w *worker) {
	a.lastID++
	w.id = fmt.Sprintf("%s~%d", w.name, a.lastID)
	w.lose()
}

func (w *worker) lose() {
	w.epoch, w.asked, w.assigned, w.has = 0, nil, nil, workload{map[string]bool{}, map[string]bool{}}
}

// settle makes a worker adopt its latest assignment.
func (w *worker) settle() {
	if w.assigned != nil {
		w.has = *w.assigned
	}
}

func (w *worker) request(epoch int32) *kmsg.StreamsGroupHeartbeatRequest {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch, req.RebalanceTimeoutMillis = 1, "g", w.id, epoch, -1
	if w.instance != "" {
		req.InstanceID = &w.instance
	}
	return req
}

func (a *application) beat(w *worker) {
	if w.asked != nil {
		return // one request at a time
	}
	req := w.request(w.epoch)
	if w.epoch != 0 {
		w.settle()
	} else {
		req.RebalanceTimeoutMillis, req.ProcessID = 60_000, &w.process
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
			{SubtopologyID: "0", SourceTopics: []string{"t"}, RepartitionSinkTopics: []string{"r"}},
			{SubtopologyID: "1", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: "r"}}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: "c"}}},
			{SubtopologyID: "2", SourceTopics: []string{"u"}}}}
	}
	if w.epoch == 0 || rapid.Bool().Draw(a.rt, "reports owned") {
		req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = taskIDs(w.has.active), taskIDs(w.has.standby), []kmsg.TaskIDs{}
	}
	w.asked = req
	a.kafka(w.name, req)
}

func (a *application) receive(name string, r core.Request, resp kmsg.Response, _ *pb.Result) {
	i := slices.IndexFunc(a.workers, func(w *worker) bool { return w.name == name })
	if i < 0 || r.Kafka == nil || a.workers[i].asked != r.Kafka.Body {
		return // sent before a restart
	}
	w := a.workers[i]
	w.asked = nil
	switch resp := resp.(*kmsg.StreamsGroupHeartbeatResponse); resp.ErrorCode {
	case 0:
		if resp.MemberEpoch < a.epochs[w.id] {
			a.rt.Fatalf("%s got epoch %d after %d", w.id, resp.MemberEpoch, a.epochs[w.id])
		}
		w.epoch, a.epochs[w.id] = resp.MemberEpoch, resp.MemberEpoch
		if resp.ActiveTasks != nil {
			assigned := workloadOf(resp.ActiveTasks, resp.StandbyTasks)
			w.assigned = &assigned
		}
	case kerr.FencedMemberEpoch.Code, kerr.UnknownMemberID.Code:
		w.lose()
	case kerr.FencedInstanceID.Code, kerr.GroupIDNotFound.Code:
		a.restart(w)
	case kerr.UnreleasedInstanceID.Code, kerr.CoordinatorNotAvailable.Code:
	default:
		a.rt.Fatalf("%s got %s: %s", w.name, errName(resp.ErrorCode), *resp.ErrorMessage)
	}
	a.check()
}

// check verifies that no task is active twice or present twice in one process, and that generations
// never decrease.
func (a *application) check() {
	row := a.row()
	if row == nil {
		return
	}
	if row.Generation < a.highest {
		a.rt.Fatalf("generation %d after %d", row.Generation, a.highest)
	}
	a.highest = row.Generation
	active, here := map[string]string{}, map[string]string{}
	for _, w := range a.workers {
		if row.Member(w.id) == nil {
			continue // removed but not yet aware of it; its commits are rejected
		}
		all := workload{maps.Clone(w.has.active), maps.Clone(w.has.standby)}
		if w.assigned != nil {
			maps.Copy(all.active, w.assigned.active)
			maps.Copy(all.standby, w.assigned.standby)
		}
		for _, t := range slices.Sorted(maps.Keys(all.active)) {
			if active[t] != "" {
				a.rt.Fatalf("%s and %s may work on %s", active[t], w.id, t)
			}
			active[t] = w.id
		}
		maps.Copy(all.standby, all.active)
		for _, t := range slices.Sorted(maps.Keys(all.standby)) {
			if other := here[w.process+t]; other != "" {
				a.rt.Fatalf("%s and %s of process %s have %s", other, w.id, w.process, t)
			}
			here[w.process+t] = w.id
		}
	}
}

func (a *application) randomStep() {
	w := rapid.SampledFrom(a.workers).Draw(a.rt, "who")
	switch rapid.IntRange(0, 17).Draw(a.rt, "fate") {
	case 0: // its process crashes and restarts
		a.lastID++
		process := fmt.Sprintf("p~%d", a.lastID)
		for _, o := range a.workers {
			if o != w && o.process == w.process {
				a.exec(line{command: "cancel", name: o.name})
				o.process = process
				a.restart(o)
			}
		}
		a.exec(line{command: "cancel", name: w.name})
		w.process = process
		a.restart(w)
	case 1:
		if w.asked == nil && w.epoch > 0 {
			epoch := int32(-1)
			if w.instance != "" && rapid.Bool().Draw(a.rt, "temporary leave") {
				epoch = state.StaticLeft
			}
			a.kafka(w.name, w.request(epoch))
			a.restart(w)
		}
	case 2:
		a.failover()
	case 3:
		a.harness.hold = true
	case 4:
		a.release()
	case 5:
		a.lose = rapid.SampledFrom([]string{"applied", "dropped"}).Draw(a.rt, "outcome")
	case 6:
		a.advance(time.Duration(rapid.IntRange(1, 60_000).Draw(a.rt, "ms")) * time.Millisecond)
	case 7, 8:
		a.advance(time.Duration(rapid.IntRange(1, 1500).Draw(a.rt, "ms")) * time.Millisecond)
	case 9: // a response is lost, and it rejoins without tasks
		a.exec(line{command: "cancel", name: w.name})
		w.lose()
	case 10:
		if n := a.topics["u"]; n < 8 {
			a.grow("u", n+1)
		}
	default:
		a.beat(w)
	}
	if testing.Verbose() {
		a.rt.Logf("%v %s", a.now, a.out.String())
	}
	a.out.Reset()
	a.check()
}

// Under random faults, no task is active on two workers. Once the faults stop, tasks are balanced
// and have the configured number of standbys.
func TestStreamsGroups(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		a := newApplication(t, rt)
		for range rapid.IntRange(1, 100).Draw(rt, "steps") {
			a.randomStep()
		}
		a.release()
		a.lose = ""
		why := ""
		for range 120 {
			for _, w := range a.workers {
				a.beat(w)
			}
			a.advance(time.Second)
			a.out.Reset()
			why = a.unsettled()
			if why == "" {
				return
			}
		}
		for _, w := range a.workers {
			rt.Logf("%s %+v", w.name, *w)
		}
		for _, m := range a.row().Members {
			rt.Logf("%s %+v", m.ID, m.Streams)
		}
		rt.Fatalf("not settled after two minutes: %s; %+v %+v, open %d", why, *a.row(), *a.row().Streams, len(a.open))
	})
}

func (a *application) unsettled() string {
	row := a.row()
	switch {
	case row == nil || len(row.Members) != len(a.workers) || len(a.open) > 0:
		return "members are missing"
	case (&group.Group{Row: row}).State() != "Stable":
		return (&group.Group{Row: row}).State()
	}
	active, standby, processes, least, most := 0, 0, map[string]bool{}, 1<<30, 0
	for _, w := range a.workers {
		w.settle()
		active, standby, processes[w.process] = active+len(w.has.active), standby+len(w.has.standby), true
		least, most = min(least, len(w.has.active)), max(most, len(w.has.active))
	}
	if want := int(2*a.topics["t"] + a.topics["u"]); active != want || most-least > 1 {
		return fmt.Sprintf("%d of %d tasks are active, between %d and %d per worker", active, want, least, most)
	}
	if want := int(a.topics["t"]) * min(a.standbys, len(processes)-1); standby != want {
		return fmt.Sprintf("%d standby tasks, want %d", standby, want)
	}
	return ""
}
