package state

import (
	"slices"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Rows are immutable once they are in a View: Apply clones, changes the clone and puts it. Readers
// never write to one.

// Stat is what ZooKeeper keeps of a node (org.apache.zookeeper.data.StatPersisted), with children
// counted here.
type Stat struct {
	Czxid, Mzxid, Pzxid id.ZXID
	Ctime, Mtime        int64 // wall clock in ms, for display only
	Version, Aversion   int32
	Creates             int32 // children ever created: the next sequence number
	Children            int32
	EphemeralOwner      int64
}

// Cversion is the child version that clients see: two per create less the children there are
// (DataNode.copyStat).
func (s *Stat) Cversion() int32 { return 2*s.Creates - s.Children }

func (s *Stat) encode(e *enc) {
	e.i64(1, int64(s.Czxid))
	e.i64(2, int64(s.Mzxid))
	e.i64(3, int64(s.Pzxid))
	e.i64(4, s.Ctime)
	e.i64(5, s.Mtime)
	e.i64(6, int64(s.Version))
	e.i64(7, int64(s.Aversion))
	e.i64(8, int64(s.Creates))
	e.i64(9, int64(s.Children))
	e.i64(10, s.EphemeralOwner)
}

func (s *Stat) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			s.Czxid = id.ZXID(d.i64())
		case 2:
			s.Mzxid = id.ZXID(d.i64())
		case 3:
			s.Pzxid = id.ZXID(d.i64())
		case 4:
			s.Ctime = d.i64()
		case 5:
			s.Mtime = d.i64()
		case 6:
			s.Version = d.i32()
		case 7:
			s.Aversion = d.i32()
		case 8:
			s.Creates = d.i32()
		case 9:
			s.Children = d.i32()
		case 10:
			s.EphemeralOwner = d.i64()
		default:
			d.unknown()
		}
	}
}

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
	// Writer is set for a registration with a topic filter, from WriterLevel.
	Writer *Writer
}

// Writer identifies the client that wrote a znode, for Kafka ACL checks.
type Writer struct{ Principal, Host string }

func (w *Writer) encode(e *enc) {
	e.str(1, w.Principal)
	e.str(2, w.Host)
}

func (w *Writer) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			w.Principal = d.str()
		case 2:
			w.Host = d.str()
		default:
			d.unknown()
		}
	}
}

func (z *Znode) encode(e *enc) {
	e.bytes(1, z.Data)
	e.flag(2, z.Null)
	for _, a := range z.ACL {
		e.sub(3, func(e *enc) { e.i64(1, int64(a.Perms)); e.str(2, a.Scheme); e.str(3, a.ID) })
	}
	e.sub(4, z.Stat.encode)
	e.u64(5, uint64(z.Dialect))
	e.i64(6, int64(z.Partition))
	e.i64(7, z.WrittenMs)
	if z.Writer != nil {
		e.sub(8, z.Writer.encode)
	}
}

func (z *Znode) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			z.Data = d.copy()
		case 2:
			z.Null = d.flag()
		case 3:
			var a ACL
			d.sub(func(d *dec) {
				for d.next() {
					switch d.num {
					case 1:
						a.Perms = d.i32()
					case 2:
						a.Scheme = d.str()
					case 3:
						a.ID = d.str()
					default:
						d.unknown()
					}
				}
			})
			z.ACL = append(z.ACL, a)
		case 4:
			d.sub(z.Stat.decode)
		case 5:
			if z.Dialect = Dialect(d.u64()); z.Dialect > DialectWvanbergen {
				d.unknown()
			}
		case 6:
			z.Partition = d.i32()
		case 7:
			z.WrittenMs = d.i64()
		case 8:
			z.Writer = new(Writer)
			d.sub(z.Writer.decode)
		default:
			d.unknown()
		}
	}
}

// Endpoint is an address that a broker offers.
type Endpoint struct {
	Listener string
	Host     string
	Port     int32
	Protocol string // empty below Release02Level; see SecurityProtocol
}

