package original

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/transfer/compare"
)

// Metadata is what Kafka kept in ZooKeeper.
type Metadata struct {
	Topics map[string]map[int32]Partition
	// Configs holds dynamic settings by their path below /config, such as topics/orders.
	Configs map[string]map[string]string
	ACLs    map[acl.Pattern][]acl.Entry
	Offsets map[compare.Position]Commit
}

// Partition is a partition's assignment and last state. Leader is -1 if it had none.
type Partition struct {
	Replicas, ISR []id.BrokerID
	Leader        id.BrokerID
}

// Witnesses returns the adopted brokers whose logs the copy must contain. whole is true if that is
// the last leader. Otherwise only their committed records count.
func (p Partition) Witnesses(adopted func(id.BrokerID) bool) (brokers []id.BrokerID, whole bool) {
	// The first list with an adopted replica counts: the leader, or else the ISR, or else all replicas.
	for _, list := range [][]id.BrokerID{{p.Leader}, p.ISR, p.Replicas} {
		brokers = slices.DeleteFunc(slices.Clone(list), func(b id.BrokerID) bool { return !adopted(b) || !slices.Contains(p.Replicas, b) })
		if len(brokers) > 0 {
			break
		}
	}
	return brokers, len(brokers) == 1
}

// ParseZnodes reads the cluster under a chroot, without the excluded topics.
func ParseZnodes(tree *zkclient.Tree, chroot string, excluded func(topic string) bool) (*Metadata, error) {
	if _, ok := tree.Nodes[chroot+"/brokers/topics"]; !ok {
		return nil, fmt.Errorf("the znode %s/brokers/topics is missing", chroot)
	}
	m := &Metadata{Topics: map[string]map[int32]Partition{}, Configs: map[string]map[string]string{},
		ACLs: map[acl.Pattern][]acl.Entry{}, Offsets: map[compare.Position]Commit{}}
	for full, node := range tree.Nodes {
		path, inside := strings.CutPrefix(full, chroot+"/")
		names := strings.Split(path, "/")
		// Each znode of interest has data, and lies at least as deep as config/topics/NAME.
		isCandidate := len(node.Data) > 0 && len(names) >= 3
		if !inside || !isCandidate {
			continue
		}
		if names[1] == "topics" && excluded(names[2]) {
			continue
		}
		err := m.addZnode(tree, full, names)
		if err != nil {
			return nil, fmt.Errorf("znode %s: %w", full, err)
		}
	}
	return m, nil
}

// configTypes are the children of /config that hold dynamic settings.
var configTypes = []string{"topics", "brokers", "users", "clients", "ips"}

// addZnode adds the znode at the path full, which has these names below the chroot. It ignores all but Kafka's.
func (m *Metadata) addZnode(tree *zkclient.Tree, full string, names []string) (err error) {
	node := tree.Nodes[full]
	switch names[0] {
	case "brokers": // brokers/topics/TOPIC
		if names[1] == "topics" && len(names) == 3 {
			m.Topics[names[2]], err = parseTopic(tree, full)
		}
	case "config": // config/TYPE/ENTITY...
		if slices.Contains(configTypes, names[1]) {
			var doc struct{ Config map[string]string }
			err = json.Unmarshal(node.Data, &doc)
			m.Configs[strings.Join(names[1:], "/")] = doc.Config
		}
	case "kafka-acl": // kafka-acl/TYPE/NAME...
		err = m.addACLs(names[1], names[2:], false, node.Data)
	case "kafka-acl-extended": // kafka-acl-extended/prefixed/TYPE/NAME...
		if len(names) > 3 {
			err = m.addACLs(names[2], names[3:], true, node.Data)
		}
	case "consumers": // consumers/GROUP/offsets/TOPIC/PARTITION
		if names[2] == "offsets" && len(names) == 5 {
			m.addOffset(names[1], names[3], names[4], node)
		}
	}
	return err
}

// addOffset ignores a znode whose name or data is not a number.
func (m *Metadata) addOffset(group, topic, name string, node zkclient.Node) {
	partition, nameErr := strconv.ParseInt(name, 10, 32)
	offset, dataErr := strconv.ParseInt(string(node.Data), 10, 64)
	if nameErr == nil && dataErr == nil {
		p := compare.Position{Group: group, Topic: topic, Partition: int32(partition)}
		m.Offsets[p] = Commit{compare.Commit{Offset: offset}, node.Mtime}
	}
}

func parseTopic(tree *zkclient.Tree, path string) (map[int32]Partition, error) {
	var doc struct{ Partitions map[int32][]id.BrokerID }
	err := json.Unmarshal(tree.Nodes[path].Data, &doc)
	partitions := map[int32]Partition{}
	for n, replicas := range doc.Partitions {
		p := Partition{Replicas: replicas, Leader: id.NoBroker}
		if data := tree.Nodes[fmt.Sprintf("%s/partitions/%d/state", path, n)].Data; len(data) > 0 {
			err = errors.Join(err, json.Unmarshal(data, &p))
		}
		partitions[n] = p
	}
	return partitions, err
}

func (m *Metadata) addACLs(resourceType string, name []string, prefixed bool, data []byte) error {
	var doc struct {
		ACLs []struct{ Principal, Host, Operation, PermissionType string }
	}
	typ, err := kmsg.ParseACLResourceType(resourceType)
	if err = errors.Join(err, json.Unmarshal(data, &doc)); err != nil {
		return err
	}
	p := acl.Pattern{Type: typ, Name: strings.Join(name, "/"), Prefixed: prefixed}
	for _, e := range doc.ACLs {
		operation, err := kmsg.ParseACLOperation(e.Operation)
		if err != nil {
			return err
		}
		m.ACLs[p] = append(m.ACLs[p], acl.Entry{
			Principal: e.Principal,
			Host:      e.Host,
			Operation: operation,
			Allow:     strings.EqualFold(e.PermissionType, "Allow"),
		})
	}
	return nil
}

// Retention returns the settings by which a broker deleted a topic's records, whether they come
// from the topic, from dynamic broker settings, from its properties or from Kafka's defaults.
func (m *Metadata) Retention(topic string, broker id.BrokerID, properties map[string]string) map[string]string {
	values := map[string]string{"cleanup.policy": "delete", "retention.bytes": "-1", "retention.ms": "604800000"}
	for _, unit := range []struct {
		name string
		ms   int64
	}{{"hours", 3_600_000}, {"minutes", 60_000}} {
		if n, err := strconv.ParseInt(strings.TrimSpace(properties["log.retention."+unit.name]), 10, 32); err == nil {
			values["retention.ms"] = strconv.FormatInt(n*unit.ms, 10)
		}
	}
	for name := range values {
		key := "log." + name
		for _, value := range []string{
			properties[key],
			m.Configs["brokers/<default>"][key],
			m.Configs[fmt.Sprint("brokers/", broker)][key],
			m.Configs["topics/"+topic][name],
		} {
			if value != "" {
				values[name] = strings.ToLower(strings.TrimSpace(value))
			}
		}
	}
	return values
}
