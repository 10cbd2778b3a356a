package coordinator

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
)

var update = flag.Bool("update", false, "rewrite the expected output of the scripts in testdata")

// harness drives a Coordinator on the real metadata state machine with a manual clock. Proposals
// are applied immediately, or queued until release if hold is set.
type harness struct {
	t           testing.TB
	cfg         core.Config
	s           *state.State
	index       id.Index
	term        id.Term
	coordinator *Coordinator
	start       time.Duration // of the term
	now         time.Duration

	next    core.RequestID
	nonces  int
	open    map[core.RequestID]core.Request
	names   map[core.RequestID]string
	asked   map[core.RequestID]time.Duration
	hold    bool
	lose    string // "applied" or "dropped": the next proposal's fate, reported as unknown
	held    []core.Action
	entry   int // the largest command that fits into an entry of the log
	inParts int // commands that were larger
	out     bytes.Buffer
	members map[string]string // id by name
	gens    map[string]int32  // latest generation received, by client name
	onReply func(name string, r core.Request, resp kmsg.Response, res *pb.Result)
	onApply func(*state.View, []state.Change)
	counted map[string]int // rebalances by kind and reason
	gates   map[state.Gate]gateUse
}

// gateUse is how often a gate was used, and for how long it held requests in all.
type gateUse struct {
	n     int
	total time.Duration
}

func newHarness(t testing.TB, cfg core.Config) *harness {
	return newHarnessAt(t, cfg, state.MinServedLevel)
}

// newHarnessAt takes a level below the served ones only to produce what such a level has left in the metadata.
func newHarnessAt(t testing.TB, cfg core.Config, level uint32) *harness {
	s := &harness{t: t, cfg: cfg, s: state.New(), term: 1, entry: 1 << 20, open: map[core.RequestID]core.Request{}, names: map[core.RequestID]string{}, asked: map[core.RequestID]time.Duration{},
		members: map[string]string{}, gens: map[string]int32{}, counted: map[string]int{}, gates: map[state.Gate]gateUse{}}
	s.apply(&pb.Command{Body: &pb.Command_Bootstrap{Bootstrap: &pb.Bootstrap{ClusterId: "c", Level: level}}})
	s.coordinator = New(cfg)
	s.expire()
	return s
}

func (s *harness) apply(c *pb.Command) *pb.Result {
	c = proto.Clone(c).(*pb.Command)
	c.Version = state.CommandVersion
	b, err := proto.Marshal(&pb.Entry{Commands: []*pb.Command{c}})
	if err != nil {
		s.t.Fatal(err)
	}
	s.index++
	a := s.s.Apply(s.index, s.term, b)
	if s.onApply != nil {
		s.onApply(a.View, a.Changes)
	}
	if s.coordinator != nil {
		s.act(s.coordinator.Changed(a.View, a.Changes, s.now-s.start))
	}
	return a.Settled[0].Result
}

// waits reports whether a client has a pending request.
func (s *harness) waits(name string) bool {
	for r := range s.open {
		if s.names[r] == name {
			return true
		}
	}
	return false
}

func (s *harness) row() *state.Group {
	g, _ := s.s.View().Group("g")
	return g
}

func (s *harness) act(acts []core.Action) {
	for _, a := range acts {
		if a.Count != nil && a.Count.Gate == "" {
			s.counted[a.Count.Kind+" "+a.Count.Reason]++
		} else if a.Count != nil {
			u := s.gates[state.Gate(a.Count.Gate)]
			s.gates[state.Gate(a.Count.Gate)] = gateUse{u.n + 1, u.total + a.Count.Held}
		}
		if a.Warning != nil {
			fmt.Fprintln(&s.out, "> warning:", a.Warning.Message, a.Warning.Args)
		}
		if a.Note != nil {
			fmt.Fprintf(&s.out, "> log: %s", a.Note.Message)
			for i := 0; i+1 < len(a.Note.Args); i += 2 {
				if k := a.Note.Args[i]; k != "group" {
					fmt.Fprintf(&s.out, " %v=%v", k, a.Note.Args[i+1])
				}
			}
			s.out.WriteByte('\n')
		}
		if a.Propose != nil {
			if s.hold {
				s.held = append(s.held, a)
			} else {
				s.settle(a)
			}
		}
		r, ok := s.open[a.Request]
		if !ok || a.Answer == nil && a.Reply == nil {
			continue
		}
		delete(s.open, a.Request)
		s.reply(s.names[a.Request], r, a)
	}
}

