package log

import (
	"errors"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/partition/record"
)

// A batch of a hundred kilobytes may unpack to a hundred megabytes, and a few dozen clients may ask for it at once. So what is unpacked
// takes turns: as many at a time as there are processors to do it, each up to ordinary bytes, and of the larger ones a single one.
const maxPooledUnpack = 16 << 20

// Unpacking is who takes turns with whom.
type Unpacking struct {
	turns chan struct{}
	lent  sync.Pool
}

// ToAppend and ToRead do not wait for each other: a producer is not to stand still because many old clients read.
var (
	ToAppend, ToRead = newUnpacking(), newUnpacking()
	large            sync.Mutex
)

type loan struct {
	codecs *record.Codecs
	turn   bool // taken by the first batch that was unpacked
}

func newUnpacking() *Unpacking {
	u := &Unpacking{turns: make(chan struct{}, min(2*runtime.GOMAXPROCS(0), 32))}
	u.lent.New = func() any {
		l := &loan{codecs: record.NewCodecs(maxPooledUnpack)}
		l.codecs.BeforeUnpack = func() {
			if !l.turn {
				u.turns <- struct{}{}
				l.turn = true
			}
		}
		return l
	}
	return u
}

// WithCodecs lends codecs to fn, which is called once more when something is too large: it must not mind, nor keep what lives until the
// codecs' next use, nor wait for others.
func (u *Unpacking) WithCodecs(fn func(*record.Codecs) error) error {
	l := u.lent.Get().(*loan)
	err := fn(l.codecs)
	if l.turn {
		l.turn = false
		<-u.turns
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

// giveBack returns the memory of large batches to the system when no further one has come for a while. An idle broker would keep it for minutes: it
// makes no garbage, and so nothing is collected.
var releaseTimer = time.AfterFunc(1<<62, debug.FreeOSMemory)

const releaseAfter = 5 * time.Second
