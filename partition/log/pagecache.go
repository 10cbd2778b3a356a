package log

import (
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

const (
	keptInPageCache = 4 << 20 // stays cached for the consumers that arrive after a leader change
	evictionStep    = 2 << 20 // the largest folio on common systems; the kernel evicts only whole ones
)

// TrimPageCache advises the kernel to evict all but the end of the active segment. It is for synced logs that
// have no readers: appends then reuse the same few pages and do not displace those of other logs.
func (l *Log) TrimPageCache() {
	a := &l.segments.current.Load().active
	to := (a.size - keptInPageCache) / evictionStep * evictionStep
	if to <= 0 || l.evictedTo.Swap(to) == to {
		return
	}
	if fd, err := vfs.Duplicate(a.log); err == nil {
		defer vfs.Track("evict", a.log.Name()).Done()
		platform.Evict(fd, to)
		platform.CloseDuplicate(fd)
	}
}
