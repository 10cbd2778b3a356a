package record

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// logLines returns messages whose values resemble the lines of a JSON log.
func logLines(magic int8, count, size int) []message {
	r := rand.New(rand.NewPCG(1, 2))
	messages := make([]message, count)
	for i := range messages {
		var value []byte
		for len(value) < size {
			value = fmt.Appendf(value, `{"time":%d,"user":"u%d","path":"/items/%d","status":%d,"ms":%d}`,
				1700000000+r.IntN(100000), r.IntN(50000), r.IntN(1000000), 200+100*r.IntN(4), r.IntN(900))
		}
		messages[i] = message{offset: int64(i), magic: magic, timestamp: testNow + int64(i/10), value: value[:size]}
	}
	return messages
}

// BenchmarkOldTopic times both halves of the cost of a topic with old clients: the conversion of one
// request, and the check and conversion of a backlog of such requests.
func BenchmarkOldTopic(b *testing.B) {
	for _, shape := range []struct {
		codec       Codec
		count, size int
	}{
		{None, 1, 20}, {None, 1, 100}, {None, 200, 256}, {None, 1, 100_000},
		{Gzip, 1, 256}, {Gzip, 200, 256}, {Snappy, 1, 256}, {Snappy, 200, 256}, {LZ4, 1, 256}, {LZ4, 200, 256},
	} {
		for magic := range int8(2) {
			name := fmt.Sprintf("%v/%dx%d/magic%d", shape.codec, shape.count, shape.size, magic)
			payload := set(logLines(magic, shape.count, shape.size)...)
			if shape.codec != None {
				payload = set(wrap(b, shape.codec, message{offset: int64(shape.count - 1), magic: magic}, payload))
			}
			c, rules := NewCodecs(0), ProduceRules{Version: 2, MaxBatchBytes: 1 << 20, Now: testNow}
			b.Run(name+"/write", func(b *testing.B) {
				rules, buf := rules, make([]byte, 1<<20)
				rules.Buffer = func(size int) []byte { return buf[:size] }
				b.ReportAllocs()
				for b.Loop() {
					_, err := c.PrepareProduce(payload, rules)
					must(b, err)
				}
				b.ReportMetric(float64(b.Elapsed())/float64(b.N*shape.count), "ns/message")
			})
			b.Run(name+"/read", func(b *testing.B) {
				prepared, err := c.PrepareProduce(payload, rules)
				must(b, err)
				var backlog []byte
				messages := 0
				for ; len(backlog) < 256<<10; messages += shape.count {
					Batch(prepared.Batches).Assign(offset(messages), 0)
					backlog = append(backlog, prepared.Batches...)
				}
				buf := make([]byte, 0, 1<<20)
				b.ReportAllocs()
				for b.Loop() {
					for rest := backlog; len(rest) > 0 && err == nil; {
						var batch Batch
						batch, rest, _ = Next(rest)
						err = batch.Check()
					}
					must(b, err)
					_, err = c.DownConvert(buf, backlog, DownRules{Magic: magic, MaxBytes: cap(buf), Transient: true})
				}
				must(b, err)
				b.ReportMetric(float64(b.Elapsed())/float64(b.N*messages), "ns/message")
			})
		}
	}
}
