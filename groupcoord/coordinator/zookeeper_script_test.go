package coordinator

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// zkScript runs scripts for ZooKeeper-based groups. "start" adds a simulated consumer, and
// "session" a raw session that only executes commands.
type zkScript struct {
	*zkGroup
	raw map[string]int64 // sessions by name
}

var dialects = map[string]state.Dialect{"jvm": state.DialectJVM, "kafka-node": state.DialectKafkaNode, "pykafka": state.DialectPykafka}

func partitionOf(s string) (topic string, n int32) {
	topic, number, _ := strings.Cut(s, "/")
	i, _ := strconv.Atoi(number)
	return topic, int32(i)
}

func (p *zkScript) session(name string) int64 {
	if m := p.member(name); m != nil {
		return m.session
	}
	return p.raw[name]
}

func (p *zkScript) origin(name string) *pb.Origin {
	return &pb.Origin{Session: p.session(name), AttachEpoch: 1}
}

func (p *zkScript) printf(format string, args ...any) { fmt.Fprintf(&p.out, "> "+format+"\n", args...) }

// exec runs one line of the form "command name key=value...". Among the arguments, "of" names a
// topic/partition, "is" a client library, "reads" a subscription, and "as" the registration data.
func (p *zkScript) exec(l line) {
	m := p.member(l.name)
	tp := l.kv["of"]
	topic, n := partitionOf(tp)
	switch l.command {
	case "topic":
		p.topic(l.name, l.num("partitions", 1))
	case "start":
		if m == nil {
			m = p.add(l.name, dialects[l.str("is", "jvm")], l.str("reads", "t:1"))
		}
		m.start()
	case "pass":
		d, err := time.ParseDuration(l.name)
		if err != nil {
			p.t.Fatal(err)
		}
		p.pass(d)
	case "stop":
		m.quit(false)
	case "expire":
		if m == nil {
			p.apply(&pb.Command{Body: &pb.Command_ExpireSessions{ExpireSessions: &pb.ExpireSessions{Sessions: []*pb.CloseSession{{Session: p.raw[l.name], AttachEpoch: 1}}}}})
			return
		}
		m.quit(true)
		m.paused = l.kv["and"] == "dead"
	case "pause":
		m.paused = true
	case "resume":
		m.paused = false
	case "failover":
		p.failover()
	case "gates":
		p.must(&pb.Command{Body: &pb.Command_SetConfig{SetConfig: &pb.SetConfig{Type: state.GroupConfigs, Name: "g", ZnodeVersion: -1,
			Entries: []*pb.ConfigEntry{{Name: state.GatesOff, Value: l.kv["off"]}}}}})
	default:
		p.execRaw(l, topic, n)
	}
}

