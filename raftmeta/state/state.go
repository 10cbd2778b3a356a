// Package state is the cluster's metadata state machine: brokers, topics, configurations, ZooKeeper
// sessions and znodes, groups, offsets, transactions and mirrors.
//
// State stores immutable rows in copy-on-write tables. Apply executes the commands of one Raft
// entry and returns a View, the Changes and a Result per command. Each broker epoch numbers its
// commands in a sequence, so that retries apply once. Time is the cluster clock, which leaders
// advance in each entry. A group can have Kafka-protocol members (Group) and ZooKeeper-based ones
// (Legacy), which claim partitions by creating owner znodes.
//
// Apply depends on no clock, randomness or map order, so equal indexes mean equal states on every
// node, whether replayed or restored. Any change of behavior therefore needs a feature level. An
// invalid command yields a Result with an error code. An entry that this build does not understand,
// or that breaks an invariant, panics: a node must stop rather than diverge.
//
// Terms for ZooKeeper-based consumers:
//   - A generation is a frozen copy of registrations and topics that members are "shown" instead of
//     the live tree, so that all compute the same assignment. A placeholder is a synthetic
//     registration in it that stands in for Kafka-protocol members.
//   - A claim is an owner znode. A reservation briefly keeps an expired session's partition for it.
//   - A Gate is a safeguard that deviates from plain ZooKeeper, and can be disabled per group.
//   - A fetch Fence blocks one connection from fetching a partition.
//   - A Dialect is the client library that wrote a znode.
//
// Other terms:
//   - A session's attach epoch rises with each reconnection, and fences the previous connection.
//   - Judged is the version of the znode ACL that authorized a command. A Rehearsal is a dry run.
//     Transient znodes are container and TTL znodes.
//   - Grace is a new partition leader's wait for its predecessor's lease to expire. An Unclean or
//     Unsure leader compares logs with other replicas, to find the longest, before it serves.
//   - Staged offsets are the pending offset commits of an open transaction.
//   - A mirror copies topics from another cluster until they are promoted (made writable). Its
//     checkpoint is a state of the source to which a failover can roll the copy back. A rewind
//     moves records out of the copy's log to realign it with the source.
//   - Resume continues from an old state after metadata loss. Epochs and IDs then jump ("leap")
//     past any that the lost entries may have issued.
//
// One goroutine, raftmeta's FSM, owns a State. A View is immutable and safe for concurrent use.
package state

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

