package zkcompat

import (
	"slices"
	"sync"
)

// smallFrame is the largest frame that is exempt from MaxUnfinished.
const smallFrame = 4 << 10

// unfinished limits the memory of partially received frames. Over the limit, it closes the
// connection with the oldest one, since a healthy client completes a frame quickly.
type unfinished struct {
	limit int // bytes

	mu     sync.Mutex
	bytes  int
	frames []partialFrame // the oldest first
}

type partialFrame struct {
	of    *conn
	bytes int
}

// holds records the memory of c's partial frame, or 0 once that is complete or abandoned.
func (u *unfinished) holds(c *conn, bytes int) {
	for _, f := range u.note(c, bytes) {
		f.of.kill("request memory exhausted: this client has the oldest incomplete request")
	}
}

// note updates c's entry. It removes and returns the oldest frames that exceed the limit, whose connections
// the caller closes without holding mu.
func (u *unfinished) note(c *conn, bytes int) (evicted []partialFrame) {
	u.mu.Lock()
	defer u.mu.Unlock()
	i := slices.IndexFunc(u.frames, func(f partialFrame) bool { return f.of == c })
	if i < 0 {
		i, u.frames = len(u.frames), append(u.frames, partialFrame{of: c})
	}
	u.bytes += bytes - u.frames[i].bytes
	u.frames[i].bytes = bytes
	if bytes == 0 {
		u.frames = slices.Delete(u.frames, i, i+1)
	}
	for u.bytes > u.limit {
		u.bytes -= u.frames[0].bytes
		evicted = append(evicted, u.frames[0])
		u.frames = slices.Delete(u.frames, 0, 1)
	}
	return evicted
}
