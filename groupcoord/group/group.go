// Package group holds the in-memory state shared by the classic, consumer, streams and share
// protocols: Groups, each Group's deferred requests, and its members' Sessions. The package is
// deterministic: it does no I/O and reads no clock.
//
// A request edits a Draft of the group's metadata row. The draft is proposed at the end of the
// coordinator call, and responses are sent once it is applied. A group has one proposal (Put) in
// flight at most. Requests that may change the group queue behind it; heartbeats and commits do
// not. Nothing here is safe for concurrent use.
//
// All state here lasts for one Raft term. The row also keeps a history of recent rebalances for operators
// (explain.go). Under server-side assignment (consumer, streams and share groups), Row.Generation is the group epoch.
package group

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/subscription"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// Group holds one group's parked requests and timers for this term. Row is authoritative.
//
// Kafka's ClassicGroupState maps as follows:
//
//	Empty                Row has no members, and Rebalance is nil
//	PreparingRebalance   Rebalance is set: Row's generation remains valid, and members get
//	                     REBALANCE_IN_PROGRESS. If members were removed, Row is GroupPreparing,
//	                     so that the rebalance survives a failover
//	CompletingRebalance  Row is GroupCompleting: members wait in Syncs for the assignment
//	Stable               Row is GroupStable
type Group struct {
	Name     string
	Row      *state.Group        // latest applied row; nil if none
	Draft    *Draft              // the next row, being made by this call
	Put      *Put                // the next row, being proposed
	Queue    []core.Request      // requests waiting for Put
	RetryAt  time.Duration       // end of the back-off after a Put with an unknown outcome
	Retries  int                 // number of such retries
	Sessions map[string]*Session // by member ID, including pending IDs
	UnusedAt time.Duration       // when to consider deleting the empty group
	Highest  int32               // highest generation seen in this term

	// Classic protocol.
	Joins     map[string]*Join      // parked JoinGroups by member id
	Arrivals  int                   // counter for Join.Order
	Syncs     map[string]ParkedSync // parked SyncGroups by member id
	SyncBy    time.Duration         // when members that have not synced in this generation are removed
	Rebalance *Rebalance            // in progress, or nil
	// AssignedUserData means that the latest assignments carried user data. Row has no assignments
	// while a rebalance completes.
	AssignedUserData bool

	// Consumer protocol (KIP-848).
	Gathered        []core.Request     // joins and subscription changes batched into one epoch
	GatheredFrom    time.Duration      // start of the batch
	GatherUntil     time.Duration      // end of the batch
	Admitting       bool               // the batch is being processed
	TopicsMoved     *Reason            // non-nil if subscribed topics must be rechecked
	Converging      *statepb.Rebalance // history entry of the epoch being reconciled
	ConvergingSince time.Duration

	// Streams protocol (KIP-1071).
	AssignAt   time.Duration // end of the initial rebalance delay
	DescribeAt time.Duration // when a member may be asked for the topology's description
	Shutdown   string        // member that requested application shutdown, or ""
	// EndpointsEpoch is the hash of the members' endpoints and tasks in the row with EndpointsVersion.
	EndpointsEpoch   int32
	EndpointsVersion uint64

	subscriptions subscription.Cache
	edits         uint64 // calls of Edit
}

// Join is a parked JoinGroup.
type Join struct {
	Request core.Request
	Version int16
	Member  *state.Member // the member once the join completes
	Order   int           // rank by arrival; see Group.Arrivals
}

// ProtocolType returns the protocol type in the request.
func (j *Join) ProtocolType() string {
	return j.Request.Kafka.Body.(*kmsg.JoinGroupRequest).ProtocolType
}

// ParkedSync is a parked SyncGroup.
type ParkedSync struct {
	ID      core.RequestID
	Version int16
}

// Rebalance is the join phase of a classic rebalance.
type Rebalance struct {
	Cause, Text string
	Before      []string // members when it began
	Began       time.Duration
	Ends        time.Duration // members that have not rejoined by then are removed
	WaitedFor   string        // the member that joined last
	// The initial delay of a previously empty group, extended while members keep joining.
	InInitialDelay    bool          // the delay is running
	DelayEnds         time.Duration // end of its current period
	DelayLeft         time.Duration // how much of the rebalance timeout remains for further periods
	JoinedDuringDelay bool          // a member has joined in the current period, so another one follows
}

// Current returns the draft's row if there is a draft, and otherwise Row.
func (g *Group) Current() *state.Group {
	if g.Draft != nil {
		return &g.Draft.Row
	}
	return g.Row
}

// Members returns the members of Current.
func (g *Group) Members() []*state.Member {
	if cur := g.Current(); cur != nil {
		return cur.Members
	}
	return nil
}

// Member is Current().Member. It takes constant time for a member with a session.
func (g *Group) Member(memberID string) *state.Member {
	members, s := g.Members(), g.Sessions[memberID]
	if s != nil && s.position < len(members) && members[s.position].ID == memberID {
		return members[s.position]
	}
	i := slices.IndexFunc(members, func(m *state.Member) bool { return m.ID == memberID })
	if i < 0 {
		return nil
	}
	if s != nil {
		s.position = i
	}
	return members[i]
}

