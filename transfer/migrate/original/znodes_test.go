package original

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/transfer/compare"
)

func parseZnodes(znodes map[string]string) (*Metadata, error) {
	tree := &zkclient.Tree{Nodes: map[string]zkclient.Node{"/k/brokers/topics": {}}}
	for path, data := range znodes {
		tree.Nodes[path] = zkclient.Node{Data: []byte(data)}
	}
	return ParseZnodes(tree, "/k", func(topic string) bool { return topic == "excluded" })
}

const readACL = `{"acls":[{"principal":"User:a","host":"*","operation":"Read","permissionType":"Allow"}]}`

func TestOnlyKafkasZnodesAreParsed(t *testing.T) {
	const ignored = "7" // an offset, but nothing else
	got, err := parseZnodes(map[string]string{
		"/k/brokers/topics/a":                    `{"partitions":{"0":[1,2],"1":[2]}}`,
		"/k/brokers/topics/a/partitions/0/state": `{"leader":2,"isr":[2]}`,
		"/k/config/topics/a":                     `{"config":{"retention.ms":"1"}}`,
		"/k/config/users/excluded":               `{"config":{"producer_byte_rate":"2"}}`,
		"/k/kafka-acl/Topic/a":                   readACL,
		"/k/kafka-acl-extended/prefixed/Group/g": readACL,
		"/k/consumers/g/offsets/a/0":             "5",

		"/k/brokers/topics/excluded": ignored, "/k/config/topics/excluded": ignored, "/k/config/topics/empty": "",
		"/k/brokers/ids/1": ignored, "/k/config/changes/1": ignored, "/k/app/topics/a": ignored, "/k/config/topics": ignored,
		"/k/kafka-acl-extended/prefixed/Group": ignored, "/k/app/g/offsets/a/1": ignored, "/k/consumers/g/owners/a/2": ignored,
		"/k/consumers/g/offsets/a": ignored, "/k/consumers/g/offsets/a/x": ignored, "/k/consumers/g/offsets/a/3": "x",
		"/other/brokers/topics/b": ignored,
	})
	check(t, err)
	read := []acl.Entry{{Principal: "User:a", Host: "*", Operation: kmsg.ACLOperationRead, Allow: true}}
	want := &Metadata{
		Topics: map[string]map[int32]Partition{"a": {
			0: {Replicas: []id.BrokerID{1, 2}, ISR: []id.BrokerID{2}, Leader: 2},
			1: {Replicas: []id.BrokerID{2}, Leader: id.NoBroker},
		}},
		Configs: map[string]map[string]string{"topics/a": {"retention.ms": "1"}, "users/excluded": {"producer_byte_rate": "2"}},
		ACLs: map[acl.Pattern][]acl.Entry{
			{Type: kmsg.ACLResourceTypeTopic, Name: "a"}:                 read,
			{Type: kmsg.ACLResourceTypeGroup, Name: "g", Prefixed: true}: read,
		},
		Offsets: map[compare.Position]Commit{{Group: "g", Topic: "a"}: {Commit: compare.Commit{Offset: 5}}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestMalformedZnodeFailsTheVerification(t *testing.T) {
	for path, data := range map[string]string{
		"/k/brokers/topics/a":  "x",
		"/k/kafka-acl/Thing/a": `{}`,
		"/k/kafka-acl/Topic/a": strings.Replace(readACL, "Read", "Peruse", 1),
	} {
		_, err := parseZnodes(map[string]string{path: data})
		if !strings.Contains(fmt.Sprint(err), path) {
			t.Errorf("%s: got %v", path, err)
		}
	}
	_, err := ParseZnodes(&zkclient.Tree{}, "/k", nil)
	if !strings.Contains(fmt.Sprint(err), "is missing") {
		t.Errorf("without topics: got %v", err)
	}
}

func TestLeaderThatIsNoReplicaIsNoWitness(t *testing.T) {
	p := Partition{Leader: 3, Replicas: []id.BrokerID{1, 2}, ISR: []id.BrokerID{1, 2}}
	brokers, whole := p.Witnesses(func(id.BrokerID) bool { return true })
	if !reflect.DeepEqual(brokers, p.ISR) || whole {
		t.Errorf("got %v, %v", brokers, whole)
	}
}
