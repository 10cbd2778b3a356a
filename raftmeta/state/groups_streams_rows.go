package state

import (
	"cmp"
	"slices"

	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// StreamsGroup is the group-level state of a streams group (KIP-1071). Group.Generation is the
// group epoch, and every Member has Streams set.
type StreamsGroup struct {
	Topology *Topology // as sent by the first member
	Assigned int32     // epoch of the target assignment; stale if below the group epoch
	Ready    bool      // the required topics exist and match the topology
	Standbys int32     // standby replicas configured at the last assignment

	Description []byte // client-supplied topology description for display, or nil
}

// Topology is the part of a Streams topology that the coordinator needs.
type Topology struct {
	Epoch         int32
	Subtopologies []Subtopology // ascending by id
}

// Subtopology is a part of a topology that shares no state with others. It has a task for each
// partition of its topics.
type Subtopology struct {
	ID            string
	Sources       []string   // topics that it reads
	Sinks         []string   // repartition topics that it writes
	Repartitions  []AppTopic // that it reads
	Changelogs    []AppTopic
	Copartitioned [][]string // topics that must have equally many partitions
}

// AppTopic is an internal topic that the cluster creates for a Streams application.
type AppTopic struct {
	Name        string
	Partitions  int32 // 0: derived from the upstream topics
	Replication int16 // 0 or less: the default
	Configs     []KV
}

// Reads returns the subtopology's source and repartition source topics.
func (s *Subtopology) Reads() []string {
	out := slices.Clone(s.Sources)
	is := make(map[string]bool, len(out))
	for _, name := range out {
		is[name] = true
	}
	for _, t := range s.Repartitions {
		if !is[t.Name] {
			is[t.Name] = true
			out = append(out, t.Name)
		}
	}
	return out
}

func (s *Subtopology) reads(topic string) bool {
	return slices.Contains(s.Sources, topic) || slices.ContainsFunc(s.Repartitions, func(t AppTopic) bool { return t.Name == topic })
}

// Equal compares all fields.
func (t *Topology) Equal(o *Topology) bool {
	var a, b enc
	t.encode(&a)
	o.encode(&b)
	return slices.Equal(a.b, b.b)
}

// StreamsMember is the metadata and assignment of a streams group member.
type StreamsMember struct {
	Epoch         int32 // StaticLeft: a static member that will come back
	Previous      int32 // previous epoch, in case the response with Epoch was lost
	State         MemberState
	TopologyEpoch int32
	Process       string // the instance of the application that the member is a thread of
	Rack          string
	Host          string // interactive query endpoint, or ""
	Port          uint16
	Tags          []KV

	// Assigned is the current assignment, and Revoking awaits the member's acknowledgement of
	// revocation. The member holds both. Target is the target assignment.
	Assigned, Revoking, Target Tasks
}

// taskEpoch returns the assignment epoch of the active task that reads a partition, or false if the
// member does not hold it.
func (m *StreamsMember) taskEpoch(t *Topology, topic string, partition int32) (since int32, ok bool) {
	for i := range t.Subtopologies {
		if s := &t.Subtopologies[i]; s.reads(topic) {
			task := Task{s.ID, partition}
			since, ok = m.Assigned.Active.Given(task)
			if !ok {
				since, ok = m.Revoking.Active.Given(task)
			}
			return since, ok
		}
	}
	return 0, false
}

// Task is the work on one partition of the topics of a subtopology.
type Task struct {
	Subtopology string
	Partition   int32
}

// CompareTasks is the order of a TaskSet.
func CompareTasks(a, b Task) int {
	return cmp.Or(cmp.Compare(a.Subtopology, b.Subtopology), cmp.Compare(a.Partition, b.Partition))
}

// GivenTask is a task with its assignment epoch, which is 0 in targets.
type GivenTask struct {
	Task
	Since int32
}

// TaskSet is a sorted set of tasks. It must not be modified once shared.
type TaskSet []GivenTask

// Given returns a task's assignment epoch, or false if it is not in the set.
func (s TaskSet) Given(t Task) (since int32, ok bool) {
	i, ok := slices.BinarySearchFunc(s, t, func(g GivenTask, t Task) int { return CompareTasks(g.Task, t) })
	if !ok {
		return 0, false
	}
	return s[i].Since, true
}

// Has reports whether a task is in the set.
func (s TaskSet) Has(t Task) bool {
	_, ok := s.Given(t)
	return ok
}

// Equal compares the tasks, not the epochs.
func (s TaskSet) Equal(o TaskSet) bool {
	return slices.EqualFunc(s, o, func(a, b GivenTask) bool { return a.Task == b.Task })
}

// NewTaskSet returns a set of tasks with assignment epoch since.
func NewTaskSet(since int32, tasks ...Task) TaskSet {
	var s TaskSet
	for _, t := range tasks {
		s = append(s, GivenTask{t, since})
	}
	return s.Sorted()
}

// Sorted sorts s in place and keeps the first of any duplicates.
func (s TaskSet) Sorted() TaskSet {
	slices.SortStableFunc(s, func(a, b GivenTask) int { return CompareTasks(a.Task, b.Task) })
	return slices.CompactFunc(s, func(a, b GivenTask) bool { return a.Task == b.Task })
}

// Tasks holds a member's tasks by role.
type Tasks struct {
	Active  TaskSet
	Standby TaskSet
}

// Equal compares the tasks, not the epochs.
func (t Tasks) Equal(o Tasks) bool { return t.Active.Equal(o.Active) && t.Standby.Equal(o.Standby) }

// Empty reports whether there are no tasks.
func (t Tasks) Empty() bool { return len(t.Active)+len(t.Standby) == 0 }

// streamsRow is the streams part of a group after a put: a delta may leave the topology out.
func streamsRow(old *Group, c *statepb.PutGroup) *StreamsGroup {
	m := c.Streams
	if m == nil {
		return nil
	}
	g := &StreamsGroup{Assigned: m.Assigned, Ready: m.Ready, Standbys: m.Standbys, Description: m.Description}
	switch {
	case m.Topology != nil:
		g.Topology = topologyRow(m.Topology)
	case old != nil && old.Streams != nil:
		g.Topology = old.Streams.Topology
		if len(g.Description) == 0 {
			g.Description = old.Streams.Description
		}
	default:
		g.Topology = &Topology{}
	}
	return g
}

func topologyRow(m *statepb.StreamsTopology) *Topology {
	internal := func(ts []*statepb.StreamsTopic) (out []AppTopic) {
		for _, t := range ts {
			out = append(out, AppTopic{t.Name, t.Partitions, int16(t.Replication), pairsRow(t.Configs)})
		}
		return out
	}
	t := &Topology{Epoch: m.Epoch}
	for _, s := range m.Subtopologies {
		row := Subtopology{
			ID:           s.Id,
			Sources:      s.Sources,
			Sinks:        s.Sinks,
			Repartitions: internal(s.Repartitions),
			Changelogs:   internal(s.Changelogs),
		}
		for _, c := range s.Copartitions {
			row.Copartitioned = append(row.Copartitioned, c.Topics)
		}
		t.Subtopologies = append(t.Subtopologies, row)
	}
	return t
}

func streamsMemberRow(m *statepb.StreamsMember) *StreamsMember {
	if m == nil {
		return nil
	}
	return &StreamsMember{
		Epoch:         m.Epoch,
		Previous:      m.Previous,
		State:         MemberState(m.State),
		TopologyEpoch: m.TopologyEpoch,
		Process:       m.Process,
		Rack:          m.Rack,
		Host:          m.Host,
		Port:          uint16(m.Port),
		Tags:          pairsRow(m.Tags),
		Assigned:      tasksRow(m.Assigned),
		Revoking:      tasksRow(m.Revoking),
		Target:        tasksRow(m.Target),
	}
}

func tasksRow(m *statepb.StreamsTasks) Tasks {
	set := func(ts []*statepb.StreamsTask) (out TaskSet) {
		for _, t := range ts {
			out = append(out, GivenTask{Task{t.Subtopology, t.Partition}, t.Since})
		}
		return out
	}
	return Tasks{set(m.GetActive()), set(m.GetStandby())}
}

func pairsRow(es []*statepb.ConfigEntry) (out []KV) {
	for _, e := range es {
		out = append(out, KV{e.Name, e.Value})
	}
	return out
}
