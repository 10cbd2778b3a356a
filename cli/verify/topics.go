package verify

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// topics is the workload that creates and deletes topics.
type topics struct {
	*load
	// Owned by makeAndDelete while it runs. A false value means an unknown outcome.
	made, deleted map[string]bool
}

const topicPartitions = 2

func (ts *topics) start(context.Context) error {
	ts.made, ts.deleted = map[string]bool{}, map[string]bool{}
	ts.writers.wg.Go(ts.makeAndDelete)
	return nil
}

// makeAndDelete creates topics and deletes all but about the square root of their number, so that
// long runs do not fill the cluster.
func (ts *topics) makeAndDelete() {
	ctx, between := ts.writers.ctx, ts.paced(200)
	if ts.o.Topics > 0 {
		between = time.Second / time.Duration(ts.o.Topics)
	}
	for i, kept := 0, 0; clock.Sleep(ctx, between); i++ {
		name := fmt.Sprint(ts.name, "-topic-", i)
		asked, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		err := ts.createTopic(asked, name, topicPartitions, nil)
		ts.made[name] = err == nil
		if i >= kept*kept {
			kept++
		} else if err == nil {
			done, err := ts.admin.DeleteTopics(asked, name)
			ts.deleted[name] = err == nil && done.Error() == nil
		}
		cancel()
	}
}

// verify checks that created topics exist with all their partitions, and that deleted ones do not.
func (ts *topics) verify(ctx context.Context, v *Verdict) error {
	var there kadm.TopicDetails
	err := ts.retry(ctx, func() (err error) {
		asked, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		there, err = ts.admin.ListTopics(asked)
		return err
	})
	if err != nil {
		v.Faults = append(v.Faults, check.Fault{Rule: "unanswered", What: fmt.Sprintf("list topics: %v", err)})
		return nil
	}
	for name, made := range ts.made {
		if made {
			v.TopicsMade++
		}
		// asked means that a deletion was requested. If its outcome is unknown, the topic may exist or not.
		deleted, asked := ts.deleted[name]
		t, is := there[name]
		is = is && !errors.Is(t.Err, kerr.UnknownTopicOrPartition)
		switch {
		case made && !asked && !is:
			v.Faults = append(v.Faults, check.Fault{Rule: "topic lost", What: name + " was created but does not exist"})
		case deleted && is:
			v.Faults = append(v.Faults, check.Fault{Rule: "topic came back", What: name + " was deleted but still exists"})
		case is && t.Err == nil && len(t.Partitions) != topicPartitions:
			v.Faults = append(v.Faults, check.Fault{
				Rule: "wrong partitions",
				What: fmt.Sprintf("%s has %d partitions, but was created with %d", name, len(t.Partitions), topicPartitions),
			})
		}
	}
	return nil
}

func (ts *topics) left() (left leftovers) {
	for name := range ts.made {
		if !ts.deleted[name] {
			left.topics = append(left.topics, name)
		}
	}
	return left
}
