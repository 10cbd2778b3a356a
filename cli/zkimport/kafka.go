package zkimport

import (
	"context"
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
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

// Permission bits of a znode ACL.
const (
	permRead int32 = 1 << iota
	permWrite
)

// lostProtection returns the reason to skip a Kafka path whose ACL at the source keeps out clients without
// credentials that the target would admit, or 0. The target stores no ACL for such a path.
func (im *Import) lostProtection(ctx context.Context, path string, n Node) (reason, error) {
	_, at := im.cutRoot(path)
	holdsCredentials := strings.HasPrefix(at, "/config/users/")
	mustStayProtected := len(n.Data) > 0 && !im.IgnoreACLs // a znode without data is a directory
	mustStayHidden := holdsCredentials || mustStayProtected
	if mustStayHidden && !grantsEveryone(n.ACL, permRead) {
		isOpen, err := im.admitsAnonymous(ctx, jute.OpGetData, &jute.PathWatch{Path: im.To.at(path)})
		switch {
		case err != nil:
			return 0, err
		case isOpen && holdsCredentials:
			return exposed, nil
		case isOpen:
			return unprotected, nil
		}
	}
	if mustStayProtected && !grantsEveryone(n.ACL, permWrite) {
		// The target authorizes a write before it compares versions, and no znode has this one.
		probe := &jute.SetDataRequest{Path: im.To.at(path), Data: n.Data, Version: math.MaxInt32}
		isOpen, err := im.admitsAnonymous(ctx, jute.OpSetData, probe)
		if err != nil {
			return 0, err
		}
		if isOpen {
			return unprotected, nil
		}
	}
	return 0, nil
}

func grantsEveryone(list []jute.ACL, permission int32) bool {
	return slices.ContainsFunc(orOpen(list), func(a jute.ACL) bool { return a.Scheme == "world" && a.Perms&permission != 0 })
}

// admitsAnonymous reports whether the target authorizes a request from a client without credentials.
func (im *Import) admitsAnonymous(ctx context.Context, op jute.Op, r zkclient.Request) (bool, error) {
	reply, err := im.anonymous.client.Call(ctx, op, r)
	return reply.Code != jute.NoAuth && reply.Code != jute.SASLRequired, err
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
