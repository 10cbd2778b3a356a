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

// Tail is zero if the last batch is gone, may be compacted, or cannot be read. Mostly it needs no disk.
func (l *Log) Tail() Tail {
	v := l.view.Load()
	if v.active.tail.End == v.end && v.end > max(v.start, l.ReplacedBy()) {
		return v.active.tail
	}
	return l.readTail(v.end)
}

// Contradicts says that this log has a different batch in the place of another replica's tail. It is false if the batch here is gone, compacted or damaged.
func (l *Log) Contradicts(t Tail) bool {
	if t.End == 0 || t == l.view.Load().active.tail {
		return false
	}
	own := l.readTail(t.End) // what is remembered may be from a header that was not checked
	return own.End > 0 && own != t
}

// readTail reads and checks the batch that has the record before end.
func (l *Log) readTail(end id.Offset) Tail {
	if end <= l.ReplacedBy() {
		return Tail{}
	}
	data, err := l.Read(Fetch{Offset: end - 1, UpTo: All, MinOneBatch: true})
	if err != nil || len(data) == 0 || end <= l.ReplacedBy() { // asked again: a compaction may run
		return Tail{}
	}
	return tailOf(data)
}
