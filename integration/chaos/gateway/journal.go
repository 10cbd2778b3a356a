package gateway

import (
	"slices"
	"sync"
	"time"
)

// Partition is a partition as one consumer group sees it.
type Partition struct {
	Group, Topic string
	Number       int32
}

// Outcome is the result of a commit.
type Outcome int

// The outcomes.
const (
	Unanswered Outcome = iota // it may have taken effect
	Accepted
	Rejected
)

// Ownership says whether a member had a partition when it committed an offset for it.
type Ownership int

// The kinds of ownership.
const (
	Unassigned Ownership = iota // the group has never assigned the partition to an instance
	Owned
	NotOwned
)

// Commit is an offset that an instance sent to the cluster.
type Commit struct {
	Offset         int64
	Sent, Answered time.Time
	Outcome        Outcome
	Transactional  bool // its transaction may have been aborted
	Instance       string
	Member         string // empty if the instance is no member of the group
	Ownership      Ownership
	Owner          string // the instance that had the partition, if any
}

// Change is the claim or the release of a partition by an instance.
type Change struct {
	At       time.Time
	Instance string
	Claimed  bool
}

// holder can own partitions. Its ID is that of a member of a Kafka group, or of a ZooKeeper session.
type holder struct{ instance, id string }

// Journal records what the gateways of a run have seen. Its zero value is ready for use.
type Journal struct {
	mu          sync.Mutex
	partitions  map[Partition]*partitionLog
	disruptions map[string][]time.Time // by instance
}

type partitionLog struct {
	owner   holder // zero while it has none
	changes []Change
	commits []*Commit
}

func (j *Journal) logLocked(p Partition) *partitionLog {
	if j.partitions == nil {
		j.partitions = map[Partition]*partitionLog{}
	}
	if j.partitions[p] == nil {
		j.partitions[p] = &partitionLog{}
	}
	return j.partitions[p]
}

// Commits returns the commits of a partition in the order in which they were sent.
func (j *Journal) Commits(p Partition) (commits []Commit) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, c := range j.logLocked(p).commits {
		commits = append(commits, *c)
	}
	return commits
}

// Changes returns the changes of a partition's owner in the order of time.
func (j *Journal) Changes(p Partition) []Change {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.logLocked(p).changes)
}

// Disruptions returns when the cluster closed a connection of the instance, rejected its records, or was slow to
// respond to it.
func (j *Journal) Disruptions(instance string) []time.Time {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.disruptions[instance])
}

func (j *Journal) noteDisruption(instance string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.disruptions == nil {
		j.disruptions = map[string][]time.Time{}
	}
	j.disruptions[instance] = append(j.disruptions[instance], time.Now())
}

// claim gives partitions to a holder, whoever had them before.
func (j *Journal) claim(h holder, partitions ...Partition) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, p := range partitions {
		log := j.logLocked(p)
		if log.owner != h {
			log.owner = h
			log.changes = append(log.changes, Change{At: time.Now(), Instance: h.instance, Claimed: true})
		}
	}
}

// release takes the selected partitions from a holder.
func (j *Journal) release(h holder, selected func(Partition) bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for p, log := range j.partitions {
		if log.owner == h && selected(p) {
			log.owner = holder{}
			log.changes = append(log.changes, Change{At: time.Now(), Instance: h.instance})
		}
	}
}

// allBut selects the partitions that are not among those kept.
func allBut(kept ...Partition) func(Partition) bool {
	return func(p Partition) bool { return !slices.Contains(kept, p) }
}

// commit records a commit that is being sent. If the holder has no ID, any member of its instance may own the
// partition. The result records the response.
func (j *Journal) commit(p Partition, by holder, c Commit) (answered func(accepted bool)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	log := j.logLocked(p)
	c.Sent, c.Instance, c.Owner = time.Now(), by.instance, log.owner.instance
	if by.id == "" {
		by.id = log.owner.id
	}
	switch {
	case log.changes == nil:
		c.Ownership = Unassigned
	case log.owner == by:
		c.Ownership = Owned
	default:
		c.Ownership = NotOwned
	}
	log.commits = append(log.commits, &c)
	return func(accepted bool) {
		j.mu.Lock()
		defer j.mu.Unlock()
		c.Answered, c.Outcome = time.Now(), Rejected
		if accepted {
			c.Outcome = Accepted
		}
	}
}
