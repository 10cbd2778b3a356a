package verify

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// owners are the times in which members surely had partitions. A member that was put out of its group learns of that late, but its commits are refused.
// So a time begins with the answer to a first commit, and ends where the last one that was taken is sent.
type owners struct {
	mu  sync.Mutex
	now map[held]*tenure
	all []*tenure
}

type held struct {
	member, topic string
	partition     int32
}

type tenure struct {
	check.Ownership
	memberID string // a client that was put out may come back by another one, and keep its partitions for a moment
}

func newOwners() *owners { return &owners{now: map[held]*tenure{}} }

// assigned begins new times. Partitions that a member has given up need no note: it does not commit them.
func (o *owners) assigned(member string, client *kgo.Client, given map[string][]int32) {
	memberID, _ := client.GroupMetadata()
	o.mu.Lock()
	defer o.mu.Unlock()
	for topic, partitions := range given {
		for _, p := range partitions {
			o.now[held{member, topic, p}] = &tenure{check.Ownership{Owner: member, Topic: topic, Partition: p}, memberID}
		}
	}
}

// commit commits what a member has read.
func (o *owners) commit(ctx context.Context, member string, client *kgo.Client) error {
	offsets, asked := client.UncommittedOffsets(), time.Now()
	if err := client.CommitUncommittedOffsets(ctx); err != nil {
		return err
	}
	memberID, _ := client.GroupMetadata()
	o.mu.Lock()
	defer o.mu.Unlock()
	for topic, partitions := range offsets {
		for p := range partitions {
			t := o.now[held{member, topic, p}]
			if t == nil || t.memberID != memberID {
				continue
			}
			if t.To = asked; t.From.IsZero() {
				t.From, o.all = time.Now(), append(o.all, t)
			}
		}
	}
	return nil
}

func (o *owners) judge() []check.Fault {
	o.mu.Lock()
	defer o.mu.Unlock()
	var owned []check.Ownership
	for _, t := range o.all {
		owned = append(owned, t.Ownership)
	}
	return check.OneOwner(owned, 0)
}