func (p *Endpoint) encode(e *enc) {
	e.str(1, p.Listener)
	e.str(2, p.Host)
	e.i64(3, int64(p.Port))
	e.str(4, p.Protocol)
}

func (p *Endpoint) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			p.Listener = d.str()
		case 2:
			p.Host = d.str()
		case 3:
			p.Port = d.i32()
		case 4:
			p.Protocol = d.str()
		default:
			d.unknown()
		}
	}
}

// Liveness is a broker's registration state.
type Liveness uint8

// A broker is Live once registered, Fenced after it died or its lease expired, Left after a
// controlled shutdown, and Unregistered once declared permanently gone.
const (
	Live Liveness = iota + 1
	Fenced
	Left
	Unregistered
)

// Broker is the latest registration of a broker ID.
type Broker struct {
	ID                        id.BrokerID
	Directory                 id.DirectoryID
	Nonce                     string // deduplicates retries of the registration
	Epoch                     id.BrokerEpoch
	Liveness                  Liveness
	Visible                   bool // has a znode in /brokers/ids
	MinLevel, MaxLevel        uint32
	Endpoints                 []Endpoint
	ZooKeeper, Cluster, Admin Endpoint
	Rack, Build               string
	Stat                      Stat     // of its znode
	MinISR                    int32    // min.insync.replicas of its configuration file; 0: not set, or not known
	Dirs                      []LogDir // log.dirs, if there are several
	ControllerOnly            bool     // process.roles=controller: no replicas, no endpoints, never visible
	Demoted                   bool     // see View.Demoted
}

// Endpoint returns the address of the named listener.
func (b *Broker) Endpoint(listener string) (Endpoint, bool) {
	for _, p := range b.Endpoints {
		if p.Listener == listener {
			return p, true
		}
	}
	return Endpoint{}, false
}

func (b *Broker) encode(e *enc) {
	e.i64(1, int64(b.ID))
	e.str(2, string(b.Directory))
	e.str(3, b.Nonce)
	e.u64(4, uint64(b.Epoch))
	e.u64(5, uint64(b.Liveness))
	e.flag(6, b.Visible)
	e.u64(7, uint64(b.MinLevel))
	e.u64(8, uint64(b.MaxLevel))
	for i := range b.Endpoints {
		e.sub(9, b.Endpoints[i].encode)
	}
	e.sub(10, b.ZooKeeper.encode)
	e.sub(11, b.Cluster.encode)
	e.sub(12, b.Admin.encode)
	e.str(13, b.Rack)
	e.str(14, b.Build)
	e.sub(15, b.Stat.encode)
	e.i64(16, int64(b.MinISR))
	for i := range b.Dirs {
		e.sub(17, b.Dirs[i].encode)
	}
	if b.ControllerOnly {
		e.flag(18, true)
	}
	e.flag(19, b.Demoted)
}

func (b *Broker) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			b.ID = id.BrokerID(d.i32())
		case 2:
			b.Directory = id.DirectoryID(d.str())
		case 3:
			b.Nonce = d.str()
		case 4:
			b.Epoch = id.BrokerEpoch(d.u64())
		case 5:
			b.Liveness = Liveness(d.u64())
		case 6:
			b.Visible = d.flag()
		case 7:
			b.MinLevel = uint32(d.u64())
		case 8:
			b.MaxLevel = uint32(d.u64())
		case 9:
			var p Endpoint
			d.sub(p.decode)
			b.Endpoints = append(b.Endpoints, p)
		case 10:
			d.sub(b.ZooKeeper.decode)
		case 11:
			d.sub(b.Cluster.decode)
		case 12:
			d.sub(b.Admin.decode)
		case 13:
			b.Rack = d.str()
		case 14:
			b.Build = d.str()
		case 15:
			d.sub(b.Stat.decode)
		case 16:
			b.MinISR = d.i32()
		case 17:
			var l LogDir
			d.sub(l.decode)
			b.Dirs = append(b.Dirs, l)
		case 18:
			b.ControllerOnly = d.flag()
		case 19:
			b.Demoted = d.flag()
		default:
			d.unknown()
		}
	}
}

