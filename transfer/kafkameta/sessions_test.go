package kafkameta

import (
	"encoding/hex"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

func changeZnode(tree *zkclient.Tree, at string, change func(*zkclient.Node)) {
	n := tree.Nodes[at]
	change(&n)
	tree.Nodes[at] = n
}

// A session ID begins with its server's myid, which is 0 on a standalone server.
func TestSessionsKeepTheirEphemeralZnodes(t *testing.T) {
	for _, myID := range []int64{0, 1, 123, 200, 255} {
		session := myID<<56 | 0x1234567890<<16
		tree := sourceTree(znodes{"/app/lock": "", "/kafka/controller": "{}"})
		tree.Sessions = map[int64]int32{session: 40000}
		for _, at := range []string{"/app/lock", "/kafka/controller"} {
			changeZnode(tree, at, func(n *zkclient.Node) { n.Ephemeral, n.Session = true, session })
		}
		s := adopt(t, throughJSON(t, sourceInput(t, tree)))
		lock, ok := s.View().Znode("/app/lock")
		if !ok {
			t.Fatalf("myid %d: the lock is free", myID)
		}
		equal(t, "owner", lock.Stat.Session(), id.SessionID(session))
		unused, _ := s.View().UnusedZnodes(1<<62, "", 10)
		equal(t, "expired like a TTL znode", unused, nil)
		s.apply(fmt.Sprintf("attach_session {session: %d password: %q}", session, jute.DerivedPassword(session)), fmt.Sprintf("close_session {session: %d attach_epoch: 1}", session))
		_, ok = s.View().Znode("/app/lock")
		equal(t, fmt.Sprint("the lock outlives its session with myid ", myID), ok, false)
	}
}

func TestNewSessionsAvoidImportedIDs(t *testing.T) {
	tree := sourceTree(nil)
	tree.Sessions = map[int64]int32{1<<56 + 1: 40000}
	s := adopt(t, sourceInput(t, tree))
	s.apply(`create_session {timeout_ms: 5 password: "0123456789abcdef"}`)
	imported, _ := s.View().Session(1<<56 + 1)
	equal(t, "timeout of the imported session", imported.TimeoutMs, 40000)
}

// This ID makes the seed 0, for which the output of java.util.Random is well known.
func TestSessionPassword(t *testing.T) {
	equal(t, "password", hex.EncodeToString(jute.DerivedPassword(0xB3415C00)), "60b420bb3851d9d47acb933dbe70399b")
}

func TestOtherWritersAreNamed(t *testing.T) {
	tree := sourceTree(znodes{"/kafka/consumers/busy/ids/a": "", "/quiet/x": ""})
	changeZnode(tree, "/kafka/consumers/busy/ids/a", func(n *zkclient.Node) { n.Ephemeral = true })
	for _, at := range []string{"/app/settings", "/kafka/manager/settings", eventsPath} {
		changeZnode(tree, at, func(n *zkclient.Node) { n.Mtime++ })
	}
	equal(t, "writers", sourceInput(t, tree).Cluster.OtherWriters(tree, writtenMs+1), []string{"/app", "/kafka/consumers/busy", "/kafka/manager"})
}

func TestImportsKeepTheirAge(t *testing.T) {
	const day, year = 24 * 3600 * 1000, 365 * 24 * 3600 * 1000
	const now = writtenMs + 2*year
	tree := sourceTree(znodes{"/kafka/consumers/weekly/offsets/events/0": "1", "/kafka/consumers/left/ids": "", "/app/timed": ""})
	changeZnode(tree, "/kafka/consumers/weekly/offsets/events/0", func(n *zkclient.Node) { n.Mzxid, n.Mtime = 100, now-3*day })
	changeZnode(tree, "/kafka/consumers/left/ids", func(n *zkclient.Node) { n.Creates, n.Pzxid = 1, 99 })
	changeZnode(tree, "/app/timed", func(n *zkclient.Node) { n.TTL = year })
	in := sourceInput(t, tree)
	in.Now = time.UnixMilli(now)
	coordinator := in.Coordinators[0]
	coordinator.Groups = append(coordinator.Groups, Group{Name: "old-kafka", Offsets: offsetAt(1, writtenMs)}, Group{Name: "undated", Offsets: offsetAt(1, -1)},
		Group{Name: "emptied", Generation: 1, ChangedMs: now - day, Offsets: offsetAt(1, writtenMs)})
	coordinator.Transactions = append(coordinator.Transactions, Transaction{ID: "done", State: kmsg.TransactionStateCompleteCommit, UpdatedMs: now - day})
	v := adopt(t, in).View()
	for group, idle := range map[string]bool{"old": true, "old-kafka": true, "weekly": false, "left": false, "emptied": false, "undated": false, "live": false} {
		equal(t, group+" is idle for a year", v.GroupIdle(group, year), idle)
		equal(t, group+" is idle for three years", v.GroupIdle(group, 3*year), false)
	}
	equal(t, "left is idle for two days", v.GroupIdle("left", 2*day), true)
	done, _ := v.Transaction("done")
	equal(t, "last use of the transactional ID", done.UsedMs, -day)
	expired, _ := v.UnusedZnodes(0, "", 10)
	equal(t, "expired TTL znodes", expired, []string{"/app/timed"})
	topic, _ := v.Topic("events")
	equal(t, "topic's Mzxid", topic.Stat.Mzxid, 6)
}
