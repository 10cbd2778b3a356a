package partition

import (
	"errors"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
)

// A leader that learns of several commits at once still separates them in the order of the metadata log.
func TestEndAtSeparatesCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, Config{})
		c.createTopic("t", 1, []int32{1, 2, 3})
		b, writers := c.leader("t", 0), []*writer{c.writer("c"), c.writer("b"), c.writer("a")}
		for _, w := range writers {
			w.add("t", 0)
			if err := w.write(b, "t", 0, w.id); err != nil {
				t.Fatal(err)
			}
		}
		indexes := []id.Index{c.view().Index()}
		b.holdMetadata(true)
		for _, w := range writers {
			w.end(true)
			indexes = append(indexes, c.view().Index())
		}
		if at, err := b.m.ListOffset("t", 0, kafkaext.EndAt(indexes[1]), -1, ReadUncommitted); !errors.Is(err, ErrOffsetNotAvailable) {
			t.Errorf("before the markers: %v, %v", at, err)
		}
		b.holdMetadata(false)
		for _, w := range writers {
			eventually(t, "the marker", w.completed)
		}
		synctest.Wait()
		for i, index := range indexes {
			if at, err := b.m.ListOffset("t", 0, kafkaext.EndAt(index), -1, ReadUncommitted); err != nil || at.Offset != id.Offset(3+i) {
				t.Errorf("after %d commits: %v, %v", i, at, err)
			}
		}
		c.elect("t", 0, 2)
		eventually(t, "a refusal by the next leader", func() bool {
			_, err := c.brokers[2].m.ListOffset("t", 0, kafkaext.EndAt(indexes[1]), -1, ReadUncommitted)
			return errors.Is(err, ErrOffsetOutOfRange)
		})
	})
}
