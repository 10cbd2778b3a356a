package kafkalog

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

func TestRetentionPreviewAtItsLimits(t *testing.T) {
	k := newBroker(t, 2)
	for range 2 {
		k.produce(1) // with the timestamps 1000 and 1001, and then 1002 and 1003
		k.roll()
	}
	size := int64(len(k.segments[1].bytes()))
	expired := func(limits map[id.TopicPartition]Retention) int {
		byTopic := map[string]Expired{}
		check(t, PreviewRetention(t.Context(), k.Dir, limits, time.UnixMilli(2000), byTopic))
		return byTopic[events.Topic].Segments
	}
	for limit, want := range map[Retention]int{
		{Ms: -1, Bytes: size + 1}: 0,
		{Ms: -1, Bytes: size}:     1, // Kafka deletes a segment if the rest reaches the limit
		{Ms: -1, Bytes: 0}:        2, // the empty active segment does not count
		{Ms: 999, Bytes: -1}:      0,
		{Ms: 998, Bytes: -1}:      1,
	} {
		if got := expired(map[id.TopicPartition]Retention{events: limit}); got != want {
			t.Errorf("%+v: %d segments expire, want %d", limit, got, want)
		}
	}
	if got := expired(nil); got != 0 {
		t.Errorf("%d segments of a replica without limits expire", got)
	}

	indexEntry := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, 1500), 0)
	k.writeSibling(k.segments[0], ".timeindex", indexEntry)
	if got := expired(map[id.TopicPartition]Retention{events: {Ms: 500, Bytes: -1}}); got != 0 {
		t.Errorf("%d segments expire, although the first one's time index is exactly at the limit", got)
	}
}
