package controller

import (
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// KeepNotices is the retention of configuration change notifications, as in Kafka's
// ZkNodeChangeNotificationListener.changeExpirationMs. Brokers here do not read them, since the
// change itself is a command.
const KeepNotices = 15 * time.Minute

const (
	noticeDir    = "/config/changes"
	noticePrefix = noticeDir + "/config_change_"

	maxNotices = 64 // deletions per call of Decide
)

// notices records, by path, when each change notification was first seen in this term.
type notices struct {
	seen map[string]time.Duration
	next time.Duration // nothing is due before
}

func newNotices(v *state.View, now time.Duration) notices {
	n := notices{seen: map[string]time.Duration{}}
	v.ZnodeChildren(noticeDir, func(name string, _ *state.Znode) bool {
		n.put(noticeDir+"/"+name, now)
		return true
	})
	return n
}

func (n *notices) put(path string, now time.Duration) {
	if strings.HasPrefix(path, noticePrefix) {
		n.seen[path] = now
		n.next = min(n.next, now+KeepNotices)
	}
}

// due removes and returns up to maxNotices expired notifications, oldest first.
func (n *notices) due(now time.Duration) (paths []string) {
	if now < n.next || len(n.seen) == 0 {
		return nil
	}
	for path, since := range n.seen {
		if now >= since+KeepNotices {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths) // zero-padded sequence numbers sort by age
	paths = paths[:min(len(paths), maxNotices)]
	for _, path := range paths {
		delete(n.seen, path)
	}
	n.next = now + KeepNotices
	for _, since := range n.seen {
		n.next = min(n.next, since+KeepNotices)
	}
	return paths
}

// decideNotices deletes expired notifications. A failed deletion is retried after KeepNotices.
func (c *Controller) decideNotices(out []Decision, now time.Duration, at func(time.Duration)) []Decision {
	for _, path := range c.notices.due(now) {
		out = append(out, c.newDecision(&statepb.Command{Body: &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{Path: path, Version: -1}}},
			pendingCommand{broker: id.NoBroker, notice: path}))
	}
	if len(c.notices.seen) > 0 {
		at(c.notices.next)
	}
	return out
}
