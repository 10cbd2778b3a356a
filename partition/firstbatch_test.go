package partition

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestFirstBatchIsNotOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, Config{})
		c.createTopic("other", 1, []int32{1})
		b := c.leader("other", 0)
		create := func(topicID byte) {
			c.createTopic("t", topicID, []int32{1})
			eventually(t, "the log opens", func() bool { return b.m.Leads("t", 0) == nil })
		}
		send := func(what string, producer int64, sequence int32, want error) {
			t.Helper()
			if err := b.produce("t", 0, -1, time.Second, batchWith(t, idempotent(producer, 0, sequence), "x")).Err; !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", what, err, want)
			}
		}
		send("before the topic exists", 101, 0, ErrUnknownTopicOrPartition)
		send("another producer before the topic exists", 105, 0, ErrUnknownTopicOrPartition)
		create(2)
		send("the successor of a refused batch, in an empty log", 101, 1, ErrOutOfOrderSequence)
		send("a producer that continues from a log that this broker never saw", 102, 5, nil)
		send("the successor of a refused batch, in a log with records", 101, 1, ErrOutOfOrderSequence)
		send("the retry of the refused batch", 101, 0, nil)
		send("the retry of its successor", 101, 1, nil)
		send("a producer whose state may have expired", 103, 7, nil)

		for producer, what := range map[int64]string{104: "an oversized record", 105: "a retry that was too large"} {
			large := batchWith(t, idempotent(producer, 0, 0), strings.Repeat("x", 2<<20))
			if err := b.produce("t", 0, -1, time.Second, large).Err; !errors.Is(err, record.ErrTooLarge) {
				t.Fatal(err)
			}
			send("the successor of "+what, producer, 1, nil)
		}

		ofJava111 := AppendItem{Topic: "t", Records: batchWith(t, idempotent(106, 0, 0), strings.Repeat("x", 2<<20)), Version: 5}
		if err := b.m.Append(t.Context(), []AppendItem{ofJava111}, -1, time.Second)[0].Err; !errors.Is(err, record.ErrTooLarge) {
			t.Fatal(err)
		}
		send("a batch that its producer is going to renumber", 106, 1, ErrOutOfOrderSequence)
		send("the renumbered batch", 106, 0, nil)

		w := c.writer("w")
		w.add("t", 0)
		h := idempotent(w.producer.ID, w.producer.Epoch, 1)
		h.Transactional = true
		for i, want := range []error{ErrOutOfOrderSequence, nil} {
			item := AppendItem{Topic: "t", Records: batchWith(t, h, "x"), Version: int16(12 - i), TransactionalID: w.id}
			if err := b.m.Append(t.Context(), []AppendItem{item}, -1, time.Second)[0].Err; !errors.Is(err, want) {
				t.Errorf("a transaction that begins with sequence 1 in Produce v%d: %v, want %v", item.Version, err, want)
			}
		}

		c.deleteTopic("t")
		create(3)
		send("a producer that continues in a recreated topic", 102, 6, nil)
		send("the same for a producer whose first batch needed a retry", 101, 2, nil)
	})
}
