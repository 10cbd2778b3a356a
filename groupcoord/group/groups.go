package group

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/internal/subscription"
	"github.com/barnabas-mq/barnabas/internal/base/deadline"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Others describes how a mixed group's ZooKeeper-based consumers constrain its Kafka-protocol
// members.
type Others interface {
	// Partitions returns a topic's assignable partitions. A change causes a new assignment.
	Partitions(group string, t *state.Topic) []int32
	// Free reports whether a partition that no member has may be given to one now. It is asked again at each heartbeat.
	Free(group string, t id.TopicID, partition int32) bool
	// Refusal returns why the group accepts no members now, or "".
	Refusal(group string) string
	// Assigns reports whether the coordinator assigns a group although nobody in it speaks ConsumerGroupHeartbeat.
	Assigns(group string) bool
}

// NewGroups returns empty Groups for a new term. The caller must set Others.
func NewGroups(t *core.Call, cfg *core.Config) *Groups {
	return &Groups{Call: t, Config: cfg, All: map[string]*Group{}, Puts: map[core.RequestID]*Group{}}
}

// Groups tracks the groups with Kafka-protocol members for one Raft term.
type Groups struct {
	*core.Call
	Config *core.Config
	Others Others
	All    map[string]*Group         // groups with members, joins or a pending deletion
	Puts   map[core.RequestID]*Group // proposals in flight
	// Timers holds, for each group, a time no later than its earliest deadline. Get makes a group due,
	// because its caller may set a deadline; the next expiry then computes the exact time.
	Timers deadline.Queue[string]

	resolver subscription.Resolver

	// The memory that sessions use; see memory.go.
	usageBytes int // upper bound: ended sessions are not subtracted
	usageOrder int // counts the charges, to rank them by age
}

// Get returns a group, creating it if necessary, with Row refreshed from the view. It also makes the group's
// timer due. To look at a group without these effects, use All.
func (c *Groups) Get(name string) *Group {
	g := c.All[name]
	if g == nil {
		g = &Group{Name: name, Sessions: map[string]*Session{}, Joins: map[string]*Join{}, Syncs: map[string]ParkedSync{},
			SyncBy: core.Never, UnusedAt: core.Never, RetryAt: core.Never, GatherUntil: core.Never}
		c.All[name] = g
	}
	c.Timers.Advance(name, c.Now)
	g.Row, _ = c.View.Group(name)
	if g.Row != nil {
		g.Highest = max(g.Highest, g.Row.Generation)
	} else if g.Rebalance == nil && g.Draft == nil && g.Put == nil { // deleted and idle: a new group starts over, as in Kafka
		g.Highest = 0
	}
	return g
}

// unusedFor is how long a group without members, offsets and znodes is kept. A shorter
// offsets.retention.check.interval.ms replaces it, because Kafka deletes such groups at that check.
const unusedFor = 10 * time.Minute

// WatchUnused sets when a group without members may be forgotten.
func (c *Groups) WatchUnused(g *Group) {
	g.UnusedAt = core.Never
	if cur := g.Current(); cur != nil && len(cur.Members) == 0 && !g.Joining() {
		g.UnusedAt = c.At(c.Now + min(unusedFor, cmp.Or(c.Config.OffsetsCheck, unusedFor)))
	}
}

