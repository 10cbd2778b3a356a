package record

import (
	"bytes"
	"testing"
)

func TestMessagesAreConvertedWithoutAllocating(t *testing.T) {
	for _, codec := range []Codec{None, Snappy} {
		payload := set(logLines(1, 50, 100)...)
		if codec != None {
			payload = set(wrap(t, codec, message{magic: 1}, payload))
		}
		c, buf := NewCodecs(0), make([]byte, 1<<20)
		rules := ProduceRules{Version: 2, MaxBatchBytes: 1 << 20, Buffer: func(size int) []byte { return buf[:size] }}
		allocations := testing.AllocsPerRun(10, func() {
			_, err := c.PrepareProduce(payload, rules)
			must(t, err)
		})
		if allocations > 0 {
			t.Errorf("%v: %v allocations", codec, allocations)
		}
	}
}

// A set that is too large for one batch is decoded again from that batch, which must lose nothing.
func TestSplitSetHasTheBatchesOfItsParts(t *testing.T) {
	messages := logLines(1, 40, 1000)
	messages[3].key, messages[4].key, messages[5].value, messages[6].timestamp = []byte{}, []byte("key"), nil, NoTimestamp
	for _, codec := range []Codec{None, Gzip, Snappy, LZ4} {
		for _, tsType := range []TimestampType{CreateTime, LogAppendTime} {
			rules := ProduceRules{Version: 2, MaxBatchBytes: 1 << 20, Now: testNow + 1000, TimestampType: tsType,
				Compression: Compression{Enforced: true, Codec: codec}}
			prepare := func(messages []message) []byte {
				prepared, err := NewCodecs(0).PrepareProduce(set(messages...), rules)
				must(t, err)
				return prepared.Batches
			}
			first, second := prepare(messages[:20]), prepare(messages[20:])
			Batch(second).Assign(20, -1)
			rules.MaxBatchBytes = max(len(first), len(second))
			if !bytes.Equal(prepare(messages), append(first, second...)) {
				t.Errorf("%v, timestamp type %d: the batches differ", codec, tsType)
			}
		}
	}
}