func (s *harness) settle(a core.Action) {
	res := &pb.Result{Code: pb.Code_STALE_TERM}
	coordinator := s.coordinator
	switch s.lose {
	case "dropped":
	case "applied":
		s.propose(a.Propose)
	default:
		res = s.propose(a.Propose)
	}
	s.lose = ""
	s.act(coordinator.Settled(s.s.View(), a.Request, res, s.now-s.start))
}

// propose applies a command as raftmeta does: a large one is split.
func (s *harness) propose(c *pb.Command) (res *pb.Result) {
	if proto.Size(c) <= s.entry {
		return s.apply(c)
	}
	c = proto.Clone(c).(*pb.Command)
	c.Version = state.CommandVersion
	b, err := proto.Marshal(c)
	if err != nil {
		s.t.Fatal(err)
	}
	s.inParts++
	for _, part := range state.Cut(uint64(s.inParts), b) {
		res = s.apply(part)
	}
	return res
}

func (s *harness) release() {
	held := s.held
	s.hold, s.held = false, nil
	for _, a := range held {
		s.settle(a)
	}
}

func (s *harness) expire() {
	for range 100 {
		at, ok := s.coordinator.Deadline()
		if !ok || at > s.now-s.start {
			return
		}
		s.act(s.coordinator.Expire(s.s.View(), s.now-s.start))
	}
	panic("Expire does not clear the deadline")
}

// advance moves the clock, with a stop at every deadline.
func (s *harness) advance(d time.Duration) {
	end := s.now + d
	for {
		at, ok := s.coordinator.Deadline()
		if !ok || at+s.start > end {
			s.now = end
			return
		}
		s.now = max(s.now, at+s.start)
		s.expire()
	}
}

// failover starts a new term and retries the pending requests.
func (s *harness) failover() {
	s.hold, s.held = false, nil
	s.term++
	s.start = s.now
	s.coordinator = New(s.cfg)
	s.expire()
	ids := make([]core.RequestID, 0, len(s.open))
	for r := range s.open {
		ids = append(ids, r)
	}
	slices.Sort(ids)
	for _, old := range ids {
		r, name := s.open[old], s.names[old]
		delete(s.open, old)
		r.Repeat = true
		r.Waited += s.now - s.asked[old]
		s.ask(name, r)
	}
}

func (s *harness) ask(name string, r core.Request) core.RequestID {
	s.next++
	r.ID = s.next
	s.open[r.ID], s.names[r.ID], s.asked[r.ID] = r, name, s.now
	s.act(s.coordinator.Request(s.s.View(), r, s.now-s.start))
	return r.ID
}

// commitAs applies a commit and then notifies the coordinator, as a broker does.
func (s *harness) commitAs(name string, c *pb.CommitOffsets) {
	r := core.Request{Command: &pb.Command{Term: uint64(s.term), Body: &pb.Command_CommitOffsets{CommitOffsets: c}}}
	res := s.apply(r.Command)
	s.act(s.coordinator.Committed(s.s.View(), c.Group, c.Member, res, s.now-s.start))
	s.reply(name, r, core.Action{Reply: res})
}

func (s *harness) kafka(name string, body kmsg.Request) core.RequestID {
	s.nonces++
	return s.ask(name, core.Request{Kafka: &core.KafkaRequest{Body: body, ClientID: name, Principal: "User:" + name, Host: "h", Nonce: strconv.Itoa(s.nonces)}})
}

func errName(code int16) string {
	if code == 0 {
		return "ok"
	}
	return kerr.TypedErrorForCode(code).Message
}

