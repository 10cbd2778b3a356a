package zkmeta

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Kafka's paths, relative to the chroot. Only barnabas writes RollbackPath.
const (
	TopicsPath      = "/brokers/topics"
	EpochPath       = "/controller_epoch"
	ProducerIDsPath = "/latest_producer_id_block"
	RollbackPath    = "/barnabas-rollback"
)

// TopicDoc is the content of /brokers/topics/TOPIC.
type TopicDoc struct {
	Version    int                     `json:"version"`
	TopicID    string                  `json:"topic_id,omitempty"`
	Partitions map[int32][]id.BrokerID `json:"partitions"`
	Adding     map[int32][]id.BrokerID `json:"adding_replicas,omitzero"`
	Removing   map[int32][]id.BrokerID `json:"removing_replicas,omitzero"`
}

// StateDoc is the content of a partition's state znode.
type StateDoc struct {
	ControllerEpoch int32          `json:"controller_epoch"`
	Leader          id.BrokerID    `json:"leader"`
	Version         int            `json:"version"`
	LeaderEpoch     id.LeaderEpoch `json:"leader_epoch"`
	ISR             []id.BrokerID  `json:"isr"`
}

// ConfigDoc is the content of /config/TYPE/NAME.
type ConfigDoc struct {
	Version int               `json:"version"`
	Config  map[string]string `json:"config"`
}

// ProducerIDsDoc is the content of ProducerIDsPath.
type ProducerIDsDoc struct {
	Version int         `json:"version"`
	Broker  id.BrokerID `json:"broker"`
	Start   int64       `json:"block_start,string"`
	End     int64       `json:"block_end,string"`
}

// RollbackDoc marks a complete rollback. It has what clients may remember of barnabas and Kafka
// cannot store, for the next adoption.
type RollbackDoc struct {
	Zxid           int64             `json:"zxid,string"`
	NextProducerID int64             `json:"next_producer_id,string"`
	TopicIDs       map[string]string `json:"topic_ids,omitempty"`
}

// Within reports whether path is dir or one of its descendants.
func Within(path, dir string) bool { return path == dir || Below(path, dir) }

// Below reports whether path is a descendant of dir.
func Below(path, dir string) bool {
	return len(path) > len(dir) && path[len(dir)] == '/' && strings.HasPrefix(path, dir)
}

// TopLevel is the first name in a path.
func TopLevel(path string) string {
	name, _, _ := strings.Cut(path[1:], "/")
	return name
}

// Brokers coordinate through these znodes: the subtrees in the first list, and the descendants of
// the second. They are not copied in either direction.
var (
	coordinationZnodes = []string{"/controller", EpochPath, ProducerIDsPath, "/cluster/id", "/feature", "/migration", state.ReassignedPath,
		"/admin/preferred_replica_election", state.ServersPath, RollbackPath}
	coordinationDirs = []string{"/brokers/ids", "/admin/delete_topics", "/config/changes", "/isr_change_notification", "/log_dir_event_notification",
		"/kafka-acl-changes", "/kafka-acl-extended-changes", "/delegation_token/token_changes"}
)

// IsCoordination reports whether brokers coordinate through a znode.
func IsCoordination(path string) bool {
	return slices.ContainsFunc(coordinationZnodes, func(p string) bool { return Within(path, p) }) ||
		slices.ContainsFunc(coordinationDirs, func(dir string) bool { return Below(path, dir) })
}

// IsCopied reports whether a znode has the same data in both systems. Topics and configurations are
// converted instead.
func IsCopied(path string) bool {
	converted := []string{TopicsPath, "/config/topics", "/config/brokers", "/config/clients", "/config/users", "/config/ips"}
	return !IsCoordination(path) && !slices.ContainsFunc(converted, func(dir string) bool { return Below(path, dir) })
}

// configAt returns the entity whose configuration a znode holds.
func configAt(path string) (typ, name string, ok bool) {
	if parent, name := state.SplitPath(path); parent == "/config/ips" {
		return state.IPConfigs, name, true
	}
	p := state.ParsePath(path)
	return p.Type, p.Name, p.Kind == state.PathConfig
}

// ConfigPath returns the znode that holds an entity's configuration.
func ConfigPath(typ, name string) string {
	if typ == state.IPConfigs {
		return "/config/ips/" + name
	}
	return state.ConfigPath(typ, name)
}