const (
	// MinLevel and MaxLevel (level.go) are the feature levels that this build can serve.
	MinLevel = 1
	// TransactionsLevel enables transactions.
	TransactionsLevel = 2
	// StreamsLevel enables streams groups.
	StreamsLevel = 2
	// ShareLevel enables share groups.
	ShareLevel = 2
	// UnregisterLevel enables unregistering brokers.
	UnregisterLevel = 2
	// QuotasLevel enables quotas per user and client ID, and per IP address.
	QuotasLevel = 2
	// ClientMetricsLevel enables client metrics subscriptions.
	ClientMetricsLevel = 2
	// JudgedLevel makes znode writes name the ACL version that authorized them.
	JudgedLevel = 2
	// ReassignLevel enables partition reassignment.
	ReassignLevel = 2
	// PrincipalsLevel stores the principals of group members.
	PrincipalsLevel = 2
	// MultiLevel enables ZooKeeper's multi.
	MultiLevel = 2
	// TransientLevel enables container and TTL znodes.
	TransientLevel = 2
	// ZnodeQuotasLevel enables usage tracking in /zookeeper/quota, and adds ServersPath.
	ZnodeQuotasLevel = 2
	// EligibleLevel enables eligible leader replicas.
	EligibleLevel = 2
	// PartsLevel enables commands that span several entries.
	PartsLevel = 2
	// BegunLevel makes an uncleanly elected leader report when it begins serving.
	BegunLevel = 2
	// UnsureLevel enables Partition.Unsure.
	UnsureLevel = 2
	// DeletedLevel keeps tombstones of deleted topics.
	DeletedLevel = 2
	// FetchSessionsLevel enables fetch sessions for clients.
	FetchSessionsLevel = 2
	// NearbyLevel enables fetching from a follower in the consumer's rack.
	NearbyLevel = 2
	// AddressesLevel forbids two live brokers to advertise the same address.
	AddressesLevel = 2
	// CounterLevel enables raising the counter of sequential znodes.
	CounterLevel = 2
	// DirsLevel tracks the log directory of each replica.
	DirsLevel = 2
	// SuccessionLevel refuses a registration that a later one has overtaken.
	SuccessionLevel = 3
	// StagedOrderLevel orders transactional offsets by when they were sent, and rejects those sent
	// after the transaction ended.
	StagedOrderLevel = 3
	// FormerLevel forgets a producer's former epoch when a transaction ends in the present one.
	FormerLevel = 3
	// DismissLevel removes unregistered nodes from the Raft configuration. A leader on an older
	// build would not re-add them.
	DismissLevel = 3
	// RecoveriesLevel records each `cluster recover`.
	RecoveriesLevel = 4
	// KeptStatLevel keeps the Stat of a topic or configuration with the result of its write, and so
	// in snapshots.
	KeptStatLevel = 4
	// TopicVersionLevel checks a topic znode's expected version at apply time, not only when the
	// write is planned.
	TopicVersionLevel = 4
	// SessionVerifierLevel stores verifiers instead of ZooKeeper session passwords. Older builds
	// would compare them with the passwords.
	SessionVerifierLevel = 4
	// SessionAgeLevel adds the age of ZooKeeper session activity to broker heartbeats.
	SessionAgeLevel = 4
	// ProvedTokenLevel lets nodes prove that they have a join token without sending it. Voters on
	// older builds cannot verify that.
	ProvedTokenLevel = 4
	// CommitterLevel stores the ClientKey of a ZooKeeper-based consumer's ID in Offset.By.
	CommitterLevel = 4
	// WriterLevel enables Znode.Writer.
	WriterLevel = 4
	// RisingEpochsLevel gives each registration a broker epoch above all earlier ones.
	RisingEpochsLevel = 5
	// Release02Level enables every change of the metadata and of stored formats that version 0.1.0
	// cannot read.
	Release02Level = 6
	// Release03Level enables every change of the metadata and of stored formats that version 0.2.0
	// cannot read.
	Release03Level = 7
	// Release04Level enables every change of the metadata and of stored formats that version 0.3.0
	// cannot read.
	Release04Level = 8
	newestLevel    = Release04Level
	// CommandVersion is the version of every body's encoding.
	CommandVersion = 1
	// MaxUnseenResults bounds the kept results of a sequence: a proposer has at most as many
	// commands in flight.
	MaxUnseenResults = 8192
	// maxRefusal bounds the text of a refusal. It may quote a client, and is kept with the results.
	maxRefusal = 2000
	// maxDeleted is how many deleted topics are remembered.
	maxDeleted = 10_000
	// maxClockStepMs bounds how far one entry moves the cluster clock: leaders add time at least
	// every 10 s.
	maxClockStepMs = 60_000
	// brokerOwner is the reserved range of ephemeral owners of broker znodes; session ids never reach it.
	brokerOwner  = int64(0x7b) << 56
	firstSession = int64(1) << 56
)

// Newer is Apply's panic value for an entry written by a newer build. The node must stop without
// applying it, and be upgraded. Any other panic is a bug.
type Newer struct{ Why string }

func (n *Newer) Error() string { return n.Why + ": run a newer build of barnabas on this node" }

func newer(format string, args ...any) *Newer { return &Newer{Why: fmt.Sprintf(format, args...)} }

// ErrTooLarge refuses a command that does not fit into the log.
var ErrTooLarge = errors.New("the command is too large for the metadata log")

// Change describes one effect of a command. Changes are reported in command order.
type Change struct {
	Kind      ChangeKind
	ZXID      id.ZXID
	Path      string // of Znode kinds, and of GenerationShown
	Type      string // of Config kinds
	Name      string // of Config kinds; the transactional id of Transaction and Marker kinds
	Group     string // of Offset and Group kinds
	Topic     string // of Topic, Partition and Offset kinds
	TopicID   id.TopicID
	Partition int32
	Following int32 // of OffsetDeleted: how many partitions directly after Partition lost their offsets too
	Broker    id.BrokerID
	Session   id.SessionID // of Session kinds; of ZnodeDeleted: whose ephemeral it was
	Expired   bool         // of SessionEnded: the session timed out instead of being closed
}