// Topic is a topic's row. Its partitions are stored separately, in chunks.
type Topic struct {
	Name       string
	ID         id.TopicID
	Partitions int32
	Stat       Stat    // of /brokers/topics/<name>: Version counts changes of the partition map
	Pzxid      id.ZXID // of /brokers/topics/<name>/partitions: the last growth

	Mirror     string     // the mirror that fills the topic; "": the topic is writable
	SourceID   id.TopicID // of a mirrored topic, its id at the source; zero if the source has none
	MirroredAt id.ZXID    // when it became mirrored
}

func (t *Topic) encode(e *enc) {
	e.str(1, t.Name)
	e.bytes(2, t.ID[:])
	e.i64(3, int64(t.Partitions))
	e.sub(4, t.Stat.encode)
	e.i64(5, int64(t.Pzxid))
	if t.Mirror != "" {
		e.str(6, t.Mirror)
		e.bytes(7, t.SourceID[:])
		e.i64(8, int64(t.MirroredAt))
	}
}

func (t *Topic) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			t.Name = d.str()
		case 2:
			copy(t.ID[:], d.raw())
		case 3:
			t.Partitions = d.i32()
		case 4:
			d.sub(t.Stat.decode)
		case 5:
			t.Pzxid = id.ZXID(d.i64())
		case 6:
			t.Mirror = d.str()
		case 7:
			copy(t.SourceID[:], d.raw())
		case 8:
			t.MirroredAt = id.ZXID(d.i64())
		default:
			d.unknown()
		}
	}
}

// Partition is a partition's replica assignment, leader and ISR. Its slices are immutable.
type Partition struct {
	Replicas        []id.BrokerID // preferred leader first, Removing last
	Adding          []id.BrokerID // added by the reassignment; may overlap Removing
	Removing        []id.BrokerID // dropped when the reassignment completes
	ISR             []id.BrokerID
	Eligible        []id.BrokerID // replicas out of the ISR that have every committed record too (eligible.go)
	LastKnown       []id.BrokerID // formerly in sync or eligible, until they lost data
	Leader          id.BrokerID   // NoBroker: none
	LeaderEpoch     id.LeaderEpoch
	Epoch           id.PartitionEpoch // of this row: every change adds one; also the version of its state znode
	ControllerEpoch int32
	// GraceNeeded means that an earlier leader may still be running, so this one must wait out its
	// leases before serving consumers (docs/design/leases.md "The new partition leader").
	GraceNeeded bool
	// Unclean means that an uncleanly elected leader has not begun serving. It, or its successor,
	// first compares logs with the other replicas.
	Unclean bool
	// Unsure means that the longest log is unknown, because metadata was lost or the last ISR
	// member lost acknowledged writes. The next leader compares logs with all replicas.
	Unsure bool
	// MetadataLost means that no leader has begun serving since a metadata recovery, so an offline
	// replica may have the longest log.
	MetadataLost bool
	// UncleanEpoch is the latest leader epoch that was Unclean or Unsure. Committed records of earlier
	// epochs may be missing from the leader's log. It is 0 below Release03Level.
	UncleanEpoch id.LeaderEpoch
	Czxid, Mzxid id.ZXID // of the state znode
	Ctime, Mtime int64

	WritableEpoch id.LeaderEpoch // the leader epoch at which mirroring last ended; 0: never
	RewindPending bool           // the leader must realign its log with the mirror's source before it fetches
	Rewind        *Rewind        // the last rewind that set records aside, or nil

	Loss *Loss // records that every replica lost, until an operator accepts that; otherwise nil
}