func (s *harness) reply(name string, r core.Request, a core.Action) {
	if s.onReply != nil {
		s.onReply(name, r, a.Answer, a.Reply)
	}
	switch resp := a.Answer.(type) {
	case nil:
		fmt.Fprintf(&s.out, "> %s: %s\n", name, a.Reply.Code)
	case *kmsg.JoinGroupResponse:
		if resp.MemberID != "" && (resp.ErrorCode == 0 || resp.ErrorCode == kerr.MemberIDRequired.Code) {
			s.members[name] = resp.MemberID
		}
		if resp.ErrorCode != 0 {
			fmt.Fprintf(&s.out, "> %s join: %s %s\n", name, errName(resp.ErrorCode), resp.MemberID)
			return
		}
		s.gens[name] = resp.Generation
		fmt.Fprintf(&s.out, "> %s join: generation %d %s %s leader %s", resp.MemberID, resp.Generation, *resp.ProtocolType, *resp.Protocol, resp.LeaderID)
		for _, m := range resp.Members {
			fmt.Fprintf(&s.out, " %s=%s", m.MemberID, m.ProtocolMetadata)
		}
		if resp.SkipAssignment {
			s.out.WriteString(" skip")
		}
		s.out.WriteByte('\n')
	case *kmsg.SyncGroupResponse:
		fmt.Fprintf(&s.out, "> %s sync: %s %s\n", name, errName(resp.ErrorCode), resp.MemberAssignment)
	case *kmsg.HeartbeatResponse:
		fmt.Fprintf(&s.out, "> %s heartbeat: %s\n", name, errName(resp.ErrorCode))
	case *kmsg.LeaveGroupResponse:
		fmt.Fprintf(&s.out, "> %s leave: %s", name, errName(resp.ErrorCode))
		for _, m := range resp.Members {
			fmt.Fprintf(&s.out, " %s", errName(m.ErrorCode))
		}
		s.out.WriteByte('\n')
	case *kmsg.DescribeGroupsResponse:
		g := resp.Groups[0]
		fmt.Fprintf(&s.out, "> %s %q %q\n", g.State, g.ProtocolType, g.Protocol)
		for _, m := range g.Members {
			fmt.Fprintf(&s.out, ">   %s %s %s metadata %q assignment %q\n", m.MemberID, m.ClientID, m.ClientHost, m.ProtocolMetadata, m.MemberAssignment)
		}
	case *kmsg.ListGroupsResponse:
		for _, g := range resp.Groups {
			fmt.Fprintf(&s.out, "> %s %q %s\n", g.Group, g.ProtocolType, g.GroupState)
		}
	}
}

// line is one line of a script: a command, a client name and key=value arguments.
type line struct {
	command, name string
	kv            map[string]string
}

func parse(text string) line {
	l := line{kv: map[string]string{}}
	for i, f := range strings.Fields(text) {
		switch k, v, ok := strings.Cut(f, "="); {
		case ok:
			l.kv[k] = v
		case i == 0:
			l.command = f
		default:
			l.name = f
		}
	}
	return l
}

func (l line) num(key string, def int) int {
	if v, ok := l.kv[key]; ok {
		n, _ := strconv.Atoi(v)
		return n
	}
	return def
}

func (l line) str(key, def string) string {
	if v, ok := l.kv[key]; ok {
		return v
	}
	return def
}

func (l line) instance() *string {
	if v, ok := l.kv["as"]; ok {
		return &v
	}
	return nil
}

func (s *harness) member(l line) string {
	if v, ok := l.kv["id"]; ok {
		return strings.TrimPrefix(v, "-")
	}
	return s.members[l.name]
}

func (s *harness) generation(l line) int32 { return int32(l.num("gen", int(s.gens[l.name]))) }