// ChangeKind tells which fields of a Change are set.
type ChangeKind uint8

// Kinds of Change.
const (
	ZnodeCreated ChangeKind = iota + 1
	ZnodeDeleted
	ZnodeData
	TopicCreated
	TopicDeleted
	TopicGrown       // partitions added from Partition on, or replicas changed
	PartitionChanged // leader, ISR or epoch
	ConfigCreated
	ConfigDeleted
	ConfigData
	BrokerRegistered
	BrokerFenced
	BrokerShown  // its znode was created
	BrokerHidden // its znode was deleted
	BrokerUnregistered
	SessionCreated
	SessionAttached
	SessionEnded
	OffsetCreated
	OffsetChanged
	OffsetDeleted
	ControllerChanged
	GroupChanged       // classic members, generation or assignment; also the group's end
	GenerationShown    // Path changed as Group's members see it
	TransactionChanged // the transactional id Name
	OffsetDecided      // a pending transactional offset was committed or discarded
	MarkerDue          // the transaction of Name has ended: the partition's leader writes its marker
	MirrorChanged      // the mirror Name was created, altered or deleted
	TierChanged        // the partition's Tier was written or dropped
	BrokerDemotionChanged
)

// Settled is the result of one command.
type Settled struct {
	BrokerEpoch, Seq uint64 // 0: not in a sequence
	Result           *statepb.Result
}

// Applied is the outcome of one entry.
type Applied struct {
	View    *View
	Changes []Change
	Settled []Settled // aligned with the entry's commands
}

type sequence struct {
	broker  id.BrokerID
	last    uint64            // highest applied seq
	seen    uint64            // results up to here are dropped
	results []*statepb.Result // of seen+1..last
}

// State is the mutable state machine. It is not safe for concurrent use.
type State struct {
	index     id.Index
	term      id.Term
	meta      meta
	sequences map[uint64]*sequence

	tables
	written []registered // tables.all()
	next    tables       // of the next View
	shown   []registered // next.all()

	total   int      // partitions of all topics
	moving  int      // partitions being reassigned
	acls    id.Index // see View.ACLs; a restored state begins with its own index
	sum     *uint64
	wallMs  int64
	changes []Change
	view    *View

	sharedZXID id.ZXID // shared by all changes of the current multi or import, or 0
}

// New returns the empty state, before the first entry.
func New() *State {
	s := &State{meta: meta{Controller: id.NoBroker}, sequences: map[uint64]*sequence{}}
	s.written, s.shown = s.tables.all(), s.next.all()
	for i, t := range s.written {
		t.open(t.id)
		s.shown[i].open(t.id)
	}
	s.weighTables()
	s.indexTables()
	s.view = s.freeze()
	return s
}

// TrackHash starts the incremental state hash. Call it on a new State only; it costs a hash per
// changed row.
func (s *State) TrackHash() {
	s.sum = new(uint64)
	for _, t := range s.written {
		if t.in != private {
			t.hashInto(s.sum)
		}
	}
}

// Hash is the state hash: equal on every node at an equal index. Needs TrackHash.
func (s *State) Hash() uint64 {
	if s.sum == nil {
		panic("state: Hash without TrackHash")
	}
	h := *s.sum + rowHash(tMeta, "", s.meta.encode)
	for n, l := range s.sequences {
		h += rowHash(tSequences, keyU64(n), l.encode)
	}
	return h
}

// View returns the state after the last entry.
func (s *State) View() *View { return s.view }

// SequenceResult returns a command's retained result, for a proposer that skipped its entry by
// restoring a snapshot. settled means that it was applied, and r is then nil if the proposer has
// already acknowledged it. ended means that the sequence no longer exists.
func (s *State) SequenceResult(sequenceID, seq uint64) (r *statepb.Result, settled, ended bool) {
	l, ok := s.sequences[sequenceID]
	switch {
	case !ok:
		return nil, false, true
	case seq > l.last:
		return nil, false, false
	case seq <= l.seen:
		return nil, true, false
	}
	return l.results[seq-l.seen-1], true, false
}

