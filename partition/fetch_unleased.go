package partition

import (
	"errors"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/lease"
)

// controllerPoll is how often a fetch that awaits a controller reads its items again.
const controllerPoll = 100 * time.Millisecond

// awaitsController reports whether a fetch should wait for the broker lease instead of returning ErrNotLeader.
//
// Replacing a silent controller can take longer than the leases last. The error would send consumers to
// look for leaders that have not moved, and one that asks the silent host hangs until its own timeout. The
// wait lasts as long as the session timeout exceeds its default, and so ends before this broker can be fenced.
func (m *Manager) awaitsController(req *FetchRequest, results []FetchResult) bool {
	if req.leased { // saves reading the lease again for each fetch
		return false
	}
	renewed, wasGranted := m.env.Lease().LastSent()
	extension := m.cfg.IsolatedAfter - lease.IsolatedAfter(0, 0)
	isRefused := func(r FetchResult) bool { return errors.Is(r.Err, ErrNotLeader) }
	return wasGranted && req.now < renewed+lease.Duration+extension && slices.ContainsFunc(results, isRefused)
}
