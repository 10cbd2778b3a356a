package kafkameta

import (
	"maps"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

func TestInvalidTopicBlocksTheAdoption(t *testing.T) {
	for want, more := range map[string]znodes{
		"a:b (topic name may hold only":        {"/kafka/brokers/topics/a:b": `{"version":1,"partitions":{"0":[0]}}`},
		"events (no partitions)":               {eventsPath: `{"version":1,"partitions":{}}`},
		"partition 0 has the replicas [0 -1]":  {eventsPath: `{"version":1,"partitions":{"0":[0,-1]}}`},
		"partition 0 has the replicas [1 0 1]": {eventsPath: `{"version":1,"partitions":{"0":[1,0,1]}}`},
	} {
		fails(t, blockers(sourceInput(t, sourceTree(more)).Cluster.Findings), want)
	}
}

func TestTieredStorageBlocksTheAdoptionOnlyWhereItIsEnabled(t *testing.T) {
	for _, key := range []string{"remote.storage.enable", "confluent.tier.enable"} {
		for value, blocks := range map[string]bool{"true": true, "TRUE": true, "false": false} {
			c := sourceInput(t, sourceTree(znodes{"/kafka/config/topics/events": `{"version":1,"config":{"` + key + `":"` + value + `"}}`})).Cluster
			equal(t, key+"="+value+" blocks", blockers(c.Findings) != nil, blocks)
		}
	}
}

func TestOnlyRegistrationsCountAsBrokers(t *testing.T) {
	const registration = `{"version":1,"host":"kafka1","port":9092}`
	tree := sourceTree(znodes{"/kafka/brokers/ids/1": registration, "/kafka/brokers/ids/2": "", "/kafka/brokers/ids/backup": registration})
	equal(t, "brokers", sourceInput(t, tree).Cluster.Brokers, []Broker{{ID: 1, Host: "kafka1", Endpoints: []string{"PLAINTEXT://kafka1:9092"}}})
}

func TestClusterWithUnreadableTopicsIsRecognizedAndLeftAlone(t *testing.T) {
	for _, unreadable := range []string{"/secured/brokers", "/secured/brokers/topics"} {
		tree := sourceTree(znodes{"/secured/controller_epoch": "1"})
		tree.Unreadable = []string{unreadable}
		c := sourceInput(t, tree).Cluster
		equal(t, "other clusters", c.Others, []string{"/secured"})
		equal(t, "blockers", blockers(c.Findings), nil)
		_, adopted := c.Znodes["/secured/controller_epoch"]
		equal(t, "its znode is adopted", adopted, false)
	}
}

func TestACLsAreKeptOrTheirZnodesCountAsOpened(t *testing.T) {
	const user = "/kafka/config/users/alice"
	private := []jute.ACL{{Perms: jute.PermAll, Scheme: "sasl", ID: "kafka"}}
	readable := append([]jute.ACL{{Perms: permRead, Scheme: "world", ID: "anyone"}}, private...)
	for _, c := range []struct {
		at                        string
		acl                       []jute.ACL
		kept, opened, evenWithSet bool
	}{
		{at: eventsPath, acl: readable, opened: true},
		{at: eventsPath, acl: private, opened: true, evenWithSet: true},
		{at: eventsPath, acl: append(private, jute.OpenACL...)},
		{at: "/kafka/config/topics/events", acl: readable, opened: true},
		{at: user, acl: private, opened: true},
		{at: "/kafka/config/users", acl: private, kept: true},
		{at: "/kafka/admin/delete_topics", acl: readable, kept: true},
		{at: "/kafka/consumers/old/offsets/events/0", acl: readable, kept: true},
		{at: "/kafka/manager/settings", acl: private, kept: true},
	} {
		tree := sourceTree(znodes{user: `{"version":1,"config":{}}`, "/kafka/admin/delete_topics": ""})
		changeZnode(tree, c.at, func(n *zkclient.Node) { n.ACL = c.acl })
		in := sourceInput(t, tree)
		equal(t, c.at+" is opened", strings.Join(in.Cluster.OpenedZnodes(false), "") == c.at, c.opened)
		equal(t, c.at+" is opened with zookeeper.set.acl", len(in.Cluster.OpenedZnodes(true)) > 0, c.evenWithSet)
		z, stored := adopt(t, in).View().Znode(strings.TrimPrefix(c.at, "/kafka"))
		equal(t, c.at+" keeps its ACL", stored && len(z.ACL) == len(c.acl), c.kept)
	}
}

func TestEphemeralOffsetZnodeDoesNotBecomeACommit(t *testing.T) {
	tree := sourceTree(nil)
	tree.Sessions = map[int64]int32{7: 6000}
	changeZnode(tree, "/kafka/consumers/old/offsets/events/0", func(n *zkclient.Node) {
		n.Ephemeral = true
		n.Session = 7
	})
	_, committed := adopt(t, sourceInput(t, tree)).View().Offset("old", "events", 0)
	equal(t, "the group has an offset", committed, false)
}

// Outside the chroot, such a znode would take effect in barnabas although Kafka never saw it.
func TestReservedZnodeOutsideTheChrootBlocksTheAdoption(t *testing.T) {
	neighbour := znodes{"/third/controller_epoch": "1", "/third/brokers/topics/t": "{}"}
	for at, data := range (znodes{
		"/kafka-acl/Topic/events":       `{"version":1,"acls":[{"principal":"User:*","permissionType":"Allow","operation":"All","host":"*"}]}`,
		"/consumers/g/offsets/events/0": "1",
		rollbackPath:                    `{"zxid":"1"}`,
	}) {
		for _, others := range []znodes{nil, neighbour} {
			more := znodes{at: data}
			maps.Copy(more, others)
			c := sourceInput(t, sourceTree(more)).Cluster
			fails(t, blockers(c.Findings), "alias of /: /"+topLevel(at))
			_, adopted := c.Znodes[at]
			equal(t, at+" is adopted", adopted, false)
		}
	}
}

func TestZooKeepersOwnZnodesAreNotCounted(t *testing.T) {
	without := sourceInput(t, sourceTree(nil)).Cluster.Counts()
	with := sourceInput(t, sourceTree(znodes{"/zookeeper/quota": ""})).Cluster.Counts()
	equal(t, "counts", with, without)
}

func TestWritersOfZnodesThatStayInZooKeeperAreNotNamed(t *testing.T) {
	for _, at := range []string{"/third/manager/settings", "/manager/other", "/consumers/g/offsets/t/0"} {
		more := znodes{at: "1"}
		maps.Copy(more, otherClusters)
		tree := sourceTree(more)
		changeZnode(tree, at, func(n *zkclient.Node) { n.Mtime++ })
		equal(t, "writers of "+at, sourceInput(t, tree).Cluster.OtherWriters(tree, writtenMs+1), nil)
	}
}
