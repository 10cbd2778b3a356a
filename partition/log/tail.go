package log

import (
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// Tail names the last batch of a log by its content. Two logs are compared by their leader epochs, but no checksum covers those: after
// a changed bit, a log may seem to match another one. The zero value names no batch.
type Tail struct {
	End id.Offset
	Sum uint32
}

func tailOf(b record.Batch) Tail { return Tail{b.LastOffset() + 1, b.CRC()} }

// ScannedTail is the last batch whose header Open has taken a leader epoch from. It is zero if compaction may have rewritten that batch.
func (l *Log) ScannedTail() Tail {
	if l.scannedTail.End <= l.ReplacedBy() {
		return Tail{}
	}
	return l.scannedTail
}

// Contradicts says that this log has a different batch in the place of another replica's tail. It is false if the batch here is gone, compacted or damaged.
func (l *Log) Contradicts(t Tail) bool {
	if t.End == 0 {
		return false
	}
	data, err := l.Read(Fetch{Offset: t.End - 1, UpTo: All, MinOneBatch: true})
	if err != nil || len(data) == 0 || t.End <= l.ReplacedBy() { // asked after the read: a compaction may run
		return false
	}
	return tailOf(data) != t
}
