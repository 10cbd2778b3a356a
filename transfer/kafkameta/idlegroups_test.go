package kafkameta

import (
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

func TestIdleGroupsAreOrderedByTheirLastActivity(t *testing.T) {
	tree := sourceTree(znodes{
		"/kafka/consumers/live/ids/member":            "{}",
		"/kafka/consumers/hidden/offsets":             "",
		"/kafka/consumers/committed/offsets/events/0": "1",
		"/kafka/consumers/left/ids":                   "",
		"/kafka/consumers/ahead/position":             "",
		"/consumers/outside":                          "",
	})
	edit := func(at string, change func(*zkclient.Node)) {
		n := tree.Nodes[at]
		change(&n)
		tree.Nodes[at] = n
	}
	now := time.UnixMilli(writtenMs).Add(10 * time.Hour)
	hoursAgo := func(hours time.Duration) int64 { return now.Add(-hours * time.Hour).UnixMilli() }
	edit("/kafka/consumers/live/ids/member", func(n *zkclient.Node) { n.Ephemeral = true })
	edit("/kafka/consumers/committed/offsets/events/0", func(n *zkclient.Node) { n.Mzxid, n.Mtime = 21, hoursAgo(2) })
	edit("/kafka/consumers/ahead/position", func(n *zkclient.Node) { n.Mzxid, n.Mtime = 22, hoursAgo(-1) })
	// The next write that a znode shows dates the departure of the last consumer.
	edit("/kafka/consumers/left/ids", func(n *zkclient.Node) { n.Creates, n.Pzxid = 1, 10 })
	edit("/app/settings", func(n *zkclient.Node) { n.Mzxid, n.Mtime = 11, hoursAgo(5) })
	c, err := Parse(tree, "/kafka")
	check(t, err)
	tree.Unreadable = []string{"/kafka/consumers/hidden/ids", "/old"}
	equal(t, "idle groups", c.IdleGroups(tree, now), []IdleGroup{
		{"/kafka/consumers/old", 5, 10 * time.Hour},
		{"/kafka/consumers/left", 2, 5 * time.Hour},
		{"/kafka/consumers/committed", 4, 2 * time.Hour},
		{"/kafka/consumers/ahead", 2, 0},
	})
}
