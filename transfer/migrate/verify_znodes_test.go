package migrate

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta"
)

func TestWhichZnodesVerifyTakesAsFinal(t *testing.T) {
	const stored, ofServer = 0, 1 // zxids
	dataDir := t.TempDir()
	putSnapshot(t, dataDir, &zkclient.Tree{Nodes: map[string]zkclient.Node{"/": {}}})
	for name, c := range map[string]struct {
		change func(*verification)
		want   int64
	}{
		"files of the local server": {func(*verification) {}, ofServer},
		"--zookeeper-files":         {func(v *verification) { v.ZooKeeperFiles = []string{"chosen"} }, stored},
		"server that still runs":    {func(v *verification) { v.record.SharedEnsemble = true }, stored},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVerification(t)
			v.znodes = &zkclient.Tree{Zxid: stored}
			v.record.Server = &zooKeeperServer{Dirs: []string{dataDir}}
			c.change(v)
			expectEqual(t, v.finalZnodes().Zxid, c.want)

			v.initialZxid = c.want + 1 // another host had a newer copy
			expectEqual(t, v.finalZnodes(), nil)
		})
	}
}

func TestVerifyComparesEveryPartOfAZnode(t *testing.T) {
	lock := zkclient.Node{Data: []byte("owner"), Ephemeral: true, Session: 7}
	treeWith := func(n zkclient.Node) *zkclient.Tree {
		return &zkclient.Tree{
			Sessions: map[int64]int32{7: 6000, 8: 6000},
			Nodes:    map[string]zkclient.Node{"/": {}, "/brokers": {}, "/brokers/topics": {}, "/lock": n},
		}
	}
	c, err := kafkameta.Parse(treeWith(lock), "")
	noError(t, err)
	imported, err := kafkameta.Build(kafkameta.Input{Cluster: c})
	noError(t, err)
	for name, c := range map[string]struct {
		change     func(*zkclient.Node)
		difference string
	}{
		"equal":   {func(*zkclient.Node) {}, ""},
		"data":    {func(n *zkclient.Node) { n.Data = []byte("other") }, "data or version differs"},
		"version": {func(n *zkclient.Node) { n.Version++ }, "data or version differs"},
		"session": {func(n *zkclient.Node) { n.Session++ }, "session differs"},
	} {
		t.Run(name, func(t *testing.T) {
			source := lock
			c.change(&source)
			v := newVerification(t)
			v.initial = imported.View
			v.znodes = treeWith(source)
			v.compareZnodes()
			expectFindings(t, v.report.Differences, c.difference)
		})
	}
}
