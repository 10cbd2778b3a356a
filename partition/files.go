package partition

import (
	"path/filepath"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
)

// activeFor is how long a replica counts as needing a file descriptor after a write. It covers the
// 30 s for which the commit journal leaves a segment unsynced.
const activeFor = time.Minute

// FileUsage compares the number of replicas that were written recently, by topic, with
// Config.OpenFiles. Beyond that limit, a write first has to sync and close another log's segment.
// It does not access the disk.
func (m *Manager) FileUsage() usage.Limit {
	l := usage.Limit{Max: m.cfg.OpenFiles}
	active := map[string]bool{}
	for _, name := range vfs.WrittenWithin(m.files, activeFor) {
		active[filepath.Dir(name)] = true
	}
	if len(active) == 0 {
		return l
	}
	byTopic := map[string]int{}
	for _, r := range m.replicas.All() {
		if active[r.Path] {
			byTopic[r.ID.Topic]++
			l.Used++
		}
	}
	l.Users = usage.Largest(byTopic)
	return l
}
