package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

// A property test of the classic protocol. The harness injects faults into proposals: hold queues
// them until release, and lose gives the next one an unknown outcome.

// phase is where a consumer is in the protocol.
type phase int

const (
	isIdle    phase = iota // must send JoinGroup
	isJoining              // awaits the JoinGroup response
	isJoined               // must send SyncGroup
	isSyncing
	isStable
)

// client simulates a classic consumer.
type client struct {
	name, instance string
	version        int16
	id             string
	generation     int32
	phase          phase
	owns           string // latest assignment
	members        []string
}

// classicGroup simulates a classic group and records the responses that its members receive.
type classicGroup struct {
	*harness
	rt        *rapid.T
	consumers []*client
	lists     map[int32]string            // member list sent to each generation's leader
	owners    map[int32]map[string]string // of a generation: partition to member
	highest   int32
}

func newClassicGroup(t *testing.T, rt *rapid.T) *classicGroup {
	cfg := core.Config{InitialDelay: -1}
	if rapid.Bool().Draw(rt, "initial delay") {
		cfg.InitialDelay = 3 * time.Second
	}
	c := &classicGroup{harness: newHarness(t, cfg), rt: rt, lists: map[int32]string{}, owners: map[int32]map[string]string{}}
	for i := range rapid.IntRange(1, 5).Draw(rt, "consumers") {
		x := &client{name: string(rune('a' + i)), version: rapid.SampledFrom([]int16{0, 2, 4, 5, 9}).Draw(rt, "version")}
		if x.version >= 5 && rapid.Bool().Draw(rt, "static") {
			x.instance = "i" + x.name
		}
		c.consumers = append(c.consumers, x)
	}
	c.onReply = c.receive
	return c
}

func (c *classicGroup) who(name string) *client {
	for _, x := range c.consumers {
		if x.name == name {
			return x
		}
	}
	return nil
}

func (c *classicGroup) receive(name string, r core.Request, resp kmsg.Response, res *pb.Result) {
	c.checkRow()
	x := c.who(name)
	switch resp := resp.(type) {
	case nil:
		b := r.Command.GetCommitOffsets()
		row := c.row()
		if res.Code == pb.Code_OK && (row == nil || row.Generation != b.Generation || row.Member(b.Member) == nil || row.State == state.GroupCompleting) {
			c.rt.Fatalf("a commit of %s in generation %d was accepted by %+v", b.Member, b.Generation, row)
		}
	case *kmsg.JoinGroupResponse:
		if x.phase != isJoining || r.ID != c.asked(x) {
			return // sent before a restart
		}
		if x.handleError(resp.ErrorCode) {
			if resp.ErrorCode == kerr.MemberIDRequired.Code {
				x.id = resp.MemberID
			}
			return
		}
		x.id, x.generation, x.phase, x.members = resp.MemberID, resp.Generation, isJoined, nil
		if resp.LeaderID == x.id && len(resp.Members) > 0 {
			c.checkList(x, resp)
		}
	case *kmsg.SyncGroupResponse:
		if x.phase != isSyncing || r.ID != c.asked(x) || x.handleError(resp.ErrorCode) {
			return
		}
		x.phase, x.owns = isStable, string(resp.MemberAssignment)
		c.checkOwner(x)
	case *kmsg.HeartbeatResponse:
		if x.phase == isStable {
			x.handleError(resp.ErrorCode)
		}
	}
}

// asked is the consumer's newest request.
func (c *classicGroup) asked(x *client) core.RequestID {
	newest := core.RequestID(0)
	for r, n := range c.names {
		if n == x.name && r > newest {
			newest = r
		}
	}
	return newest
}

func (x *client) handleError(code int16) bool {
	switch code {
	case 0:
		return false
	case kerr.UnknownMemberID.Code, kerr.FencedInstanceID.Code:
		x.id = ""
	}
	x.phase, x.owns = isIdle, ""
	return true
}

func (c *classicGroup) checkList(x *client, resp *kmsg.JoinGroupResponse) {
	for _, m := range resp.Members {
		x.members = append(x.members, m.MemberID)
	}
	if resp.SkipAssignment {
		x.members = nil
		return
	}
	list := fmt.Sprint(x.members)
	if old, ok := c.lists[x.generation]; ok && old != list && x.instance == "" && !strings.Contains(old, "i") {
		c.rt.Fatalf("generation %d has members %s and %s", x.generation, old, list)
	}
	c.lists[x.generation] = list
}

// checkOwner verifies one owner per partition and generation. A restarted static member is the same owner.
func (c *classicGroup) checkOwner(x *client) {
	if c.owners[x.generation] == nil {
		c.owners[x.generation] = map[string]string{}
	}
	for p := range strings.FieldsSeq(x.owns) {
		if old, ok := c.owners[x.generation][p]; ok && old != x.name {
			c.rt.Fatalf("partition %s belongs to %s and %s in generation %d", p, old, x.name, x.generation)
		}
		c.owners[x.generation][p] = x.name
	}
}

