package verify

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
)

// owners records the intervals in which members provably owned partitions. An evicted member finds
// out late, but its commits are rejected. An interval therefore runs from the response to the first
// commit until the last successful commit was sent.
type owners struct {
	mu  sync.Mutex
	now map[held]*tenure
	all []*tenure
}

// held identifies a member's hold on a partition. owners.now has the latest tenure of each, and owners.all
// those in which a commit has succeeded.
type held struct {
	member, topic string
	partition     int32
}

// tenure is one interval. From is zero until its first commit. After only one commit, To precedes From, so
// the interval overlaps no other.
type tenure struct {
	check.Ownership
	memberID string // an evicted client may rejoin with a new ID and briefly keep its partitions
}

func newOwners() *owners { return &owners{now: map[held]*tenure{}} }

// assigned starts new intervals. Revocations need no handling, since the member stops committing
// those partitions.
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

// commit commits the member's offsets, and extends its intervals on success.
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

func (o *owners) verify() []check.Fault {
	o.mu.Lock()
	defer o.mu.Unlock()
	var owned []check.Ownership
	for _, t := range o.all {
		owned = append(owned, t.Ownership)
	}
	return check.OneOwner(owned, 0)
}
