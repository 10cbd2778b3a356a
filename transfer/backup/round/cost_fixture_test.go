package round

import (
	"context"
	"sync"
	"time"

	"github.com/klauspost/compress/s2"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/partition/record"
	"github.com/barnabas-mq/barnabas/partition/tier"
	"github.com/barnabas-mq/barnabas/transfer/backup/store"
	"github.com/barnabas-mq/barnabas/transfer/backup/store/storetest"
)

// meteredStore counts bytes. It compresses objects, so that days of uniform records fit in memory.
type meteredStore struct {
	*storetest.Memory
	mu       sync.Mutex
	sizes    map[string]int64 // of the objects that Put has stored, before compression
	uploaded int64
}

func (m *meteredStore) size(key string) (size int64, compressed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	size, compressed = m.sizes[key]
	return size, compressed
}

func (m *meteredStore) Put(ctx context.Context, key string, data []byte) error {
	m.mu.Lock()
	m.sizes[key] = int64(len(data))
	m.uploaded += int64(len(data))
	m.mu.Unlock()
	return m.Memory.Put(ctx, key, s2.EncodeSnappy(nil, data))
}

func (m *meteredStore) Get(ctx context.Context, key string) ([]byte, error) {
	data, err := m.Memory.Get(ctx, key)
	if _, compressed := m.size(key); err != nil || !compressed {
		return data, err
	}
	return s2.Decode(nil, data)
}

func (m *meteredStore) ReadAt(ctx context.Context, key string, p []byte, offset int64) error {
	data, err := m.Get(ctx, key)
	if err == nil {
		copy(p, data[offset:])
	}
	return err
}

func (m *meteredStore) List(ctx context.Context, prefix string, visit func(store.Object) error) error {
	return m.Memory.List(ctx, prefix, func(o store.Object) error {
		if size, compressed := m.size(o.Key); compressed {
			o.Size = size
		}
		return visit(o)
	})
}

func (m *meteredStore) retained() (bytes int64) {
	for _, key := range m.Keys("") {
		size, _ := m.size(key)
		bytes += size
	}
	return bytes
}

// generatedLog is a tier.Log that builds its batches when they are read. Each has one record.
type generatedLog struct {
	value      []byte
	timestamps []int64 // by offset
	codecs     *record.Codecs
}

func (l *generatedLog) appendBatch(to []byte, offset id.Offset) []byte {
	out := must(l.codecs.Build(to, record.PlainHeader(), []record.Record{{Timestamp: l.timestamps[offset], Value: l.value}}))
	record.Batch(out[len(to):]).Assign(offset, 0)
	return out
}

func (l *generatedLog) end() id.Offset { return id.Offset(len(l.timestamps)) }

func (l *generatedLog) bytes() int64 {
	if l.end() == 0 {
		return 0
	}
	return int64(l.end()) * int64(len(l.appendBatch(nil, 0)))
}

func (l *generatedLog) produce(batches int, at time.Time) {
	for range batches {
		l.timestamps = append(l.timestamps, at.UnixMilli())
	}
}

func (l *generatedLog) Read(from, upTo id.Offset, maxBytes int, buf []byte) (tier.Batches, error) {
	out := tier.Batches{Data: l.appendBatch(buf[:0], from), End: from + 1, ModTime: l.timestamps[l.end()-1]}
	for size := len(out.Data); out.End < upTo && len(out.Data)+size <= maxBytes; out.End++ {
		out.Data = l.appendBatch(out.Data, out.End)
	}
	return out, nil
}

func (l *generatedLog) Segments() []tier.LocalSegment {
	return []tier.LocalSegment{{End: l.end(), Bytes: l.bytes()}}
}

func (*generatedLog) Producers(id.Offset) ([]byte, error) { return nil, nil }
func (*generatedLog) EpochAt(id.Offset) id.LeaderEpoch    { return 0 }
func (*generatedLog) Compaction() (_, _ id.Offset)        { return 0, 0 }

// generatedTopic is a tier.Source with one topic.
type generatedTopic []*generatedLog

func (g generatedTopic) Cut(_ id.TopicID, partition int32, _ id.Index) (*tier.Cut, error) {
	l := g[partition]
	return &tier.Cut{Stable: l.end(), End: l.end(), Log: l}, nil
}

func (generatedTopic) Restores() []tier.RestoreProgress { return nil }
