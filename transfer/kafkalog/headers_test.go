package kafkalog

import (
	"maps"
	"path/filepath"
	"testing"

	"github.com/barnabas-mq/barnabas/partition/record"
)

func (l *liveLog) produceWithHeader(codec record.Codec) {
	records := []record.Record{{Timestamp: l.now}, {Offset: 1, Timestamp: l.now}}
	records[1].SetHeaders([]record.Header{{Key: "tenant", Value: []byte("seven")}})
	h := record.PlainHeader()
	h.Codec = codec
	b, err := record.NewCodecs(0).Build(nil, h, records)
	check(l.t, err)
	_, err = l.AppendAsLeader(b, l.epoch, l.now)
	check(l.t, err)
}

func expectLostHeaders(t *testing.T, r ExportReplica, want map[string]int64) {
	t.Helper()
	got, err := CountLostHeaders(t.Context(), []ExportReplica{r}, 0)
	check(t, err)
	if !maps.Equal(got, want) {
		t.Errorf("records that lose their headers: %v, want %v", got, want)
	}
}

func TestLostHeadersAreCountedAsAnExportCountsThem(t *testing.T) {
	l := newLiveLog(t, 1)
	l.produce(2)
	expectLostHeaders(t, l.replica, nil)
	l.produceWithHeader(record.None)
	l.roll()
	l.produceWithHeader(record.Gzip)
	expectLostHeaders(t, l.replica, map[string]int64{"events": 2})
	expectLostHeaders(t, l.replica, map[string]int64{"events": l.finish().Losses.Headers})
	l.replica.Format.Magic = 2
	expectLostHeaders(t, l.replica, nil)
}

// The node's log has a header in each segment, which shows where the reading begins.
func TestHeadersAreNotSoughtInKafkasOldSegments(t *testing.T) {
	l := newLiveLog(t, 1)
	for range 4 {
		l.produceWithHeader(record.None)
		l.roll()
	}
	for _, c := range []struct {
		formats []int8 // of Kafka's segments
		want    int64
	}{{[]int8{1, 1, 1}, 2}, {[]int8{0, 1, 2}, 3}, {[]int8{2, 2, 2}, 4}, {[]int8{2, 1, 1}, 4}} {
		k := newBroker(t, c.formats[0])
		for i, magic := range c.formats {
			if i > 0 {
				k.roll()
			}
			k.magic = magic
			k.produce(1)
		}
		l.replica.Adopted = filepath.Join(k.Source, "events-0")
		expectLostHeaders(t, l.replica, map[string]int64{"events": c.want})
	}
}
