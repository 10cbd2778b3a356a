package zkconsumer_test

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/barnabastest"
	"github.com/barnabas-mq/barnabas/cli/zkconsumer"
)

func TestOffsetsThatWouldSkipRecordsAreNotCommitted(t *testing.T) {
	cluster := barnabastest.Start(t)
	p := newTestCluster(t, cluster.ZooKeeper()[0], cluster.Brokers()[0])
	p.produce(t, 1)
	admin := kadm.NewClient(p.producer)
	for _, c := range []struct {
		group               string
		flushErr            error
		recreate, committed bool
	}{{group: "normal", committed: true}, {group: "unflushed", flushErr: io.ErrClosedPipe}, {group: "recreated", recreate: true}} {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		member, err := zkconsumer.New(zkconsumer.Config{ZooKeeper: p.zookeeper, Group: c.group, Topics: map[string]int{topic: 1}, FromStart: true,
			Flush: func() error { return c.flushErr },
			Handle: func(context.Context, int, *kgo.Record) error {
				cancel() // the final commit follows this record
				if c.recreate {
					_, deleteErr := admin.DeleteTopic(t.Context(), topic)
					if _, err := admin.CreateTopic(t.Context(), parts, 1, nil, topic); err != nil {
						t.Error(deleteErr, err)
					}
				}
				return nil
			}})
		if err != nil {
			t.Fatal(err)
		}
		if err := member.Run(ctx); !errors.Is(err, c.flushErr) {
			t.Errorf("%s: %v", c.group, err)
		}
		if exists, _, err := p.zk.Exists("/consumers/" + c.group + "/offsets/" + topic + "/0"); err != nil || exists != c.committed {
			t.Errorf("%s: committed: %v, %v", c.group, exists, err)
		}
	}
}
