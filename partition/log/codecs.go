package log

import (
	"errors"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/partition/record"
)

// maxPooledUnpack is the largest decompressed size, in bytes, that is handled concurrently. A 100
// KB batch may expand to 100 MB and dozens of clients may request it at once, so larger batches are
// decompressed one at a time.
const maxPooledUnpack = 16 << 20

// Unpacking is a pool of codecs that limits concurrent decompression by the number of CPUs.
//
// slots is the semaphore, and lent holds *loan values. A caller takes a slot only when it first needs to
// decompress or recompress.
type Unpacking struct {
	slots chan struct{}
	lent  sync.Pool
}

// ToAppend and ToRead are separate so that down-conversion for old clients cannot block producers.
var (
	ToAppend = newUnpacking()
	ToRead   = newUnpacking()
	large    sync.Mutex // serializes the batches above maxPooledUnpack, for all pools
)

// compactionCodecs lets compactions reuse encoders, each of which takes megabytes to create.
var compactionCodecs = sync.Pool{New: func() any { return record.NewCodecs(0) }}

// loan is the codecs of one call of WithCodecs.
type loan struct {
	codecs  *record.Codecs
	hasSlot bool // acquired on the first decompression
}

func newUnpacking() *Unpacking {
	u := &Unpacking{slots: make(chan struct{}, min(2*runtime.GOMAXPROCS(0), 32))}
	u.lent.New = func() any {
		l := &loan{codecs: record.NewCodecs(maxPooledUnpack)}
		l.codecs.BeforeUnpack = func() {
			if !l.hasSlot {
				u.slots <- struct{}{}
				l.hasSlot = true
			}
		}
		return l
	}
	return u
}

// WithCodecs calls fn with pooled codecs, and again with larger limits if it returns
// record.ErrTooLarge. fn must be repeatable, must not retain the codecs' buffers and must not wait
// for other goroutines.
func (u *Unpacking) WithCodecs(fn func(*record.Codecs) error) error {
	l := u.lent.Get().(*loan)
	err := fn(l.codecs)
	if l.hasSlot {
		l.hasSlot = false
		<-u.slots
	}
	u.lent.Put(l)
	if !errors.Is(err, record.ErrTooLarge) {
		return err
	}
	large.Lock()
	defer large.Unlock()
	defer releaseTimer.Reset(releaseAfter)
	return fn(record.NewCodecs(0))
}

// releaseTimer returns the memory of large batches to the OS after a quiet period. An idle broker
// triggers no garbage collection and would hold it for minutes.
var releaseTimer = time.AfterFunc(1<<62, debug.FreeOSMemory)

const releaseAfter = 5 * time.Second