// Instance is Current().Instance. It takes constant time if the instance ID belongs to memberID.
func (g *Group) Instance(instance, memberID string) *state.Member {
	if m := g.Member(memberID); m != nil && instance != "" && m.Instance == instance {
		return m
	}
	return g.Current().Instance(instance)
}

// DueSessions returns the sorted IDs of the members that have reached a deadline.
func (g *Group) DueSessions(now time.Duration) (ids []string) {
	for id, s := range g.Sessions {
		if now >= min(s.Ends, s.RevokeBy, s.JoinBy, s.SyncBy) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Pending counts the ids that were given out and have not joined.
func (g *Group) Pending() int {
	n := 0
	for _, s := range g.Sessions {
		if s.Pending {
			n++
		}
	}
	return n
}

// Joining reports whether a join may be in progress. It errs toward true: any queued request or put counts.
func (g *Group) Joining() bool {
	return len(g.Joins) > 0 || len(g.Queue) > 0 || len(g.Gathered) > 0 || g.Put != nil || g.Pending() > 0
}

// Everyone returns the members as they would be if all parked joins completed.
func (g *Group) Everyone() []*state.Member {
	var all []*state.Member
	for _, m := range g.Members() {
		if j := g.Joins[m.ID]; j != nil {
			m = j.Member
		}
		all = append(all, m)
	}
	for _, j := range g.Arrived() {
		if g.Member(j.Member.ID) == nil {
			all = append(all, j.Member)
		}
	}
	return all
}

// Arrived returns the parked joins in arrival order.
func (g *Group) Arrived() []*Join {
	return slices.SortedFunc(maps.Values(g.Joins), byArrival)
}

func byArrival(a, b *Join) int { return a.Order - b.Order }

// State returns Kafka's name for the group's state.
func (g *Group) State() string {
	switch {
	case g.Rebalance != nil:
		return "PreparingRebalance"
	case g.Row == nil, g.Row.State == state.GroupEmpty:
		return "Empty"
	case g.Row.Share:
		return "Stable"
	case g.Row.Streams != nil && !g.Row.Streams.Ready:
		return "NotReady"
	case g.Row.Streams != nil && g.Row.Streams.Assigned < g.Row.Generation:
		return "Assigning"
	case g.Row.Consumer || g.Row.Streams != nil:
		if !allReconciled(g.Row) {
			return "Reconciling"
		}
		return "Stable"
	case g.Row.State == state.GroupPreparing:
		return "PreparingRebalance"
	case g.Row.State == state.GroupCompleting:
		return "CompletingRebalance"
	}
	return "Stable"
}

// ProtocolType is that of the members, or of those that join an empty group.
func (g *Group) ProtocolType() string {
	if len(g.Members()) > 0 {
		return g.Current().ProtocolType
	}
	if len(g.Joins) == 0 {
		return ""
	}
	return slices.MinFunc(slices.Collect(maps.Values(g.Joins)), byArrival).ProtocolType()
}

// InstanceJoin is the parked join of a static member, nil if there is none.
func (g *Group) InstanceJoin(instance string) *Join {
	if instance == "" {
		return nil
	}
	for _, j := range g.Joins {
		if j.Member.Instance == instance {
			return j
		}
	}
	return nil
}

// Unsynced returns the members that have not asked for their assignment in this generation. While the group
// is completing, that is every member without a parked SyncGroup. Afterward, Session.SyncDue decides.
func (g *Group) Unsynced() (out []*state.Member) {
	if g.Rebalance != nil {
		return nil
	}
	completing := len(g.Members()) > 0 && g.Current().State == state.GroupCompleting
	for _, m := range g.Members() {
		_, parked := g.Syncs[m.ID]
		s := g.Sessions[m.ID]
		if lacksAssignment := completing || s != nil && s.SyncDue; lacksAssignment && !parked {
			out = append(out, m)
		}
	}
	return out
}

// IsConsumer reports whether it is a consumer group now: the coordinator assigns.
func (g *Group) IsConsumer() bool {
	cur := g.Current()
	return cur != nil && cur.Consumer && len(cur.Members) > 0
}

// IsStreams reports whether it is a streams group now: the coordinator assigns tasks.
func (g *Group) IsStreams() bool {
	cur := g.Current()
	return cur != nil && cur.Streams != nil && len(cur.Members) > 0
}

// IsShare reports whether it is a share group, also without members.
func (g *Group) IsShare() bool {
	cur := g.Current()
	return cur != nil && cur.Share
}

// Milliseconds converts a stored timeout to a Duration.
func Milliseconds(n int32) time.Duration { return time.Duration(n) * time.Millisecond }

// LongestRebalanceTimeout returns the maximum among the members.
func LongestRebalanceTimeout(members []*state.Member) time.Duration {
	t := int32(0)
	for _, m := range members {
		t = max(t, m.RebalanceMs)
	}
	return Milliseconds(t)
}

// Reconciled reports whether a consumer or streams group member is stable at the target epoch.
func Reconciled(row *state.Group, m *state.Member) bool {
	if row.Streams != nil {
		return m.Streams.State == state.MemberStable && m.Streams.Epoch == row.Streams.Assigned
	}
	return m.Consumer.State == state.MemberStable && m.Consumer.Epoch == row.Generation
}

func allReconciled(row *state.Group) bool {
	return !slices.ContainsFunc(row.Members, func(m *state.Member) bool { return !Reconciled(row, m) })
}
