package group

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Others is what consumers by ZooKeeper mean for the members of a group by Kafka's protocols.
type Others interface {
	// Partitions are those of a topic that members may have. When it comes to another answer, the group is assigned anew.
	Partitions(group string, t *state.Topic) []int32
	// Free reports whether a partition that no member has may be given to one now. It is asked again at each heartbeat.
	Free(group string, t id.TopicID, partition int32) bool
	// Refusal tells why nobody may join now; "": one may.
	Refusal(group string) string
	// Assigns reports whether the coordinator assigns a group although nobody in it speaks ConsumerGroupHeartbeat.
	Assigns(group string) bool
}

// NewGroups is for a term that begins. Others is to be set.
func NewGroups(t *core.Turn, cfg *core.Config) *Groups {
	return &Groups{Turn: t, Config: cfg, All: map[string]*Group{}, Puts: map[core.RequestID]*Group{}}
}

// Groups are the groups with members by Kafka's protocols, in this term.
type Groups struct {
	*core.Turn
	Config *core.Config
	Others Others
	All    map[string]*Group         // with members, joining members, or an end to come
	Puts   map[core.RequestID]*Group // proposals of our own

	usageBytes int // at least what sessions keep: those that end are not taken off
	usageOrder int
}

// Get returns the memory of a group, with its newest row.
func (c *Groups) Get(name string) *Group {
	g := c.All[name]
	if g == nil {
		g = &Group{Name: name, Sessions: map[string]*Session{}, Joins: map[string]*Join{}, Syncs: map[string]ParkedSync{},
			SyncBy: core.Never, UnusedAt: core.Never, RetryAt: core.Never, GatherUntil: core.Never}
		c.All[name] = g
	}
	g.Row, _ = c.View.Group(name)
	if g.Row != nil {
		g.Highest = max(g.Highest, g.Row.Generation)
	}
	return g
}

// unusedFor is how long a group without members, offsets and znodes is kept.
const unusedFor = 10 * time.Minute

// WatchUnused sets when a group without members may be forgotten.
func (c *Groups) WatchUnused(g *Group) {
	g.UnusedAt = core.Never
	if cur := g.Current(); cur != nil && len(cur.Members) == 0 && !g.Joining() {
		g.UnusedAt = c.At(c.Now + unusedFor)
	}
}

// Names are the groups in a fixed order: equal inputs give equal actions.
func (c *Groups) Names() []string {
	return slices.Sorted(maps.Keys(c.All))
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

// Busy reports whether the group's row may move under us: a put is in flight, or one with an unknown outcome was.
func (c *Groups) Busy(g *Group) bool { return g.Put != nil || g.RetryAt != core.Never }

// knowsRebalance is the version of JoinGroup from which on all clients join again after error 27. Java's consumers before 2.7 end with it, and librdkafka
// hands it to the application. All of them look for their coordinator again after error 16, and join there.
const knowsRebalance = 8

// Failure is an answer with an error. member is what a JoinGroup's answer names.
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
		resp.ErrorCode = e.Code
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

// What the members of a group may tell of themselves in all: a change of the group is one command, which may have all of it.
const (
	maxMemberMetadata = 32 << 20
	// mostToldBefore is for clusters that cannot cut a command into parts yet (state.PartsLevel).
	maxMemberMetadataUnsplit = 768 << 10
)

// NoRoom tells why a member cannot be what it wants to be, "" if it can: one that tells no more than before always can.
func (c *Groups) NoRoom(g *Group, m *state.Member) string {
	all, grows := 0, m.Told()
	for _, o := range g.Everyone() {
		all += o.Told()
		if m.ID != "" && o.ID == m.ID || m.Instance != "" && o.Instance == m.Instance {
			grows -= o.Told()
		}
	}
	told, whose, most, hint := all+grows, "the group's member metadata", maxMemberMetadata, ""
	if c.View.Level() < state.PartsLevel {
		most, hint = maxMemberMetadataUnsplit, "; feature level 2 raises the limit: run `barnabas cluster level` after upgrading all brokers"
		if all > most && g.IsConsumer() && (g.Draft == nil || !g.Draft.KindChanged) { // an earlier build let it grow, and its members must be able to restart
			told, whose = m.Told(), "the member's metadata"
		}
	}
	switch {
	case grows <= 0:
		return ""
	case told > most:
		return fmt.Sprintf("%s would take %d bytes, over the limit of %d%s", whose, told, most, hint)
	}
	return c.View.FullForMembers(c.Config.MaxMetadata)
}

// Crowded refuses a member that NoRoom is against.
func (c *Groups) Crowded(g *Group, r core.Request, m *state.Member) bool {
	why := c.NoRoom(g, m)
	if why != "" {
		c.ExplainRefusal(g.Name, ClientText(m.Client, m.Host), why)
		c.Refuse(r, kerr.GroupMaxSizeReached, "The member exceeds a size limit: "+why+".")
	}
	return why != ""
}

// Setting is a number that a group has of its own, or the broker's.
func (c *Groups) Setting(group, name string, broker int64) int64 {
	if row, ok := c.View.Config(state.GroupConfigs, group); ok {
		v, _ := row.Get(name)
		if n, err := strconv.ParseInt(v, 10, 32); err == nil && n >= 0 {
			return n
		}
	}
	return broker
}

// Gather parks a request that asks for a new plan for a moment: members that start together are assigned together.
func (c *Groups) Gather(g *Group, r core.Request) bool {
	if c.Config.Settle <= 0 || g.Admitting {
		return false
	}
	if len(g.Gathered) == 0 {
		g.GatheredFrom = c.Now
	}
	g.Gathered = append(g.Gathered, r)
	g.GatherUntil = c.At(min(c.Now+c.Config.Settle, g.GatheredFrom+maxSettle))
	return true
}

// maxSettle bounds how long members that keep coming put off a plan.
const maxSettle = time.Second