// exec runs one script command against group g. Among the arguments, "v" is the API version, "id"
// the member ID ("-" for none), "as" the instance ID and "gen" the generation.
func (s *harness) exec(l line) {
	switch l.command {
	case "join":
		req := kmsg.NewPtrJoinGroupRequest()
		req.Version = int16(l.num("v", 5))
		req.Group, req.MemberID, req.InstanceID = l.str("group", "g"), s.member(l), l.instance()
		req.ProtocolType = l.str("type", "consumer")
		req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = int32(l.num("session", 10)*1000), int32(l.num("rebalance", 60)*1000)
		if why, ok := l.kv["reason"]; ok {
			req.Reason = &why
		}
		for p := range strings.SplitSeq(l.str("protocols", "range"), ",") {
			if p != "" {
				req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: p, Metadata: []byte(l.str("meta", "t"))})
			}
		}
		s.kafka(l.name, req)
	case "sync":
		req := kmsg.NewPtrSyncGroupRequest()
		req.Version = 5
		req.Group, req.MemberID, req.InstanceID, req.Generation = "g", s.member(l), l.instance(), s.generation(l)
		for a := range strings.SplitSeq(l.kv["assign"], ",") {
			if who, what, ok := strings.Cut(a, ":"); ok {
				req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: s.members[who], MemberAssignment: []byte(what)})
			}
		}
		if v, ok := l.kv["protocol"]; ok {
			req.Protocol = &v
		}
		s.kafka(l.name, req)
	case "heartbeat":
		req := kmsg.NewPtrHeartbeatRequest()
		req.Version = 4
		req.Group, req.MemberID, req.InstanceID, req.Generation = "g", s.member(l), l.instance(), s.generation(l)
		s.kafka(l.name, req)
	case "leave":
		req := kmsg.NewPtrLeaveGroupRequest()
		req.Version = int16(l.num("v", 3))
		req.Group, req.MemberID = "g", s.member(l)
		for n := range strings.SplitSeq(l.name, ",") {
			if req.Version < 3 {
				break
			}
			m := kmsg.NewLeaveGroupRequestMember()
			m.MemberID, m.InstanceID = s.members[n], l.instance()
			if m.InstanceID != nil {
				m.MemberID = s.member(line{kv: l.kv})
			}
			req.Members = append(req.Members, m)
		}
		s.kafka(l.name, req)
	case "commit":
		s.commitAs(l.name, &pb.CommitOffsets{Group: "g", Member: s.member(l),
			Generation: s.generation(l), From: pb.OffsetOrigin_ORIGIN_KAFKA, Items: []*pb.OffsetItem{{Topic: "t", Offset: int64(l.num("offset", 1))}}})
	case "delete":
		s.ask("delete", core.Request{Command: &pb.Command{Body: &pb.Command_DeleteGroup{DeleteGroup: &pb.DeleteGroup{Group: "g"}}}})
	case "znode":
		s.apply(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: l.name, Data: []byte(l.kv["data"])}}})
	case "ephemeral":
		s.createEphemeral(l.name, l.kv["data"])
	case "describe":
		req := kmsg.NewPtrDescribeGroupsRequest()
		req.Groups = []string{l.str("group", "g")}
		s.kafka("", req)
	case "list":
		req := kmsg.NewPtrListGroupsRequest()
		req.Version = 5
		if f := l.kv["states"]; f != "" {
			req.StatesFilter = strings.Split(f, ",")
		}
		s.kafka("", req)
	case "offset":
		o, ok := s.s.View().Offset("g", "t", 0)
		if !ok {
			o = &state.Offset{Offset: -1}
		}
		fmt.Fprintf(&s.out, "> %d\n", o.Offset)
	case "explain":
		row := s.row()
		if row == nil {
			row = &state.Group{}
		}
		for _, r := range row.Rebalances {
			fmt.Fprintf(&s.out, "> %d %s: %s; %d -> %d, +%v -%v, waited %dms for %s\n", r.Generation, r.Cause, r.Text, r.Before, r.After, r.Joined, r.Left, r.WaitedMs, r.WaitedFor)
		}
	case "advance":
		d, err := time.ParseDuration(l.name)
		if err != nil {
			s.t.Fatal(err)
		}
		s.advance(d)
	case "freeze": // time passes without timers firing
		d, _ := time.ParseDuration(l.name)
		s.now += d
	case "wake":
		s.expire()
	case "cancel":
		for r, n := range s.names {
			if _, open := s.open[r]; open && n == l.name {
				delete(s.open, r)
				s.act(s.coordinator.Cancel(s.s.View(), r, s.now-s.start))
			}
		}
	case "failover":
		s.failover()
	case "hold":
		s.hold = true
	case "release":
		s.release()
	case "lose":
		s.lose = l.name
	case "forget":
		delete(s.members, l.name)
	default:
		s.t.Fatalf("unknown command %q", l.command)
	}
}