func (p *Partition) encode(e *enc) {
	ints(e, 1, p.Replicas)
	ints(e, 2, p.ISR)
	e.i64(3, int64(p.Leader))
	e.i64(4, int64(p.LeaderEpoch))
	e.i64(5, int64(p.Epoch))
	e.i64(6, int64(p.ControllerEpoch))
	e.flag(7, p.GraceNeeded)
	e.i64(8, int64(p.Czxid))
	e.i64(9, int64(p.Mzxid))
	e.i64(10, p.Ctime)
	e.i64(11, p.Mtime)
	e.flag(12, p.Unclean)
	ints(e, 13, p.Adding)
	ints(e, 14, p.Removing)
	ints(e, 15, p.Eligible)
	ints(e, 16, p.LastKnown)
	e.flag(17, p.Unsure)
	e.flag(18, p.MetadataLost)
	e.i64(19, int64(p.WritableEpoch))
	e.flag(20, p.RewindPending)
	if p.Rewind != nil {
		e.sub(21, p.Rewind.encode)
	}
	e.i64(30, int64(p.UncleanEpoch))
	if p.Loss != nil {
		e.sub(35, p.Loss.encode)
	}
}

// Reassigned reports whether a reassignment is in progress.
func (p *Partition) Reassigned() bool { return len(p.Adding)+len(p.Removing) > 0 }

// Copies returns the replication factor that caps min.insync.replicas. It excludes Adding, so a
// reassignment does not raise the minimum for records already acknowledged.
func (p *Partition) Copies() int { return len(p.Replicas) - len(p.Adding) }

// MinISR returns the effective min.insync.replicas. If configured is 0, it is half the replication
// factor, rounded up.
func (p *Partition) MinISR(configured int) int {
	if configured == 0 {
		configured = (p.Copies() + 1) / 2
	}
	return min(configured, p.Copies())
}

// HasCommitted says whether a replica has every committed record, as far as the metadata knows.
func (p *Partition) HasCommitted(b id.BrokerID) bool {
	return slices.Contains(p.ISR, b) || slices.Contains(p.Eligible, b)
}

// Arriving returns the added replicas that are in the target.
func (p *Partition) Arriving() []id.BrokerID { return without(p.Adding, p.Removing) }

// Target returns the replica list after any reassignment.
func (p *Partition) Target() []id.BrokerID { return p.Replicas[:len(p.Replicas)-len(p.Removing)] }

func (p *Partition) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			p.Replicas = decInts[id.BrokerID](d)
		case 2:
			p.ISR = decInts[id.BrokerID](d)
		case 3:
			p.Leader = id.BrokerID(d.i32())
		case 4:
			p.LeaderEpoch = id.LeaderEpoch(d.i32())
		case 5:
			p.Epoch = id.PartitionEpoch(d.i32())
		case 6:
			p.ControllerEpoch = d.i32()
		case 7:
			p.GraceNeeded = d.flag()
		case 8:
			p.Czxid = id.ZXID(d.i64())
		case 9:
			p.Mzxid = id.ZXID(d.i64())
		case 10:
			p.Ctime = d.i64()
		case 11:
			p.Mtime = d.i64()
		case 12:
			p.Unclean = d.flag()
		case 13:
			p.Adding = decInts[id.BrokerID](d)
		case 14:
			p.Removing = decInts[id.BrokerID](d)
		case 15:
			p.Eligible = decInts[id.BrokerID](d)
		case 16:
			p.LastKnown = decInts[id.BrokerID](d)
		case 17:
			p.Unsure = d.flag()
		case 18:
			p.MetadataLost = d.flag()
		case 19:
			p.WritableEpoch = id.LeaderEpoch(d.i32())
		case 20:
			p.RewindPending = d.flag()
		case 21:
			p.Rewind = new(Rewind)
			d.sub(p.Rewind.decode)
		case 30:
			p.UncleanEpoch = id.LeaderEpoch(d.i32())
		case 35:
			p.Loss = new(Loss)
			d.sub(p.Loss.decode)
		default:
			d.unknown()
		}
	}
}

const partitionChunk = 64 // partitions in a row: written together, and an array slot costs less than a row

// partitions is one chunk; every slot up to the topic's count is set.
type partitions struct{ rows []*Partition }

func (c *partitions) encode(e *enc) {
	for _, p := range c.rows {
		e.sub(1, p.encode)
	}
}

