package controller

import (
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/deadline"
	"github.com/barnabas-mq/barnabas/internal/base/id"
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

// notices holds the expiry of each change notification by path, counted from when it was first seen in
// this term.
type notices struct{ expiries deadline.Queue[string] }

func newNotices(v *state.View, now time.Duration) notices {
	var n notices
	v.ZnodeChildren(noticeDir, func(name string, _ *state.Znode) bool {
		n.put(noticeDir+"/"+name, now)
		return true
	})
	return n
}

func (n *notices) put(path string, now time.Duration) {
	if strings.HasPrefix(path, noticePrefix) {
		n.expiries.Set(path, now+KeepNotices)
	}
}

// decideNotices deletes expired notifications. A failed deletion is retried after KeepNotices.
func (c *Controller) decideNotices(out []Decision, now time.Duration, at func(time.Duration)) []Decision {
	for _, path := range c.notices.expiries.TakeDue(now, maxNotices) {
		out = append(out, c.newDecision(&statepb.Command{
			Body: &statepb.Command_DeleteZnode{DeleteZnode: &statepb.DeleteZnode{Path: path, Version: -1}},
		}, pendingCommand{broker: id.NoBroker, notice: path}))
	}
	at(c.notices.expiries.Next())
	return out
}
