package state

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// ZooKeeper quotas: below /zookeeper/quota, tools write a subtree's limits to zookeeper_limits and
// read its usage from zookeeper_stats. As in ZooKeeper, usage updates do not change that znode's
// Stat. Each write command states whether hard limits apply, according to its broker's
// zookeeper.enforceQuota.

const (
	quotasDir = "/zookeeper/quota"
	limitNode = "/zookeeper_limits"
	usageNode = "/zookeeper_stats"
)

// usage is the znode count and data size of a subtree.
type usage struct{ nodes, bytes int64 }

func (u usage) data() []byte { return fmt.Appendf(nil, "count=%d,bytes=%d", u.nodes, u.bytes) }

func parseUsage(data []byte) (u usage, ok bool) {
	nodes, size, _ := strings.Cut(strings.TrimPrefix(string(data), "count="), ",bytes=")
	var errs [2]error
	u.nodes, errs[0] = strconv.ParseInt(nodes, 10, 64)
	u.bytes, errs[1] = strconv.ParseInt(size, 10, 64)
	return u, errs == [2]error{}
}

// quotaOf returns path or its nearest ancestor that has a quota, or "".
func (s *znodesOwner) quotaOf(path string) (limited string) {
	at := ""
	for name := range strings.SplitSeq(path[1:], "/") { // from the top, and no deeper than there are quotas
		if _, there := s.znodes.get(childKey(quotasDir+at, name)); !there {
			break
		}
		at += "/" + name
		if _, ok := s.znodes.get(znodeKey(quotasDir + at + limitNode)); ok {
			limited = at
		}
	}
	return limited
}

// addUsage charges more to the nearest quota at or above path, if any.
func (s *znodesOwner) addUsage(path string, more usage) {
	if s.meta.Level < ZnodeQuotasLevel || more == (usage{}) {
		return
	}
	limited := s.quotaOf(path)
	if limited == "" {
		return
	}
	key := znodeKey(quotasDir + limited + usageNode)
	z, ok := s.znodes.get(key)
	if !ok {
		return
	}
	if u, ok := parseUsage(z.Data); ok {
		next := *z
		next.Data = usage{u.nodes + more.nodes, u.bytes + more.bytes}.data()
		s.znodes.put(key, &next)
	}
}

// overQuota rejects a write that would exceed the nearest hard limit. Soft limits are not enforced.
func (s *znodesOwner) overQuota(path string, more usage) *statepb.Result {
	limited := s.quotaOf(path)
	if limited == "" {
		return nil
	}
	limits, _ := s.znodes.get(znodeKey(quotasDir + limited + limitNode))
	used, ok := s.znodes.get(znodeKey(quotasDir + limited + usageNode))
	if !ok {
		return nil
	}
	u, _ := parseUsage(used.Data)
	for _, x := range []struct {
		name      string
		now, more int64
	}{{"countHardLimit", u.nodes, more.nodes}, {"byteHardLimit", u.bytes, more.bytes}} {
		if most, ok := hardLimit(limits.Data, x.name); ok && x.more != 0 && x.now+x.more > most {
			return s.refuse(statepb.Code_QUOTA_EXCEEDED, "%s has a quota: %s is %d, and %d are there",
				limited, x.name, most, x.now)
		}
	}
	return nil
}

// hardLimit reads one of the limits that a tool has written, as
// count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=3: -1 is none.
func hardLimit(data []byte, name string) (int64, bool) {
	for field := range strings.FieldsFuncSeq(string(data), func(r rune) bool { return r == ',' || r == ';' }) {
		if value, ok := strings.CutPrefix(field, name+"="); ok {
			n, err := strconv.ParseInt(value, 10, 64)
			return n, err == nil && n > -1
		}
	}
	return 0, false
}

// recountQuotas computes the usage of quotas that were imported or predate ZnodeQuotasLevel.
func (s *znodesOwner) recountQuotas() { s.usage("/", s.storeUsage) }

// initUsage counts a subtree when its zookeeper_stats znode is created. The scan blocks Apply on
// every node, so the proposer must rate-limit it.
func (s *znodesOwner) initUsage(path string) {
	if of, ok := CountedBy(path); ok && s.meta.Level >= ZnodeQuotasLevel {
		s.storeUsage(of, s.usage(of, nil))
	}
}

// CountedBy returns the subtree that is scanned if path is created as a zookeeper_stats znode.
func CountedBy(path string) (of string, ok bool) {
	of, isUsage := strings.CutSuffix(path, usageNode)
	of, isQuota := strings.CutPrefix(of, quotasDir)
	return of, isUsage && isQuota && strings.HasPrefix(of, "/")
}

// storeUsage writes a subtree's zookeeper_stats znode, if it exists.
func (s *znodesOwner) storeUsage(of string, u usage) {
	key := znodeKey(quotasDir + of + usageNode)
	if z, ok := s.znodes.get(key); ok {
		next := *z
		next.Data, next.Null = u.data(), false
		s.znodes.put(key, &next)
	}
}

// usage measures a subtree. each, if not nil, is called for every znode in post-order.
func (s *znodesOwner) usage(path string, each func(of string, u usage)) (u usage) {
	z, ok := s.znodes.get(znodeKey(path))
	if !ok {
		return u
	}
	u = usage{1, int64(len(z.Data))}
	if z.Stat.Children > 0 {
		names, _ := s.znodes.collect(keyName(path))
		for _, k := range names {
			below := s.usage(strings.TrimSuffix(path, "/")+"/"+k[len(path)+1:], each)
			u.nodes, u.bytes = u.nodes+below.nodes, u.bytes+below.bytes
		}
	}
	if each != nil {
		each(path, u)
	}
	return u
}

// ServersPath lists a ZooKeeper ensemble's servers. It is empty here, as on a standalone server.
const ServersPath = "/zookeeper/config"

func (s *znodesOwner) addServersNode(zx id.ZXID) {
	if _, there := s.znodes.get(znodeKey(ServersPath)); !there && s.meta.Level >= ZnodeQuotasLevel {
		s.addNode(ServersPath, &Znode{ACL: []ACL{{Perms: 1, Scheme: "world", ID: "anyone"}}}, zx, 0)
	}
}
