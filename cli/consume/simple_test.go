package consume

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/records"
)

// fetched returns a fetch in which partition i has the offsets[i].
func fetched(offsets ...[]int64) kgo.Fetches {
	topic := kgo.FetchTopic{Topic: "t"}
	for i, ofPartition := range offsets {
		p := kgo.FetchPartition{Partition: int32(i)}
		for _, offset := range ofPartition {
			p.Records = append(p.Records, &kgo.Record{Topic: "t", Partition: p.Partition, Offset: offset})
		}
		topic.Partitions = append(topic.Partitions, p)
	}
	return kgo.Fetches{{Topics: []kgo.FetchTopic{topic}}}
}

func TestFetchedRecordsArePrintedWithinTheirSpans(t *testing.T) {
	for name, c := range map[string]struct {
		exitAtEnd     bool
		count         int64
		fetches       kgo.Fetches
		printed, left string
		done          bool
	}{
		"no end":             {false, 0, fetched([]int64{1, 2, 3}), "0:1 0:2 0:3 ", "map[{t 0}:{0 2} {t 1}:{0 5}]", false},
		"one span ends":      {true, 0, fetched([]int64{1, 2, 3}, []int64{2}), "0:1 1:2 ", "map[{t 1}:{3 5}]", false},
		"all spans end":      {true, 0, fetched([]int64{1}, []int64{4}), "0:1 1:4 ", "map[]", true},
		"nothing wanted":     {true, 0, fetched(nil, nil, []int64{0}), "", "map[{t 0}:{0 2} {t 1}:{0 5}]", false},
		"count within":       {false, 1, fetched([]int64{0, 1}, []int64{0}), "0:0 ", "map[{t 0}:{0 2} {t 1}:{0 5}]", true},
		"count at last item": {false, 2, fetched([]int64{0, 1}), "0:0 0:1 ", "map[{t 0}:{0 2} {t 1}:{0 5}]", true},
	} {
		var out strings.Builder
		printer, err := records.NewPrinter(&out, "%p:%o ", c.count)
		if err != nil {
			t.Fatal(err)
		}
		spans := map[topicPartition]span{{"t", 0}: {0, 2}, {"t", 1}: {0, 5}}
		result := consumeOptions{exitAtEnd: c.exitAtEnd}.printFetched(c.fetches, spans, printer)
		if err := printer.Close(); err != nil {
			t.Fatal(err)
		}
		if out.String() != c.printed || fmt.Sprint(spans) != c.left || errors.Is(result, errConsumeDone) != c.done {
			t.Errorf("%s: printed %q, left %v, returned %v", name, out.String(), spans, result)
		}
	}
}
