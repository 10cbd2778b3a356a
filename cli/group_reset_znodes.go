package cli

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
)

// resetNonMembers repeats a reset of shared sides in ZooKeeper, for the partitions whose znode a client outside the
// group has written. A Kafka commit does not move such a client forward.
func (o resetOptions) resetNonMembers(ctx context.Context, group string, offsets kadm.Offsets) error {
	cl, err := o.Client(ctx, kgo.ClientID(kafkaext.ResetID))
	if err != nil {
		return err
	}
	defer cl.Close()
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Groups = []kmsg.OffsetFetchRequestGroup{{Group: group, MemberEpoch: -1}}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	var written kadm.Offsets
	for _, g := range resp.Groups {
		if err := kerr.ErrorForCode(g.ErrorCode); err != nil {
			return err
		}
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				reset, isReset := offsets.Lookup(t.Topic, p.Partition)
				if _, exists := kafkaext.NonMemberWrite(&p.UnknownTags); exists && isReset {
					written.Add(reset)
				}
			}
		}
	}
	if len(written) == 0 {
		return nil
	}
	o.side = zooKeeperSide
	return o.commit(ctx, cl, group, written)
}
