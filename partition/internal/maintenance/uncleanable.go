package maintenance

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/internal/replica"
)

// uncleanableAfter is the number of consecutive failed compactions from which a log is reported.
const uncleanableAfter = 3

// Uncleanable is a log whose compaction keeps failing, and the latest error.
type Uncleanable struct {
	id.TopicPartition
	Err error
}

// failedCompactions counts the consecutive failures of each replica. The zero value is ready.
type failedCompactions struct {
	mu        sync.Mutex
	byReplica map[*replica.Replica]failedCompaction
}

type failedCompaction struct {
	times int
	err   error
}

func (f *failedCompactions) add(r *replica.Replica, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byReplica == nil {
		f.byReplica = map[*replica.Replica]failedCompaction{}
	}
	f.byReplica[r] = failedCompaction{f.byReplica[r].times + 1, err}
}

// forget is for a replica that has been compacted, or no longer needs to be.
func (f *failedCompactions) forget(r *replica.Replica) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.byReplica, r)
}

func (f *failedCompactions) all() map[*replica.Replica]failedCompaction {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.byReplica)
}

// forgetObsoleteFailures drops the replicas that have left this broker, or whose topic is no longer compacted.
func (j *Jobs) forgetObsoleteFailures() {
	for r := range j.failed.all() {
		if j.replicas.Find(r.ID) != r || !r.Config().Compacts {
			j.failed.forget(r)
		}
	}
}

// Uncleanable lists the logs whose compaction keeps failing, by topic and partition.
func (j *Jobs) Uncleanable() (logs []Uncleanable) {
	for r, f := range j.failed.all() {
		if f.times >= uncleanableAfter {
			logs = append(logs, Uncleanable{r.ID, f.err})
		}
	}
	slices.SortFunc(logs, func(a, b Uncleanable) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return logs
}
