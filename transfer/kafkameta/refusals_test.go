package kafkameta

import (
	"maps"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta/zktest"
)

func TestRefusedRollbackWritesNoZnode(t *testing.T) {
	for refusal, obstruct := range map[string]func(*Rollback, *zktest.Server){
		"brokers are registered": func(_ *Rollback, z *zktest.Server) { z.Tree = sourceTree(znodes{"/kafka/brokers/ids/0": "{}"}) },
		"the original ensemble":  func(r *Rollback, _ *zktest.Server) { r.ClusterID = "another" },
		"supply credentials":     func(_ *Rollback, z *zktest.Server) { z.Tree.Unreadable = []string{eventsPath} },
		"a blocker": func(r *Rollback, _ *zktest.Server) {
			f := findings{}
			f.block("a blocker", "", "events")
			r.Findings = f.list()
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			z := &zktest.Server{Tree: sourceTree(nil)}
			in := sourceInput(t, z.Tree)
			r := adopt(t, in).plan(in.Cluster, "1.1.1")
			obstruct(r, z)
			_, err := r.Write(t.Context(), z.Servers())
			fails(t, err, refusal)
			equal(t, refusal, z.Written(), nil)
		})
	}
}

// Kafka may have changed the znodes since.
func TestCompletedRollbackIsNotWrittenAgain(t *testing.T) {
	const marker = "/kafka" + rollbackPath
	in := sourceInput(t, sourceTree(nil))
	r := adopt(t, in).plan(in.Cluster, "1.1.1")
	z := &zktest.Server{Tree: sourceTree(znodes{marker: string(r.Znodes[marker].Data)})}
	_, err := r.Write(t.Context(), z.Servers())
	check(t, err)
	equal(t, "writes", z.Written(), nil)
}

func TestRollbackSparesTheZnodesOfOthers(t *testing.T) {
	source := znodes{"/kafka/brokers/topics/junk": "{", "/app/deleted": "", "/app/contested": "", "/app/removed": ""}
	maps.Copy(source, otherClusters)
	in := sourceInput(t, sourceTree(source))
	var err error
	in.Cluster, err = Parse(sourceTree(source), "/kafka", "junk")
	check(t, err)
	s := adopt(t, in)
	s.apply(`delete_znode{path:"/app/deleted" version:-1}`, `set_znode{path:"/app/settings" data:"new" version:-1}`,
		`set_znode{path:"/app/contested" data:"earlier" version:-1}`)
	r := s.plan(in.Cluster, "1.1.1")

	tree := sourceTree(source)
	later := zkclient.Node{Data: []byte("later"), Mzxid: r.FirstZxid, Mtime: r.Znodes["/app/contested"].Mtime + 1}
	maps.Copy(tree.Nodes, map[string]zkclient.Node{"/app/contested": later, "/app/created": later, "/app/lock": {Ephemeral: true}, "/private": {}, "/private/key": {}})
	delete(tree.Nodes, "/app/removed")
	tree.Unreadable = []string{"/private/key"}
	z := &zktest.Server{Tree: tree}
	_, err = r.Write(t.Context(), z.Servers())
	check(t, err)
	written := z.Written()
	equal(t, "the excluded topic was written", written["/kafka/brokers/topics/junk"], false)
	maps.DeleteFunc(written, func(at string, _ bool) bool { return within(at, "/kafka") || within(at, "/zookeeper") })
	equal(t, "writes outside the chroot", written, map[string]bool{"/app/deleted": true, "/app/settings": true})

	tree.Nodes["/app/settings"] = zkclient.Node{Ephemeral: true}
	z = &zktest.Server{Tree: tree}
	_, err = r.Write(t.Context(), z.Servers())
	fails(t, err, "is ephemeral")
	equal(t, "the ephemeral znode was written", z.Written()["/app/settings"], false)
	equal(t, "the rollback was marked as complete", z.Written()["/kafka"+rollbackPath], false)
}