// SequenceLast returns the last applied number of a sequence, and whether the sequence exists.
func (s *State) SequenceLast(sequenceID uint64) (last uint64, ok bool) {
	l, ok := s.sequences[sequenceID]
	if !ok {
		return 0, false
	}
	return l.last, true
}

// Apply applies one Raft entry. data is a statepb.Entry, and index must exceed all earlier ones. It
// panics on an entry that it cannot decode or does not understand.
func (s *State) Apply(index id.Index, term id.Term, data []byte) Applied {
	if index <= s.index {
		panic(fmt.Sprintf("state: entry %d after %d", index, s.index))
	}
	var entry statepb.Entry
	if err := unmarshalEntry(data, &entry); err != nil {
		panic(fmt.Sprintf("state: entry %d (term %d) is not an Entry: %v", index, term, err))
	}
	s.index, s.term, s.changes = index, term, make([]Change, 0, len(entry.Commands)) // usually one change per command
	s.meta.ClockMs += int64(min(entry.ClockStepMs, maxClockStepMs))
	s.wallMs, s.meta.WallMs = entry.WallMs, entry.WallMs
	s.expireDeletedTopics()
	settled := make([]Settled, len(entry.Commands))
	for i, c := range entry.Commands {
		settled[i] = Settled{BrokerEpoch: c.BrokerEpoch, Seq: c.Seq, Result: s.command(c)}
	}
	s.view = s.freeze()
	return Applied{View: s.view, Changes: s.changes, Settled: settled}
}

func (s *State) freeze() *View {
	for i, t := range s.written {
		t.show(s.shown[i].anyTable)
	}
	return &View{index: s.index, term: s.term, meta: s.meta, acls: s.acls, total: s.total, moving: s.moving, tables: s.next}
}

// command checks the envelope (version, sequence, term, level, origin, in that order) and applies
// c.
func (s *State) command(c *statepb.Command) *statepb.Result {
	if c.Version != CommandVersion {
		panic(newer("entry %d has a command of version %d, this build knows %d", s.index, c.Version, CommandVersion))
	}
	if c.BrokerEpoch == 0 {
		return s.settle(c)
	}
	l, ok := s.sequences[c.BrokerEpoch]
	if !ok {
		return s.refuse(statepb.Code_STALE_BROKER_EPOCH, "the incarnation with epoch %d was fenced", c.BrokerEpoch)
	}
	l.forget(c.Seen)
	switch {
	case c.Seq <= l.seen:
		return s.refuse(statepb.Code_OUT_OF_ORDER_SEQUENCE, "the result of number %d was already seen", c.Seq)
	case c.Seq <= l.last:
		return l.results[c.Seq-l.seen-1]
	case c.Seq > l.last+1:
		return s.refuse(statepb.Code_OUT_OF_ORDER_SEQUENCE, "number %d after %d", c.Seq, l.last)
	case len(l.results) >= MaxUnseenResults:
		return s.refuse(statepb.Code_OUT_OF_ORDER_SEQUENCE, "%d results unseen", len(l.results))
	}
	r := s.settle(c)
	l.last++
	if s.meta.Level >= KeptStatLevel {
		l.results = append(l.results, r)
	} else {
		l.results = append(l.results, withoutRowStats(c, r))
	}
	return r
}

// withoutRowStats returns r as builds below KeptStatLevel produce it, without modifying r. Retained
// results are replicated state, so they must match.
func withoutRowStats(c *statepb.Command, r *statepb.Result) *statepb.Result {
	parts := c.GetMulti().GetParts()
	if r.Code != statepb.Code_OK || !returnsRowStat(c) && !slices.ContainsFunc(parts, returnsRowStat) {
		return r
	}
	r = proto.Clone(r).(*statepb.Result)
	r.Stat = nil
	for i, part := range parts {
		if returnsRowStat(part) {
			r.Parts[i].Stat = nil
		}
	}
	return r
}

func returnsRowStat(c *statepb.Command) bool {
	return c.GetCreateTopic() != nil || c.GetCreatePartitions() != nil || c.GetSetConfig() != nil
}

