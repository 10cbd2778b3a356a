package verify

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// topics are those that an administrator made and deleted; false: nobody said whether it is done.
type topics struct {
	mu      sync.Mutex
	made    map[string]bool
	deleted map[string]bool
}

func (t *topics) note(in *map[string]bool, name string, sure bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if *in == nil {
		*in = map[string]bool{}
	}
	(*in)[name] = sure
}

// left are the topics that may be there.
func (t *topics) left() (names []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name := range t.made {
		if !t.deleted[name] {
			names = append(names, name)
		}
	}
	return names
}

const topicPartitions = 2

// makeTopics makes topics, and deletes them. It keeps ever fewer, so that a run of days does not fill the cluster.
func (r *Run) makeTopics() {
	ctx, between := r.writers.ctx, r.paced(200)
	if r.o.Topics > 0 {
		between = time.Second / time.Duration(r.o.Topics)
	}
	for i, kept := 0, 0; pause(ctx, between); i++ {
		name := fmt.Sprint(r.name, "-topic-", i)
		asked, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		_, err := r.admin.CreateTopic(asked, topicPartitions, r.o.Replicas, nil, name)
		r.topics.note(&r.topics.made, name, err == nil)
		if i >= kept*kept {
			kept++
		} else if err == nil {
			done, err := r.admin.DeleteTopics(asked, name)
			r.topics.note(&r.topics.deleted, name, err == nil && done.Error() == nil)
		}
		cancel()
	}
}

// movePartitions reassigns one partition after the other. Half of them first lose a replica, but only for a moment: such a partition may fall
// below min.insync.replicas at any fault.
func (r *Run) movePartitions() {
	ctx, random := r.writers.ctx, r.random("moves")
	for pause(ctx, r.paced(200)) {
		partition := random.Int32N(r.o.Partitions)
		if random.IntN(2) == 0 {
			r.move(partition, r.o.Replicas-1, random)
			pause(ctx, time.Second)
		}
		for !r.move(partition, r.o.Replicas, random) && pause(ctx, time.Second) {
		}
	}
}

func (r *Run) move(partition int32, replicas int16, random *rand.Rand) (begun bool) {
	ctx, cancel := context.WithTimeout(r.writers.ctx, 10*time.Second)
	defer cancel()
	brokers, err := r.admin.ListBrokers(ctx)
	ids := brokers.NodeIDs()
	if err != nil || len(ids) < int(r.o.Replicas) { // some are away, and the rest is needed
		return false
	}
	random.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	req := kadm.AlterPartitionAssignmentsReq{}
	req.Assign(r.records, partition, ids[:replicas])
	moved, err := r.admin.AlterPartitionAssignments(ctx, req)
	if begun = err == nil && moved.Error() == nil; begun {
		r.ledger.moved()
	}
	return begun
}

// judgeTopics: what was made is there as a whole, what was deleted is not.
func (r *Run) judgeTopics(ctx context.Context, v *Verdict) (faults []check.Fault) {
	var there kadm.TopicDetails
	for begun := time.Now(); ; {
		asked, cancel := context.WithTimeout(ctx, 10*time.Second)
		var err error
		there, err = r.admin.ListTopics(asked)
		cancel()
		if err == nil {
			break
		}
		if time.Since(begun) > r.o.Patience || !pause(ctx, 100*time.Millisecond) {
			return []check.Fault{{Rule: "unanswered", What: fmt.Sprintf("which topics there are: %v", err)}}
		}
	}
	r.topics.mu.Lock()
	defer r.topics.mu.Unlock()
	for name, made := range r.topics.made {
		if made {
			v.TopicsMade++
		}
		deleted, asked := r.topics.deleted[name]
		t, is := there[name]
		is = is && !errors.Is(t.Err, kerr.UnknownTopicOrPartition)
		switch {
		case made && !asked && !is:
			faults = append(faults, check.Fault{Rule: "topic lost", What: name + " was made and is not there"})
		case deleted && is:
			faults = append(faults, check.Fault{Rule: "topic came back", What: name + " was deleted and is there"})
		case is && t.Err == nil && len(t.Partitions) != topicPartitions:
			faults = append(faults, check.Fault{Rule: "wrong partitions", What: fmt.Sprintf("%s has %d partitions, and was made with %d", name, len(t.Partitions), topicPartitions)})
		}
	}
	return faults
}

// watchMarks asks for a mark of each partition, again and again.
func (r *Run) watchMarks(name string, list func(context.Context, ...string) (kadm.ListedOffsets, error), topic string) {
	marks := check.Marks{Name: name}
	for pause(r.writers.ctx, r.paced(20)) {
		ctx, cancel := context.WithTimeout(r.writers.ctx, 5*time.Second)
		told, _ := list(ctx, topic) // some brokers may have answered
		cancel()
		told.Each(func(o kadm.ListedOffset) {
			if o.Err != nil {
				return
			}
			if f, ok := marks.Told(check.Place{Topic: o.Topic, Partition: o.Partition, Offset: o.Offset}); !ok {
				r.ledger.fault(f)
			}
		})
	}
}
