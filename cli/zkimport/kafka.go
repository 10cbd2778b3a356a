package zkimport

import (
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// Of Kafka's own paths, those can be taken over that name no broker and no offset. The cluster makes settings and rights of them, as when a tool writes them.

var settingDirs = []string{"/config/topics", "/config/clients", "/config/users", "/kafka-acl", "/kafka-acl-extended"}

// setting tells whether one of Kafka's paths is such a one, or on the way there.
func isSettingPath(path string) bool {
	if path == "/config/topics/__consumer_offsets" || path == "/config/topics/__transaction_state" {
		return false
	}
	return path == "/config" || slices.ContainsFunc(settingDirs, func(dir string) bool { return within(path, dir) })
}

// ofKafka tells whether a path is one of Kafka's own at the target. Such a node has no use for an access list or a counter.
func (im *Import) isKafkaPath(path string) bool {
	_, at := im.cutRoot(path)
	return at != "" && at != "/" && ztree.Kafkas(at)
}

// wouldExpose tells whether a node may have the verifier of a password that its list hides at the source, and that everybody could read at the target.
func (im *Import) wouldExpose(ctx context.Context, path string, list []jute.ACL) (bool, error) {
	const read = 1
	open := len(list) == 0 || slices.ContainsFunc(list, func(a jute.ACL) bool { return a.Scheme == "world" && a.Perms&read != 0 })
	if _, at := im.cutRoot(path); open || !strings.HasPrefix(at, "/config/users/") {
		return false, nil
	}
	_, code, err := im.anonymous.node(ctx, path)
	return code != jute.NoAuth, err
}

// stays tells whether one of Kafka's paths outlives what is deleted at the source. The cluster's own users and rights do. So do the settings of a
// topic: it lives on here, and would lose records by the default retention.
func (im *Import) survivesDelete(path string) bool {
	_, at := im.cutRoot(path)
	return im.isKafkaPath(path) && (!im.seenAtSource(path) || within(at, "/config/topics"))
}

// sameSetting compares what documents say: the cluster spells them in its own way. A directory of the source says nothing.
func sameSetting(source, target []byte) bool {
	var a, b any
	return len(source) == 0 || json.Unmarshal(source, &a) == nil && json.Unmarshal(target, &b) == nil && reflect.DeepEqual(a, b)
}