func (s *State) settle(c *statepb.Command) *statepb.Result {
	if c.Term != 0 && id.Term(c.Term) != s.term {
		return s.refuse(statepb.Code_STALE_TERM, "decided in term %d, the entry is of term %d", c.Term, s.term)
	}
	if c.Level > s.meta.Level && s.meta.ClusterID != "" {
		return s.refuse(statepb.Code_LEVEL, "needs feature level %d, the cluster is at %d", c.Level, s.meta.Level)
	}
	if o := c.Origin; o != nil && o.Session != 0 {
		ses, ok := s.sessions.get(keyU64(uint64(o.Session)))
		if !ok {
			return s.refuse(statepb.Code_SESSION_EXPIRED, "session %#x does not exist", o.Session)
		}
		if ses.AttachEpoch != o.AttachEpoch {
			return s.refuse(statepb.Code_SESSION_MOVED, "session %#x was attached again", o.Session)
		}
	}
	if r := s.checkACLVersion(c.Judged); r != nil {
		return r
	}
	r := s.applyBody(c, c.GetOrigin().GetSession())
	r.Index = uint64(s.index)
	return r
}

// checkACLVersion rejects a command if the znode ACL that authorized it has changed.
func (s *State) checkACLVersion(j *statepb.Judged) *statepb.Result {
	if j == nil {
		return nil
	}
	z, _ := s.znodes.get(znodeKey(j.Path))
	if czxid, aversion := z.aclVersion(); j.Czxid != czxid || j.Aversion != aversion {
		return s.refuse(statepb.Code_STALE, "%s has another access list than the one that the command was judged by", j.Path)
	}
	return nil
}