// execRaw runs the commands that send a single request or print state.
func (p *zkScript) execRaw(l line, topic string, n int32) {
	switch l.command {
	case "session":
		p.raw[l.name] = p.newSession(l.str("host", "10.0.0.1")).Session
	case "register":
		data := l.str("as", `{"version":1,"subscription":{"t":1},"pattern":"static","timestamp":"1"}`)
		path := "/consumers/g/ids/" + l.name
		for _, dir := range []string{"/consumers/g", "/consumers/g/ids", "/consumers/g/owners", "/consumers/g/owners/t", "/consumers/g/offsets", "/consumers/g/offsets/t"} {
			p.apply(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: dir, Null: true}}})
		}
		p.ask(l.name, core.Request{Command: &pb.Command{Origin: p.origin(l.name), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Data: []byte(data), Ephemeral: true}}}})
	case "reregister": // the setData of kafka-node
		p.ask(l.name, core.Request{Command: &pb.Command{Origin: p.origin(l.name), Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: "/consumers/g/ids/" + l.name,
			Data: []byte(l.kv["as"]), Version: -1}}}})
	case "claim":
		p.ask(l.name, core.Request{Command: &pb.Command{Origin: p.origin(l.name), Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{Group: "g", Topic: topic,
			Name: strconv.Itoa(int(n)), Partition: n, Data: []byte(l.name + "-0"), Ephemeral: true}}}})
	case "delete":
		r := p.apply(&pb.Command{Origin: p.origin(l.name), Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: fmt.Sprintf("/consumers/g/owners/%s/%d", topic, n), Version: -1}}})
		p.printf("%s", r.Code)
	case "unregister": // by a tool
		r := p.apply(&pb.Command{Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: "/consumers/g/ids/" + l.name, Version: -1}}})
		p.printf("%s", r.Code)
	case "read": // an offset
		if !p.s.View().OffsetAwaited(id.SessionID(p.session(l.name)), "g", topic, n) {
			p.printf("%s: not held", l.name)
			return
		}
		p.ask(l.name, core.Request{Command: &pb.Command{Origin: p.origin(l.name), Body: &pb.Command_AwaitOffsets{AwaitOffsets: &pb.AwaitOffsets{Group: "g",
			Partitions: []*pb.OwnedPartition{{Topic: topic, Partition: n}}}}}})
	case "fetch-offset": // OffsetFetch
		p.ask(l.name, core.Request{Command: &pb.Command{Body: &pb.Command_AwaitOffsets{AwaitOffsets: &pb.AwaitOffsets{Group: "g", By: l.name,
			Partitions: []*pb.OwnedPartition{{Topic: topic, Partition: n}}}}}})
	case "write": // an offset's znode
		path, data := fmt.Sprintf("/consumers/g/offsets/%s/%d", topic, n), []byte(l.kv["offset"])
		r := p.apply(&pb.Command{Origin: p.origin(l.name), Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: path, Data: data, Version: -1}}})
		if r.Code == pb.Code_NO_NODE {
			p.apply(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: "/consumers/g/offsets/" + topic, Null: true}}})
			r = p.apply(&pb.Command{Origin: p.origin(l.name), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Data: data}}})
		}
		p.printf("%s %s", r.Code, r.Text)
	case "commit": // OffsetCommit without a member ID
		n64, _ := strconv.ParseInt(l.kv["offset"], 10, 64)
		p.commitAs(l.name, &pb.CommitOffsets{Group: "g", Generation: -1, By: l.kv["by"],
			From: pb.OffsetOrigin_ORIGIN_KAFKA, Items: []*pb.OffsetItem{{Topic: topic, Partition: n, Offset: n64}}})
	case "offset":
		if o, ok := p.s.View().Offset("g", topic, n); ok {
			p.printf("%d", o.Offset)
		}
	case "owners":
		p.printf("%s", p.owners())
	case "sees":
		o := ztree.Observer{Session: id.SessionID(p.session(l.name))}
		ids, _, _ := ztree.New(p.s.View()).Children("/consumers/g/ids", o, nil)
		slices.Sort(ids)
		p.printf("%v", ids)
	case "members":
		for _, m := range p.members {
			p.printf("%s %s tries %d", m.name, [...]string{"idle", "joining", "steady", "to rebalance", "reading", "claiming", "backing off", "given up", "gone"}[m.act], m.tries)
		}
	case "state":
		g, ok := p.s.View().ZooKeeperGroup("g")
		if !ok {
			p.printf("nothing")
			return
		}
		var reserved []string
		for _, r := range g.Reserved {
			reserved = append(reserved, fmt.Sprintf("%s-%d for %s", r.Topic, r.Partition, r.Member))
		}
		p.printf("generation %d complete %v withdrawn %v, %d members, reserved %v; %d events, %d failed attempts", g.Number, g.Complete, g.Withdrawn, len(g.Members),
			reserved, p.events, p.failures)
	case "explain":
		for _, r := range p.row().Rebalances {
			p.printf("%s %d %s: %s; %d -> %d, +%v -%v, waited %d ms for %s, holds %v", r.Kind, r.Generation, r.Cause, r.Text, r.Before, r.After, r.Joined, r.Left,
				r.WaitedMs, r.WaitedFor, r.Holds)
		}
	default:
		p.t.Fatalf("unknown command %q", l.command)
	}
}

// See runScripts for the file format. The output omits simulated consumers' successful responses.
func TestZooKeeperScripts(t *testing.T) {
	runScripts(t, "testdata/zookeeper/*.txt", func(t *testing.T, text string) func(line) string {
		p := &zkScript{zkGroup: newZKGroupAt(t, state.MinServedLevel), raw: map[string]int64{}}
		p.onReply = func(name string, r core.Request, _ kmsg.Response, res *pb.Result) { p.replied(name, r, res) }
		return func(l line) string {
			p.out.Reset()
			p.exec(l)
			var output strings.Builder
			for out := range strings.Lines(p.out.String()) {
				name, code, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(out), "> "), ": ")
				if code != "OK" || p.member(name) == nil {
					output.WriteString(out)
				}
			}
			return output.String()
		}
	})
}
