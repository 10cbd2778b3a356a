package synctest

import (
	"sync"
	"testing"
	"time"
)

// Without LetTimePassUnderMutexes, each of these waits would stop the clock and hang the test.
func TestTimePassesUnderMutexes(t *testing.T) {
	LetTimePassUnderMutexes(t)
	Test(t, func(t *testing.T) {
		var plain sync.Mutex
		var rw sync.RWMutex
		for _, locks := range [][2]sync.Locker{{&plain, &plain}, {&rw, rw.RLocker()}, {rw.RLocker(), &rw}} {
			held, wanted, began := locks[0], locks[1], time.Now()
			held.Lock()
			time.AfterFunc(time.Hour, held.Unlock)
			wanted.Lock()
			waited := time.Since(began)
			wanted.Unlock()
			if waited != time.Hour {
				t.Errorf("waited %v", waited)
			}
		}
	})
}