// applyBody dispatches a command on behalf of a session, or 0 for none. An unknown type comes from
// a newer build, and panics.
func (s *State) applyBody(c *statepb.Command, session int64) *statepb.Result {
	if b, ok := c.Body.(*statepb.Command_Bootstrap); ok {
		return s.bootstrap(b.Bootstrap)
	}
	if s.meta.ClusterID == "" {
		return s.refuse(statepb.Code_NOT_BOOTSTRAPPED, "the cluster has no id yet: run `barnabas cluster init` on its first node")
	}
	switch b := c.Body.(type) {
	case *statepb.Command_Tick:
		return &statepb.Result{Zxid: int64(s.meta.ZXID)}
	case *statepb.Command_RaiseLevel:
		return s.raiseLevel(b.RaiseLevel)
	case *statepb.Command_RaiseZxid:
		s.meta.ZXID = max(s.meta.ZXID, id.ZXID(b.RaiseZxid.Zxid))
		return &statepb.Result{Zxid: int64(s.meta.ZXID)}
	case *statepb.Command_TermStarted:
		return s.termStarted(b.TermStarted)
	case *statepb.Command_RegisterBroker:
		return s.registerBroker(b.RegisterBroker)
	case *statepb.Command_FenceBroker:
		return s.fenceBroker(b.FenceBroker)
	case *statepb.Command_UnregisterBroker:
		return s.unregisterBroker(b.UnregisterBroker)
	case *statepb.Command_SetBrokerDemoted:
		return s.setBrokerDemoted(b.SetBrokerDemoted)
	case *statepb.Command_SetBrokerVisible:
		return s.setBrokerVisible(b.SetBrokerVisible)
	case *statepb.Command_CreateTopic:
		return s.createTopic(b.CreateTopic)
	case *statepb.Command_DeleteTopic:
		return s.deleteTopic(b.DeleteTopic)
	case *statepb.Command_UndeleteTopic:
		return s.undeleteTopic(b.UndeleteTopic)
	case *statepb.Command_ReleaseDeletedReplicas:
		return s.releaseDeletedReplicas(b.ReleaseDeletedReplicas)
	case *statepb.Command_LowerOffsets:
		return s.lowerOffsets(b.LowerOffsets)
	case *statepb.Command_RecordLoss:
		return s.recordLoss(b.RecordLoss)
	case *statepb.Command_AcceptLoss:
		return s.acceptLoss(b.AcceptLoss)
	case *statepb.Command_CreatePartitions:
		return s.createPartitions(b.CreatePartitions)
	case *statepb.Command_AlterPartition:
		return s.alterPartition(b.AlterPartition)
	case *statepb.Command_ElectLeaders:
		return s.electLeaders(b.ElectLeaders)
	case *statepb.Command_ReassignPartitions:
		return s.reassignPartitions(b.ReassignPartitions)
	case *statepb.Command_CompleteReassignments:
		return s.completeReassignments(b.CompleteReassignments)
	case *statepb.Command_AssignReplicasToDirs:
		return s.assignReplicasToDirs(b.AssignReplicasToDirs)
	case *statepb.Command_SetConfig:
		return s.setConfig(b.SetConfig)
	case *statepb.Command_AllocateProducerIds:
		return s.allocateProducerIDs(b.AllocateProducerIds)
	case *statepb.Command_CreateSession:
		return s.createSession(b.CreateSession)
	case *statepb.Command_AttachSession:
		return s.attachSession(b.AttachSession)
	case *statepb.Command_CloseSession:
		return s.closeSession(b.CloseSession, false)
	case *statepb.Command_ExpireSessions:
		return s.expireSessions(b.ExpireSessions)
	case *statepb.Command_CreateZnode:
		return s.createZnode(session, b.CreateZnode)
	case *statepb.Command_DeleteZnode:
		return s.deleteZnode(session, b.DeleteZnode)
	case *statepb.Command_SetZnode:
		return s.setZnode(session, b.SetZnode)
	case *statepb.Command_SetAcl:
		return s.setACL(b.SetAcl)
	case *statepb.Command_Multi:
		return s.multi(session, b.Multi)
	case *statepb.Command_CheckZnode:
		return s.checkZnode(b.CheckZnode)
	case *statepb.Command_RaiseCounter:
		return s.raiseCounter(b.RaiseCounter)
	case *statepb.Command_RemoveUnused:
		return s.removeUnused(b.RemoveUnused)
	case *statepb.Command_ClaimOwner:
		return s.claimOwner(session, b.ClaimOwner)
	case *statepb.Command_CommitOffsets:
		return s.commitOffsets(b.CommitOffsets)
	case *statepb.Command_DeleteOffsets:
		return s.deleteOffsets(b.DeleteOffsets)
	case *statepb.Command_ExpireOffsets:
		return s.expireOffsets(b.ExpireOffsets)
	case *statepb.Command_PutGroup:
		return s.putGroup(b.PutGroup)
	case *statepb.Command_DeleteGroup:
		return s.deleteGroup(b.DeleteGroup)
	case *statepb.Command_PublishGeneration:
		return s.publishGeneration(b.PublishGeneration)
	case *statepb.Command_PublishViews:
		return s.publishViews(b.PublishViews)
	case *statepb.Command_PrepareUndelete:
		return s.prepareUndelete(b.PrepareUndelete)
	case *statepb.Command_PurgeOffsets:
		return s.purgeOffsets()
	case *statepb.Command_ExplainSharedView:
		return s.explainSharedView(b.ExplainSharedView)
	case *statepb.Command_CompleteGeneration:
		return s.completeGeneration(b.CompleteGeneration)
	case *statepb.Command_ReleaseOwners:
		return s.releaseOwners(b.ReleaseOwners)
	case *statepb.Command_ExplainRefusal:
		return s.explainRefusal(b.ExplainRefusal)
	case *statepb.Command_FenceFetches:
		return s.fenceFetches(b.FenceFetches)
	case *statepb.Command_InitTransactionalId:
		return s.initTransactionalID(b.InitTransactionalId)
	case *statepb.Command_AddToTransaction:
		return s.addToTransaction(b.AddToTransaction)
	case *statepb.Command_StageOffsets:
		return s.stageOffsets(b.StageOffsets)
	case *statepb.Command_EndTransaction:
		return s.endTransaction(b.EndTransaction)
	case *statepb.Command_MarkersWritten:
		return s.markersWritten(b.MarkersWritten)
	case *statepb.Command_ForgetTransactionalIds:
		return s.forgetTransactionalIDs(b.ForgetTransactionalIds)
	case *statepb.Command_WriteSharePartition:
		return s.writeSharePartition(b.WriteSharePartition)
	case *statepb.Command_SetShareOffsets:
		return s.setShareOffsets(b.SetShareOffsets)
	case *statepb.Command_PutMirror:
		return s.putMirror(b.PutMirror)
	case *statepb.Command_DeleteMirror:
		return s.deleteMirror(b.DeleteMirror)
	case *statepb.Command_MirrorTopic:
		return s.mirrorTopic(b.MirrorTopic)
	case *statepb.Command_PromoteTopics:
		return s.promoteTopics(b.PromoteTopics)
	case *statepb.Command_RaiseMirrorEpochs:
		return s.raiseMirrorEpochs(b.RaiseMirrorEpochs)
	case *statepb.Command_RequestRewind:
		return s.requestRewind(b.RequestRewind)
	case *statepb.Command_CompleteRewind:
		return s.completeRewind(b.CompleteRewind)
	case *statepb.Command_MirrorOffsets:
		return s.mirrorOffsets(b.MirrorOffsets)
	case *statepb.Command_SetMirrorCheckpoint:
		return s.setMirrorCheckpoint(b.SetMirrorCheckpoint)
	case *statepb.Command_TrackMirrorAcls:
		return s.trackMirrorACLs(b.TrackMirrorAcls)
	case *statepb.Command_BackupBarrier:
		return &statepb.Result{}
	case *statepb.Command_SetBackupState:
		return s.setBackupState(b.SetBackupState)
	case *statepb.Command_CommitTiers:
		return s.commitTiers(b.CommitTiers)
	case *statepb.Command_AdvanceTierStarts:
		return s.advanceTierStarts(b.AdvanceTierStarts)
	case *statepb.Command_RestoreBackup:
		return s.restoreBackup(b.RestoreBackup)
	case *statepb.Command_AllowRestoreGaps:
		return s.allowRestoreGaps(b.AllowRestoreGaps)
	case *statepb.Command_RecordRestoreGap:
		return s.recordRestoreGap(b.RecordRestoreGap)
	case *statepb.Command_ReplicasRestored:
		return s.replicasRestored(b.ReplicasRestored)
	case *statepb.Command_Part:
		return s.applyPart(b.Part)
	case *statepb.Command_AwaitOffsets:
		return s.refuse(statepb.Code_INVALID, "a question to the coordinator is no command")
	}
	if r := s.nextLevel(c); r != nil {
		return r
	}
	panic(newer("entry %d (term %d) has a command that this build does not know (it serves feature levels %d to %d)", s.index, s.term, MinLevel, MaxLevel))
}