func (c *partitions) decode(d *dec) {
	for d.next() {
		if d.num != 1 {
			d.unknown()
			return
		}
		p := new(Partition)
		d.sub(p.decode)
		c.rows = append(c.rows, p)
	}
}

// KV is one configuration entry.
type KV struct{ Name, Value string }

// Config is the dynamic configuration of one entity; it may precede its topic (old tools write it first).
type Config struct {
	Type, Name string
	Entries    []KV // sorted by name
	Stat       Stat
}

// Get returns an entry's value.
func (c *Config) Get(name string) (string, bool) {
	for _, kv := range c.Entries {
		if kv.Name == name {
			return kv.Value, true
		}
	}
	return "", false
}

func (c *Config) encode(e *enc) {
	e.str(1, c.Type)
	e.str(2, c.Name)
	pairs(e, 3, c.Entries)
	e.sub(4, c.Stat.encode)
}

func (c *Config) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			c.Type = d.str()
		case 2:
			c.Name = d.str()
		case 3:
			c.Entries = append(c.Entries, decPair(d))
		case 4:
			d.sub(c.Stat.decode)
		default:
			d.unknown()
		}
	}
}

// Session is a ZooKeeper session.
type Session struct {
	ID          id.SessionID
	Password    []byte // 16 bytes; from SessionVerifierLevel on a verifier of it
	TimeoutMs   int32
	AttachEpoch uint64      // raised by every attach; writes carry it
	Broker      id.BrokerID // where its connection is
	Host        string      // the client's address at its newest connection; "": unknown
}

func (s *Session) encode(e *enc) {
	e.i64(1, int64(s.ID))
	e.bytes(2, s.Password)
	e.i64(3, int64(s.TimeoutMs))
	e.u64(4, s.AttachEpoch)
	e.i64(5, int64(s.Broker))
	e.str(6, s.Host)
}

func (s *Session) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			s.ID = id.SessionID(d.i64())
		case 2:
			s.Password = d.copy()
		case 3:
			s.TimeoutMs = d.i32()
		case 4:
			s.AttachEpoch = d.u64()
		case 5:
			s.Broker = id.BrokerID(d.i32())
		case 6:
			s.Host = d.str()
		default:
			d.unknown()
		}
	}
}

// OffsetOrigin says by which protocol an offset was last committed.
type OffsetOrigin uint8

// FromZnode includes OffsetCommit v0, which Kafka writes to ZooKeeper.
const (
	FromZnode OffsetOrigin = iota + 1
	FromKafka
)

// Offset is a group's committed offset of one partition.
type Offset struct {
	Partition    int32
	Offset       id.Offset
	LeaderEpoch  id.LeaderEpoch // -1: none
	CommittedMs  int64          // cluster clock
	RetentionMs  int64          // -1: the broker's
	Origin       OffsetOrigin
	Metadata     string
	By           string // last committer, for display and to detect late commits
	Since        uint64 // Raft index at which By began to commit this partition
	Czxid, Mzxid id.ZXID
	Ctime, Mtime int64
	Version      int32
	spelling     string    // the znode's data, if that is not the shortest form of Offset ("007")
	LoweredFrom  id.Offset // the value that LowerOffsets replaced; 0 after the next commit
	stores       offsetStores
}

func (o *Offset) encode(e *enc) {
	e.i64(1, int64(o.Partition))
	e.i64(2, int64(o.Offset))
	e.i64(3, int64(o.LeaderEpoch))
	e.i64(4, o.CommittedMs)
	e.i64(5, o.RetentionMs)
	e.u64(6, uint64(o.Origin))
	e.str(7, o.Metadata)
	e.str(8, o.By)
	e.u64(9, o.Since)
	e.i64(10, int64(o.Czxid))
	e.i64(11, int64(o.Mzxid))
	e.i64(12, o.Ctime)
	e.i64(13, o.Mtime)
	e.i64(14, int64(o.Version))
	e.str(15, o.spelling)
	e.i64(16, int64(o.LoweredFrom))
	e.u64(17, uint64(o.stores))
}

