package kafkameta

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Kafka's paths, relative to the chroot, and the documents in them.

const (
	topicsPath      = "/brokers/topics"
	epochPath       = "/controller_epoch"
	producerIDsPath = "/latest_producer_id_block"
	rollbackPath    = "/barnabas-rollback"
)

type topicDoc struct {
	Version    int                     `json:"version"`
	TopicID    string                  `json:"topic_id,omitempty"`
	Partitions map[int32][]id.BrokerID `json:"partitions"`
	Adding     map[int32][]id.BrokerID `json:"adding_replicas,omitzero"`
	Removing   map[int32][]id.BrokerID `json:"removing_replicas,omitzero"`
}

type stateDoc struct {
	ControllerEpoch int32          `json:"controller_epoch"`
	Leader          id.BrokerID    `json:"leader"`
	Version         int            `json:"version"`
	LeaderEpoch     id.LeaderEpoch `json:"leader_epoch"`
	ISR             []id.BrokerID  `json:"isr"`
}

type configDoc struct {
	Version int               `json:"version"`
	Config  map[string]string `json:"config"`
}

type producerIDsDoc struct {
	Version int         `json:"version"`
	Broker  id.BrokerID `json:"broker"`
	Start   int64       `json:"block_start,string"`
	End     int64       `json:"block_end,string"`
}

// rollbackDoc marks a complete rollback. It has what clients may remember of barnabas and Kafka
// cannot store, for the next adoption.
type rollbackDoc struct {
	Zxid           int64             `json:"zxid,string"`
	NextProducerID int64             `json:"next_producer_id,string"`
	TopicIDs       map[string]string `json:"topic_ids,omitempty"`
}

func within(path, dir string) bool { return path == dir || below(path, dir) }

func below(path, dir string) bool {
	return len(path) > len(dir) && path[len(dir)] == '/' && strings.HasPrefix(path, dir)
}

// topLevel is the first name in a path.
func topLevel(path string) string {
	name, _, _ := strings.Cut(path[1:], "/")
	return name
}

// Brokers coordinate through these znodes: the subtrees in the first list, and the descendants of
// the second. They are not copied in either direction.
var (
	coordinationZnodes = []string{"/controller", epochPath, producerIDsPath, "/cluster/id", "/feature", "/migration", state.ReassignedPath,
		"/admin/preferred_replica_election", state.ServersPath, rollbackPath}
	coordinationDirs = []string{"/brokers/ids", "/admin/delete_topics", "/config/changes", "/isr_change_notification", "/log_dir_event_notification",
		"/kafka-acl-changes", "/kafka-acl-extended-changes", "/delegation_token/token_changes"}
)

func isCoordination(path string) bool {
	return slices.ContainsFunc(coordinationZnodes, func(p string) bool { return within(path, p) }) ||
		slices.ContainsFunc(coordinationDirs, func(dir string) bool { return below(path, dir) })
}

// isCopied reports whether a znode has the same data in both systems. Topics and configurations are
// converted instead.
func isCopied(path string) bool {
	converted := []string{topicsPath, "/config/topics", "/config/brokers", "/config/clients", "/config/users", "/config/ips"}
	return !isCoordination(path) && !slices.ContainsFunc(converted, func(dir string) bool { return below(path, dir) })
}

// configAt returns the entity whose configuration a znode holds.
func configAt(path string) (typ, name string, ok bool) {
	if parent, name := state.SplitPath(path); parent == "/config/ips" {
		return state.IPConfigs, name, true
	}
	p := state.ParsePath(path)
	return p.Type, p.Name, p.Kind == state.PathConfig
}

func configPath(typ, name string) string {
	if typ == state.IPConfigs {
		return "/config/ips/" + name
	}
	return state.ConfigPath(typ, name)
}