// zxid allocates the zxid of a change that ZooKeeper clients can see.
func (s *State) zxid() id.ZXID {
	if s.sharedZXID != 0 {
		return s.sharedZXID
	}
	s.meta.ZXID = max(s.meta.ZXID+1, id.ZXID(s.term)<<32)
	return s.meta.ZXID
}

func (s *State) changed(c Change) { s.changes = append(s.changes, c) }

func (s *State) refuse(code statepb.Code, format string, args ...any) *statepb.Result {
	return &statepb.Result{Code: code, Index: uint64(s.index), Text: clip(fmt.Sprintf(format, args...), maxRefusal)}
}

// forget drops the results that the proposer has acknowledged.
func (l *sequence) forget(seen uint64) {
	if seen > l.last {
		seen = l.last
	}
	if seen <= l.seen {
		return
	}
	n := seen - l.seen
	clear(l.results[:n]) // the backing array must not pin them
	l.results = l.results[n:]
	l.seen = seen
}

func (l *sequence) encode(e *enc) {
	e.i64(1, int64(l.broker))
	e.u64(2, l.last)
	e.u64(3, l.seen)
	for _, r := range l.results {
		b, err := proto.MarshalOptions{Deterministic: true}.Marshal(r)
		if err != nil {
			panic(fmt.Sprintf("state: a result does not encode: %v", err))
		}
		e.put(4, b)
	}
}

func (l *sequence) decode(d *dec) {
	for d.next() {
		switch d.num {
		case 1:
			l.broker = id.BrokerID(d.i32())
		case 2:
			l.last = d.u64()
		case 3:
			l.seen = d.u64()
		case 4:
			r := new(statepb.Result)
			if err := proto.Unmarshal(d.raw(), r); err != nil {
				d.err = err
			}
			l.results = append(l.results, r)
		default:
			d.unknown()
		}
	}
	if d.err == nil && uint64(len(l.results)) != l.last-l.seen {
		d.err = errRow
	}
}
