package kafkameta

import (
	"errors"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkameta/zktest"
)

func TestApplicationRoot(t *testing.T) {
	for _, c := range [][3]string{ // chroot, znode and its application
		{"", "/hbase/rs/1", "/hbase"}, {"", "/brokers/ids", ""}, {"", "/zookeeper/quota", ""}, {"", "/", ""}, {"", rollbackPath, ""},
		{"/kafka", "/kafka", ""}, {"/kafka", "/kafka/consumers/a", ""}, {"/kafka", "/kafka/storm/a", "/kafka/storm"},
		{"/kafka", "/kafka-manager/a", "/kafka-manager"}, {"/kafka", "/config/spring", "/config"},
		{"/apps/kafka", "/apps", ""}, {"/apps/kafka", "/apps/solr/a", "/apps/solr"}, {"/apps/kafka", "/hbase", "/hbase"},
	} {
		equal(t, c[1]+" with the chroot "+c[0], ApplicationRoot(c[0], c[1]), c[2])
	}
}

func TestOtherKafkaClustersAreNoApplications(t *testing.T) {
	c := &Cluster{Chroot: "/kafka", Others: []string{"/old/kafka"}}
	tree := &zkclient.Tree{Nodes: map[string]zkclient.Node{"/old": {}, "/old/kafka": {}, "/old/kafka/brokers": {}, "/solr": {}}}
	equal(t, "applications", c.Applications(tree), []Application{{Path: "/solr", Znodes: 1, Ephemerals: map[int64]int{}}})
}

// The plan lacks such znodes, or has those that a client has created in barnabas by mistake.
func TestRollbackLeavesOmittedZnodesAlone(t *testing.T) {
	z := &zktest.Server{Tree: sourceTree(znodes{"/hbase": "", "/hbase/table": "a", "/deleted": ""})}
	c, err := Parse(z.Tree, "/kafka")
	check(t, err)
	servers := z.Servers()
	servers.Omitted = []string{"/hbase"}
	plan := &Rollback{ClusterID: c.ID(), Chroot: "/kafka", FirstZxid: firstZxid,
		Znodes: map[string]zkclient.Node{"/hbase/stray": {Stat: zkclient.Stat{Mzxid: firstZxid}}}}
	w := &writer{Rollback: plan, zk: zkclient.NewEnsemble(servers, 0, nil)}
	t.Cleanup(w.zk.Close)
	check(t, errors.Join(w.read(t.Context()), w.deleteObsolete(t.Context()), w.putAll(t.Context())))
	for at, changed := range map[string]bool{"/hbase": false, "/hbase/table": false, "/hbase/stray": false, "/deleted": true} {
		equal(t, at+" was changed", z.Written()[at], changed)
	}
}