// runScripts runs golden files of commands, each followed by its expected output on lines that
// start with ">". begin receives the file's text and returns a function that executes one command.
func runScripts(t *testing.T, pattern string, begin func(t *testing.T, text string) func(line) string) {
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			exec := begin(t, string(want))
			var got strings.Builder
			for text := range strings.SplitSeq(strings.TrimSuffix(string(want), "\n"), "\n") {
				if strings.HasPrefix(text, ">") {
					continue
				}
				got.WriteString(text + "\n")
				if text != "" && text[0] != '#' {
					got.WriteString(exec(parse(text)))
				}
			}
			if *update {
				if err := os.WriteFile(file, []byte(got.String()), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			if got.String() != string(want) {
				t.Errorf("%s produced\n%s", file, got.String())
			}
		})
	}
}

// newSession opens a ZooKeeper session from a host.
func (s *harness) newSession(host string) *pb.Origin {
	res := s.apply(&pb.Command{Body: &pb.Command_CreateSession{CreateSession: &pb.CreateSession{TimeoutMs: 6000, Password: make([]byte, 16), Host: host}}})
	return &pb.Origin{Session: res.Value, AttachEpoch: res.Epoch}
}

// createEphemeral creates a znode in a new session, without asking the coordinator.
func (s *harness) createEphemeral(path, data string) {
	s.must(&pb.Command{Origin: s.newSession(""), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Data: []byte(data), Ephemeral: true}}})
}

// takeOutput returns and clears the transcript.
func (s *harness) takeOutput() string {
	defer s.out.Reset()
	return s.out.String()
}

func TestClassicScripts(t *testing.T) {
	runScripts(t, "testdata/classic/*.txt", func(t *testing.T, text string) func(line) string {
		cfg := core.Config{InitialDelay: -1}
		if strings.Contains(text, "# initial delay") {
			cfg.InitialDelay = 3 * time.Second
		}
		if strings.Contains(text, "# at most two members") {
			cfg.MaxSize = 2
		}
		s := newHarness(t, cfg)
		return func(l line) string { s.exec(l); return s.takeOutput() }
	})
}

// A member whose metadata exceeds the group's limit is rejected with a reason. Others are unaffected.
func TestOversizedMemberMetadata(t *testing.T) {
	s := newHarness(t, core.Config{InitialDelay: -1})
	join := func(name string, kib int) {
		req := kmsg.NewPtrJoinGroupRequest()
		req.Version, req.Group, req.MemberID, req.ProtocolType = 2, "g", s.members[name], "consumer"
		req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 10_000, 60_000
		req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: make([]byte, kib<<10)}}
		s.kafka(name, req)
	}
	const limit, part = 32 << 10, 12 << 10 // KiB
	join("huge", limit+1)
	join("a", part)
	s.exec(parse("sync a assign=a:0"))
	join("b", part)
	join("c", part)
	join("a", part)
	join("a", 2*part) // an existing member cannot grow either
	s.exec(parse("sync a assign=a:0,b:1"))
	output := s.takeOutput()
	for _, name := range []string{"huge", "c", "a"} {
		if !strings.Contains(output, "> "+name+" join: GROUP_MAX_SIZE_REACHED") {
			t.Errorf("%s was not refused", name)
		}
	}
	if row := s.row(); len(row.Members) != 2 || row.State != state.GroupStable {
		t.Errorf("%d members, %v", len(row.Members), row.State)
	}
	if all := s.row().Rebalances; !slices.ContainsFunc(all, func(r *state.Rebalance) bool { return strings.Contains(r.Text, "member metadata would take") }) {
		t.Errorf("not explained: %+v", all)
	}
}

// Each rebalance is counted once, by group type and cause.
func TestRebalancesAreCounted(t *testing.T) {
	s := newConsumerScript(t, core.Config{InitialDelay: -1, Settle: -1})
	s.grow("t", 2)
	// d uses the classic protocol ("enter" is JoinGroup), and c the consumer protocol ("beat").
	for _, text := range []string{"enter d", "enter d", "sync d", "beat c reads=t", "enter d", "sync d", "beat c", "beat c epoch=-1", "enter d", "sync d", "leave d"} {
		s.exec(parse(text))
	}
	want := map[string]int{"classic join": 1, "consumer join": 1, "classic leave": 2}
	if !maps.Equal(s.counted, want) {
		t.Errorf("%v, want %v\n%s", s.counted, want, s.takeOutput())
	}
}