func (c *classicGroup) checkRow() {
	row := c.row()
	if row == nil {
		return
	}
	if row.Generation < c.highest {
		c.rt.Fatalf("generation %d after %d", row.Generation, c.highest)
	}
	c.highest = row.Generation
	seen := map[string]bool{}
	for _, m := range row.Members {
		if seen[m.ID] || m.Instance != "" && seen["instance "+m.Instance] {
			c.rt.Fatalf("member twice: %+v", m)
		}
		seen[m.ID], seen["instance "+m.Instance] = true, true
	}
	if row.State != state.GroupEmpty && row.Member(row.Leader) == nil {
		c.rt.Fatalf("leader %s is not a member", row.Leader)
	}
	for _, m := range row.Members { // every member has a session timer
		if g := c.coordinator.All["g"]; g == nil || g.Put == nil && g.Draft == nil && g.RetryAt == core.Never && g.Sessions[m.ID] == nil {
			c.rt.Fatalf("member %s has no session", m.ID)
		}
	}
}

// do sends a consumer's next request.
func (c *classicGroup) do(x *client) {
	l := line{name: x.name, kv: map[string]string{"v": fmt.Sprint(x.version), "id": "-" + x.id, "session": "10", "rebalance": "20"}}
	if x.instance != "" {
		l.kv["as"] = x.instance
	}
	switch x.phase {
	case isIdle:
		x.phase = isJoining
		l.command = "join"
	case isJoined:
		x.phase = isSyncing
		l.command = "sync"
		l.kv["gen"] = fmt.Sprint(x.generation)
		if len(x.members) > 0 {
			c.syncAsLeader(x)
			return
		}
	case isStable:
		l.command, l.kv["gen"] = "heartbeat", fmt.Sprint(x.generation)
	default:
		return
	}
	c.exec(l)
}

func (c *classicGroup) syncAsLeader(x *client) {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version, req.Group, req.MemberID, req.Generation = 5, "g", x.id, x.generation
	if x.instance != "" {
		req.InstanceID = &x.instance
	}
	for i, m := range x.members {
		req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: m, MemberAssignment: []byte(fmt.Sprintf("p%d", i))})
	}
	c.kafka(x.name, req)
}

// restart simulates a crash and restart.
func (c *classicGroup) restart(x *client) {
	c.exec(line{command: "cancel", name: x.name})
	x.id, x.phase, x.owns, x.members = "", isIdle, "", nil
}

func (c *classicGroup) randomStep() {
	x := rapid.SampledFrom(c.consumers).Draw(c.rt, "who")
	switch rapid.IntRange(0, 14).Draw(c.rt, "fate") {
	case 0:
		c.restart(x)
	case 1:
		if x.id != "" && x.phase == isStable {
			c.exec(line{command: "commit", name: x.name, kv: map[string]string{"id": x.id, "gen": fmt.Sprint(x.generation - int32(rapid.IntRange(0, 1).Draw(c.rt, "behind")))}})
		}
	case 2:
		if x.id != "" && x.instance == "" {
			c.exec(line{command: "cancel", name: x.name})
			c.members[x.name] = x.id
			c.exec(line{command: "leave", name: x.name, kv: map[string]string{}})
			x.id, x.phase, x.owns, x.members = "", isIdle, "", nil
		}
	case 3:
		c.failover()
	case 4:
		c.hold = true
	case 5:
		c.release()
	case 6:
		c.lose = rapid.SampledFrom([]string{"applied", "dropped"}).Draw(c.rt, "outcome")
	case 7, 8:
		c.advance(time.Duration(rapid.IntRange(1, 12_000).Draw(c.rt, "ms")) * time.Millisecond)
	case 9:
		c.exec(line{command: "describe", kv: map[string]string{}})
	default:
		c.do(x)
	}
	c.out.Reset()
	c.checkRow()
}

// Under random faults, generations never decrease, a partition has one owner per generation, and
// stale commits are rejected. Once the faults stop, the group becomes stable.
func TestClassicGroupUnderFaults(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		c := newClassicGroup(t, rt)
		for range rapid.IntRange(1, 80).Draw(rt, "steps") {
			c.randomStep()
		}
		c.release()
		c.lose = ""
		for range 60 {
			if c.settled() {
				return
			}
			for _, x := range c.consumers {
				c.do(x)
			}
			c.advance(time.Second)
		}
		c.out.Reset()
		c.exec(line{command: "describe", kv: map[string]string{}})
		rt.Fatalf("not stable after a minute:\n%s", c.out.String())
	})
}

func (c *classicGroup) settled() bool {
	row, owned := c.row(), map[string]bool{}
	for _, x := range c.consumers {
		owned[x.owns] = true // its leader gives every member one partition
		if x.phase != isStable || row == nil || x.generation != row.Generation {
			return false
		}
	}
	if row.State != state.GroupStable || len(row.Members) != len(c.consumers) || c.coordinator.All["g"].Rebalance != nil {
		return false
	}
	if len(owned) != len(c.consumers) || owned[""] || owned[fmt.Sprintf("p%d", len(owned))] {
		c.rt.Fatalf("stable in generation %d with %v", row.Generation, owned)
	}
	return true
}
