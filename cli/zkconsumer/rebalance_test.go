package zkconsumer_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/barnabastest"
	"github.com/barnabas-mq/barnabas/cli/zkconsumer"
)

// The next owner of a partition starts at the committed offset, so it would repeat the records of a
// member that released the partition without committing.
func TestOffsetsAreCommittedBeforeARebalanceReleasesPartitions(t *testing.T) {
	cluster := barnabastest.Start(t)
	p := newTestCluster(t, cluster.ZooKeeper()[0], cluster.Brokers()[0])
	p.produce(t, 1)
	for _, c := range []struct {
		group             string
		disableAutoCommit bool
		want              string
	}{
		{group: "automatic", want: "1"},
		{group: "manual", disableAutoCommit: true, want: ""},
	} {
		t.Run(c.group, func(t *testing.T) {
			for partition, got := range offsetsAtRebalance(t, p, c.group, c.disableAutoCommit) {
				if got != c.want {
					t.Errorf("partition %d is released at the offset %q, want %q", partition, got, c.want)
				}
			}
		})
	}
}

// offsetsAtRebalance lets a member consume one record of each partition, and then registers a second
// member. It returns the offset znodes as they are just before the first releases its partitions.
func offsetsAtRebalance(t *testing.T, p *testCluster, group string, disableAutoCommit bool) (offsets [parts]string) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	consumed := 0 // Assigned runs only while no Handle does
	rebalanced := false
	member, err := zkconsumer.New(zkconsumer.Config{
		ZooKeeper:          p.zookeeper,
		Group:              group,
		Topics:             map[string]int{topic: 1},
		FromStart:          true,
		SessionTimeout:     40 * time.Second,
		DisableAutoCommit:  disableAutoCommit,
		AutoCommitInterval: time.Hour,
		Handle: func(context.Context, int, *kgo.Record) error {
			consumed++
			if consumed != parts {
				return nil
			}
			registration := fmt.Appendf(nil, `{"version":1,"subscription":{%q:1},"pattern":"static"}`, topic)
			path := "/consumers/" + group + "/ids/" + group + "_second"
			_, err := p.zk.Create(path, registration, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
			return err
		},
		Assigned: func([]zkconsumer.Claim) {
			if consumed < parts || rebalanced {
				return
			}
			rebalanced = true
			for partition := range offsets {
				data, _, err := p.zk.Get(fmt.Sprintf("/consumers/%s/offsets/%s/%d", group, topic, partition))
				if err != nil && !errors.Is(err, zk.ErrNoNode) {
					t.Error(err)
				}
				offsets[partition] = string(data)
			}
			cancel()
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	err = member.Run(ctx)
	if !rebalanced {
		t.Fatalf("no rebalance after %d records: %v", consumed, err)
	}
	return offsets
}