func (o *Offset) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			o.Partition = d.i32()
		case 2:
			o.Offset = id.Offset(d.i64())
		case 3:
			o.LeaderEpoch = id.LeaderEpoch(d.i32())
		case 4:
			o.CommittedMs = d.i64()
		case 5:
			o.RetentionMs = d.i64()
		case 6:
			o.Origin = OffsetOrigin(d.u64())
		case 7:
			o.Metadata = d.str()
		case 8:
			o.By = d.str()
		case 9:
			o.Since = d.u64()
		case 10:
			o.Czxid = id.ZXID(d.i64())
		case 11:
			o.Mzxid = id.ZXID(d.i64())
		case 12:
			o.Ctime = d.i64()
		case 13:
			o.Mtime = d.i64()
		case 14:
			o.Version = d.i32()
		case 15:
			o.spelling = d.str()
		case 16:
			o.LoweredFrom = id.Offset(d.i64())
		case 17:
			o.stores = offsetStores(d.u64())
		default:
			d.unknown()
		}
	}
}

const offsetChunk = 16

// offsets is one chunk of a (group, topic): set slots in ascending partition order.
type offsets struct{ rows []*Offset }

func (c *offsets) encode(e *enc) {
	for _, o := range c.rows {
		e.sub(1, o.encode)
	}
}

func (c *offsets) decode(d *dec) {
	for d.next() {
		if d.num != 1 {
			d.unknown()
			return
		}
		o := new(Offset)
		d.sub(o.decode)
		c.rows = append(c.rows, o)
	}
}

// marker is a row that is only a key.
type marker struct{}

func (*marker) encode(*enc) {}
func (*marker) decode(d *dec) {
	for d.next() {
		d.unknown()
	}
}

// meta is the singleton row of cluster-wide values.
type meta struct {
	ClusterID       string
	Level           uint32
	ZXID            id.ZXID
	ClockMs         int64 // cluster time, from the bootstrap
	WallMs          int64 // of the last entry
	NextProducer    int64
	NextSession     int64
	ControllerEpoch int32
	Controller      id.BrokerID
	ControllerTerm  id.Term
	Note            string // set only by upgrade tests; see level_next.go
	Recoveries      Recoveries
	Backup          *statepb.BackupState // immutable; nil until it is set
	MemberViews     bool                 // see View.DefaultLegacyAssignment
}

func (m *meta) encode(e *enc) {
	e.str(1, m.ClusterID)
	e.u64(2, uint64(m.Level))
	e.i64(3, int64(m.ZXID))
	e.i64(4, m.ClockMs)
	e.i64(5, m.WallMs)
	e.i64(6, m.NextProducer)
	e.i64(7, m.NextSession)
	e.i64(8, int64(m.ControllerEpoch))
	e.i64(9, int64(m.Controller))
	e.u64(10, uint64(m.ControllerTerm))
	e.str(11, m.Note)
	for _, at := range m.Recoveries {
		e.u64(12, uint64(at))
	}
	e.message(13, m.Backup)
	e.flag(20, m.MemberViews)
}

func (m *meta) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			m.ClusterID = d.str()
		case 2:
			m.Level = uint32(d.u64())
		case 3:
			m.ZXID = id.ZXID(d.i64())
		case 4:
			m.ClockMs = d.i64()
		case 5:
			m.WallMs = d.i64()
		case 6:
			m.NextProducer = d.i64()
		case 7:
			m.NextSession = d.i64()
		case 8:
			m.ControllerEpoch = d.i32()
		case 9:
			m.Controller = id.BrokerID(d.i32())
		case 10:
			m.ControllerTerm = id.Term(d.u64())
		case 11:
			m.Note = d.str()
		case 12:
			m.Recoveries = append(m.Recoveries, id.Index(d.u64()))
		case 13:
			m.Backup = decMessage(d, &statepb.BackupState{})
		case 20:
			m.MemberViews = d.flag()
		default:
			d.unknown()
		}
	}
}