// Rebalancing returns the names of the groups that are rebalancing, sorted to keep the coordinator deterministic.
func (c *Groups) Rebalancing() (names []string) {
	for name, g := range c.All {
		if g.Rebalance != nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Fail answers a request with an error.
func (c *Groups) Fail(r core.Request, e *kerr.Error) {
	member := ""
	if req, ok := r.Kafka.Body.(*kmsg.JoinGroupRequest); ok {
		member = req.MemberID
	}
	c.Do(core.Action{Request: r.ID, Answer: Failure(r.Kafka.Body, e, member)})
}

// Refuse answers with an error and a text that clients log.
func (c *Groups) Refuse(r core.Request, e *kerr.Error, why string) {
	resp := Failure(r.Kafka.Body, e, "")
	if why != "" {
		switch resp := resp.(type) {
		case *kmsg.ConsumerGroupHeartbeatResponse:
			resp.ErrorMessage = &why
		case *kmsg.StreamsGroupHeartbeatResponse:
			resp.ErrorMessage = &why
		case *kmsg.StreamsGroupTopologyDescriptionUpdateResponse:
			resp.ErrorMessage = &why
		case *kmsg.ShareGroupHeartbeatResponse:
			resp.ErrorMessage = &why
		}
	}
	c.Do(core.Action{Request: r.ID, Answer: resp})
}

// TopicName is "" when the topic is gone.
func (c *Groups) TopicName(t id.TopicID) string {
	if row, ok := c.View.TopicByID(t); ok {
		return row.Name
	}
	return ""
}

// Busy reports whether the group's row may still change, because a put is in flight or has an
// unknown outcome.
func (c *Groups) Busy(g *Group) bool { return g.Put != nil || g.RetryAt != core.Never }

// RespondAfterDraft sends resp once the group's draft is applied, or immediately if it has none.
func (c *Groups) RespondAfterDraft(g *Group, r core.Request, resp kmsg.Response) {
	a := core.Action{Request: r.ID, Answer: resp}
	if g.Draft == nil {
		c.Do(a)
		return
	}
	g.Draft.Answers = append(g.Draft.Answers, a)
	g.Draft.Requests = append(g.Draft.Requests, r)
}

// knowsRebalance is the first JoinGroup version whose clients all rejoin after
// REBALANCE_IN_PROGRESS. It is fatal to Java consumers before 2.7, and librdkafka passes it to the
// application. All clients rediscover the coordinator and rejoin after NOT_COORDINATOR.
const knowsRebalance = 8

// Failure builds an error response. member is the member ID for a JoinGroup response.
func Failure(req kmsg.Request, e *kerr.Error, member string) kmsg.Response {
	resp := req.ResponseKind()
	switch resp := resp.(type) {
	case *kmsg.JoinGroupResponse:
		if e == kerr.RebalanceInProgress && resp.Version < knowsRebalance {
			e = kerr.NotCoordinator
		}
		resp.ErrorCode, resp.Generation, resp.MemberID = e.Code, -1, member
		if resp.Version < 7 {
			resp.Protocol = new(string)
		}
	case *kmsg.SyncGroupResponse:
		resp.ErrorCode = e.Code
	case *kmsg.LeaveGroupResponse:
		resp.ErrorCode = e.Code
	case *kmsg.HeartbeatResponse:
		resp.ErrorCode = e.Code
	case *kmsg.ConsumerGroupHeartbeatResponse:
		resp.ErrorCode = e.Code
		resp.ErrorMessage = &e.Description
	case *kmsg.StreamsGroupHeartbeatResponse:
		resp.ErrorCode, resp.Status = e.Code, []kmsg.StreamsGroupHeartbeatResponseStatus{}
		resp.ErrorMessage = &e.Description
	case *kmsg.StreamsGroupTopologyDescriptionUpdateResponse:
		resp.ErrorCode = e.Code
		resp.ErrorMessage = &e.Description
	case *kmsg.ShareGroupHeartbeatResponse:
		resp.ErrorCode = e.Code
		resp.ErrorMessage = &e.Description
	}
	return resp
}

// maxMemberMetadata limits the bytes of a group's member metadata, all of which may have to fit in one command.
const maxMemberMetadata = 32 << 20

// NoRoom returns why adding or updating m would exceed a size limit, or "". A member whose metadata
// does not grow is always accepted.
func (c *Groups) NoRoom(g *Group, m *state.Member) string {
	total := 0
	// Told is the size of a member's client-supplied fields.
	growth := m.Told()
	for _, other := range g.Everyone() {
		size := g.Draft.sizeOf(other)
		total += size
		sameID := m.ID != "" && other.ID == m.ID
		sameInstance := m.Instance != "" && other.Instance == m.Instance
		if sameID || sameInstance { // m replaces it
			growth -= size
		}
	}
	switch size := total + growth; {
	case growth <= 0:
		return ""
	case size > maxMemberMetadata:
		return fmt.Sprintf("the group's member metadata would take %d bytes, over the limit of %d", size, maxMemberMetadata)
	}
	return c.View.FullForGroup(g.Name, 0, c.Config.MaxMetadata)
}

// RefuseIfTooLarge rejects r and returns true if m would exceed a size limit.
func (c *Groups) RefuseIfTooLarge(g *Group, r core.Request, m *state.Member) bool {
	why := c.NoRoom(g, m)
	if why != "" {
		c.ExplainRefusal(g.Name, ClientText(m.Client, m.Host), why)
		c.Refuse(r, kerr.GroupMaxSizeReached, "The member exceeds a size limit: "+why+".")
	}
	return why != ""
}

// Setting returns a numeric group config, or the broker's value if the group has no override.
func (c *Groups) Setting(group, name string, broker int64) int64 {
	row, configured := c.View.Config(state.GroupConfigs, group)
	if def, known := setting.Groups().Find(name); configured && known {
		text, _ := setting.Sources{Group: row}.Dynamic(def)
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return n
		}
	}
	return broker
}

// Gather briefly parks a request that needs a new assignment, so that members that start together share an
// epoch. It reports whether it parked r. The coordinator dispatches the batch again at g.GatherUntil. It sets
// g.Admitting meanwhile, so that the same call then returns false.
func (c *Groups) Gather(g *Group, r core.Request) bool {
	return !g.Admitting && c.Postpone(g, r)
}

// Postpone is Gather, but also parks a request that has just been admitted. It is dispatched again
// within a second.
func (c *Groups) Postpone(g *Group, r core.Request) bool {
	if c.Config.Settle <= 0 {
		return false
	}
	if len(g.Gathered) == 0 {
		g.GatheredFrom = c.Now
	}
	g.Gathered = append(g.Gathered, r)
	g.GatherUntil = c.At(min(c.Now+c.Config.Settle, g.GatheredFrom+maxSettle))
	return true
}

// maxSettle limits how long successive joins can delay an assignment.
const maxSettle = time.Second
