package zkimport

import (
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// settingDirs are the Kafka paths that can be imported, because they refer to no broker or offset.
// The cluster converts writes to them into configurations and ACLs, as it does for Kafka's tools.
var settingDirs = []string{"/config/topics", "/config/clients", "/config/users", "/kafka-acl", "/kafka-acl-extended"}

// isSettingPath reports whether path is within settingDirs or is an ancestor of one. The
// configurations of internal topics are excluded.
func isSettingPath(path string) bool {
	if path == "/config/topics/__consumer_offsets" || path == "/config/topics/__transaction_state" {
		return false
	}
	return path == "/config" || slices.ContainsFunc(settingDirs, func(dir string) bool { return within(path, dir) })
}

// isKafkaPath reports whether path is Kafka metadata at the target. ACLs and sequence counters are
// not copied for such znodes.
func (im *Import) isKafkaPath(path string) bool {
	_, at := im.cutRoot(path)
	return at != "" && at != "/" && ztree.Kafkas(at)
}

// wouldExpose reports whether a znode may hold SCRAM credentials that its ACL protects at the source
// but that anonymous clients could read at the target.
func (im *Import) wouldExpose(ctx context.Context, path string, list []jute.ACL) (bool, error) {
	const read = 1
	open := len(list) == 0 || slices.ContainsFunc(list, func(a jute.ACL) bool { return a.Scheme == "world" && a.Perms&read != 0 })
	if _, at := im.cutRoot(path); open || !strings.HasPrefix(at, "/config/users/") {
		return false, nil
	}
	_, code, err := im.anonymous.node(ctx, path)
	return code != jute.NoAuth, err
}

// survivesDelete reports whether a Kafka path must be kept although the source lacks it. That holds
// for the cluster's own users and ACLs, and for topic configurations: the topic still exists at the
// target and could lose records under the default retention.
func (im *Import) survivesDelete(path string) bool {
	_, at := im.cutRoot(path)
	return im.isKafkaPath(path) && (!im.seenAtSource(path) || within(at, "/config/topics"))
}

// sameSetting compares JSON documents by value, because the cluster reformats them. An empty source
// znode is a directory and matches anything.
func sameSetting(source, target []byte) bool {
	var a, b any
	return len(source) == 0 || json.Unmarshal(source, &a) == nil && json.Unmarshal(target, &b) == nil && reflect.DeepEqual(a, b)
}
