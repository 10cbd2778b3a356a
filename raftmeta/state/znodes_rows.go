package state

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Stat is what ZooKeeper keeps of a node (org.apache.zookeeper.data.StatPersisted), with children
// counted here.
type Stat struct {
	Czxid, Mzxid, Pzxid id.ZXID
	Ctime, Mtime        int64 // wall clock in ms
	Version, Aversion   int32
	Creates             int32 // children ever created: the next sequence number
	Children            int32
	EphemeralOwner      int64 // 0 if persistent; also encodes container and TTL znodes (see Session)
}

// Cversion is the child version that clients see: two per create less the children there are
// (DataNode.copyStat).
func (s *Stat) Cversion() int32 { return 2*s.Creates - s.Children }

// ACL is one ZooKeeper access rule.
type ACL struct {
	Perms      int32
	Scheme, ID string
}

// Znode is a stored znode: an ordinary one, a group's directory, member or owner, or just the Stat
// of a znode whose data ztree renders.
type Znode struct {
	Data []byte
	Null bool  // null data, as distinct from empty
	ACL  []ACL // nil: world:anyone, all
	Stat Stat
	// Dialect is set for member and owner znodes. Partition is parsed from an owner's name, or -1.
	Dialect   Dialect
	Partition int32
	// WrittenMs is the cluster time of a TTL znode's last write.
	WrittenMs int64
	// ChildDeletedMs is the wall clock when an application's child znode was last deleted, from
	// CheckedCleanupLevel. It shows that an empty lock or queue directory is in use.
	ChildDeletedMs int64
	// Writer is set for a JVM consumer's registration and for any with a topic filter, from feature level 4.
	Writer *Writer
	// Root is the chroot, or "/", under which a client created this top-level znode. All chroots are aliases
	// here, so only a rollback to ZooKeeper needs it. It is empty below feature level 11 and without chroots.
	Root string
}

// Writer identifies the client that wrote a znode, for Kafka ACL checks.
type Writer struct{ Principal, Host string }

// Session is a ZooKeeper session.
type Session struct {
	ID          id.SessionID
	Password    []byte // 16 bytes; from feature level 4 on a verifier of it
	TimeoutMs   int32
	AttachEpoch uint64      // raised by every reconnection; writes carry it, which fences the previous connection
	Broker      id.BrokerID // where its connection is
	Host        string      // the client's address at its newest connection; "": unknown
}

func (z *Znode) stat() *statepb.Stat { return z.Stat.toProto(len(z.Data)) }

// toProto converts s for a Result. length is 0 for topics and configurations, whose data
// zkcompat/ztree renders.
func (s *Stat) toProto(length int) *statepb.Stat {
	return &statepb.Stat{
		Czxid: int64(s.Czxid), Mzxid: int64(s.Mzxid), Pzxid: int64(s.Pzxid), Ctime: s.Ctime, Mtime: s.Mtime,
		Version: s.Version, Cversion: s.Cversion(), Aversion: s.Aversion, EphemeralOwner: int64(s.Session()),
		DataLength: int32(length), NumChildren: s.Children,
	}
}

// Size estimates the znode's memory in bytes, excluding its name.
func (z *Znode) Size() int {
	size := 200 + len(z.Data)
	for _, a := range z.ACL {
		size += 40 + len(a.Scheme) + len(a.ID)
	}
	if w := z.Writer; w != nil {
		size += 32 + len(w.Principal) + len(w.Host)
	}
	return size
}

// aclVersion identifies a znode's ACL, even across recreation of the path. It is zero for nil.
func (z *Znode) aclVersion() (czxid int64, aversion int32) {
	if z == nil {
		return 0, 0
	}
	return int64(z.Stat.Czxid), z.Stat.Aversion
}

// fromACL converts a command's ACL. The open one, with all five permission bits for anyone, becomes nil.
func fromACL(in []*statepb.Acl) []ACL {
	if len(in) == 1 && in[0].Perms == 31 && in[0].Scheme == "world" && in[0].Id == "anyone" {
		return nil
	}
	var out []ACL
	for _, a := range in {
		out = append(out, ACL{Perms: a.Perms, Scheme: a.Scheme, ID: a.Id})
	}
	return out
}
