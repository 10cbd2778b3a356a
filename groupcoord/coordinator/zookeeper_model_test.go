package coordinator

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/groupcoord/core"
	"github.com/barnabas-mq/barnabas/groupcoord/predict"
	"github.com/barnabas-mq/barnabas/groupcoord/topicfilter"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	pb "github.com/barnabas-mq/barnabas/raftmeta/state/statepb"
	"github.com/barnabas-mq/barnabas/zkcompat/jvmconsumer"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// zkGroup simulates ZooKeeper-based consumers (docs/dev/design/old-consumers.md). They read through
// ztree, and their watches fire as in zkcompat.
type zkGroup struct {
	*harness
	members   []*zkMember
	events    int // sent to members
	failures  int // attempts that failed
	gaveUp    []string
	check     func()
	gone      []core.RequestID
	hidden    map[string]bool // topics that members may not see
	principal string          // recorded in their registrations
}

// act is the state of a simulated consumer.
type act int

const (
	actIdle    act = iota // not registered
	actJoining            // its registration is pending
	actSteady
	actRebalance // about to start a rebalance attempt
	actReading   // waiting for an offset read
	actClaiming
	actBackoff
	actGivenUp // after four attempts
	actGone
	actInListener // in a slow rebalance listener
	actHeld       // its node holds its read of the view
)

// zkMember simulates one consumer.
type zkMember struct {
	p        *zkGroup
	name     string // consumer id
	dialect  state.Dialect
	topics   string // t:1,u:2; a pattern begins with ~
	session  int64
	expired  bool // the session has expired, unknown to the client
	act      act
	paused   bool
	watch    map[string]bool // armed, by path
	armedAt  id.ZXID         // when the watches were set
	absent   map[string]bool // watched topics that did not exist then, by path
	reads    []string        // subscribed topics, as of its last rebalance
	pending  bool            // an event is on its way
	want     []id.TopicPartition
	owned    []id.TopicPartition // as the client believes
	threads  map[id.TopicPartition]string
	assignor predict.Assignor // JVM: partition.assignment.strategy
	tries    int
	until    time.Duration
	asked    core.RequestID // latest request; a failover renumbers it
	waits    bool
	seenGen  int32
	refused  int
	waited   time.Duration // time that its requests spent at earlier coordinators

	listener
	fetching   bool                // its last attempt succeeded, and no other has begun
	started    bool                // an attempt has succeeded in this session
	rebalances int                 // attempts
	resume     func()              // continues after the listener
	tracker    jvmconsumer.Tracker // of its node
	listSeen   id.ZXID             // the version of the member list that its watch has seen
}

func newZKGroup(t testing.TB) *zkGroup { return newZKGroupAt(t, state.MinServedLevel) }

func newZKGroupAt(t testing.TB, level uint32) *zkGroup {
	p := &zkGroup{}
	p.harness = newHarnessAt(t, core.Config{InitialDelay: -1}, level)
	p.apply(&pb.Command{Body: &pb.Command_RegisterBroker{RegisterBroker: &pb.RegisterBroker{DirectoryId: "d", Nonce: "n", WantedId: 1, MinLevel: 1, MaxLevel: state.MaxLevel}}})
	p.onReply = func(name string, r core.Request, _ kmsg.Response, res *pb.Result) { p.replied(name, r, res) }
	p.onApply = p.applied
	return p
}

// topic creates or grows a topic. Before the group has members, it also commits offsets, as if the group had run before.
func (p *zkGroup) topic(name string, partitions int) {
	p.unreadTopic(name, partitions)
	if g := p.row(); p.s.View().HasConsumers("g") || g != nil && len(g.Members) > 0 {
		return
	}
	commit := &pb.CommitOffsets{Group: "g", Generation: -1, From: pb.OffsetOrigin_ORIGIN_KAFKA}
	for n := range int32(partitions) {
		commit.Items = append(commit.Items, &pb.OffsetItem{Topic: name, Partition: n, RetentionMs: -1})
	}
	p.must(&pb.Command{Body: &pb.Command_CommitOffsets{CommitOffsets: commit}})
}

// unreadTopic creates or grows a topic without committing offsets.
func (p *zkGroup) unreadTopic(name string, partitions int) {
	var as []*pb.Assignment
	for range partitions {
		as = append(as, &pb.Assignment{Replicas: []int32{1}})
	}
	if t, ok := p.s.View().Topic(name); ok {
		p.apply(&pb.Command{Body: &pb.Command_CreatePartitions{CreatePartitions: &pb.CreatePartitions{Name: name, From: t.Partitions, Assignments: as[t.Partitions:]}}})
		return
	}
	h := fnv.New128()
	h.Write([]byte(name + strconv.Itoa(int(p.index))))
	p.apply(&pb.Command{Body: &pb.Command_CreateTopic{CreateTopic: &pb.CreateTopic{Name: name, TopicId: h.Sum(nil), Assignments: as}}})
}

func (p *zkGroup) must(c *pb.Command) *pb.Result {
	r := p.apply(c)
	if r.Code != pb.Code_OK {
		p.t.Fatalf("%v: %v", c, r)
	}
	return r
}

func (p *zkGroup) openSession(ms int32) int64 {
	return p.must(&pb.Command{Body: &pb.Command_CreateSession{CreateSession: &pb.CreateSession{TimeoutMs: ms, Password: make([]byte, 16), Host: "10.0.0.1"}}}).Value
}

func (p *zkGroup) add(name string, d state.Dialect, topics string) *zkMember {
	m := &zkMember{p: p, name: name, dialect: d, topics: topics, watch: map[string]bool{}, threads: map[id.TopicPartition]string{}}
	p.members = append(p.members, m)
	return m
}

func (p *zkGroup) member(name string) *zkMember {
	for _, m := range p.members {
		if m.name == name {
			return m
		}
	}
	return nil
}

func (m *zkMember) view() ztree.Tree { return ztree.New(m.p.s.View()) }

func (m *zkMember) observer() ztree.Observer {
	return ztree.Observer{Session: id.SessionID(m.session)}
}

func (m *zkMember) origin() *pb.Origin {
	s, _ := m.p.s.View().Session(id.SessionID(m.session))
	if s == nil {
		return &pb.Origin{Session: m.session, AttachEpoch: 1}
	}
	return &pb.Origin{Session: m.session, AttachEpoch: s.AttachEpoch}
}

func (m *zkMember) registration() string {
	ms := m.p.now.Milliseconds()
	switch m.dialect {
	case state.DialectPykafka:
		return strings.Split(m.topics, ":")[0]
	case state.DialectKafkaNode:
		return fmt.Sprintf(`{"version":1,"subscription":{"%s": 1},"pattern":"white_list","timestamp":"%d"}`, strings.Split(m.topics, ":")[0], ms)
	}
	if re, ok := strings.CutPrefix(m.topics, "~"); ok {
		return fmt.Sprintf(`{"version":1,"subscription":{"%s":1},"pattern":"white_list","timestamp":"%d"}`, re, ms)
	}
	var subs []string
	for s := range strings.SplitSeq(m.topics, ",") {
		topic, n, _ := strings.Cut(s, ":")
		subs = append(subs, fmt.Sprintf(`"%s":%s`, topic, n))
	}
	return fmt.Sprintf(`{"version":1,"subscription":{%s},"pattern":"static","timestamp":"%d"}`, strings.Join(subs, ","), ms)
}

// start registers the member in a new session.
func (m *zkMember) start() {
	p := m.p
	m.session, m.expired, m.owned, m.tries = p.openSession(6000), false, nil, 0
	m.act, m.pending, m.watch = actJoining, false, map[string]bool{}
	m.tracker, m.fetching, m.started = jvmconsumer.Tracker{}, false, false
	for _, dir := range []string{"/consumers/g", "/consumers/g/ids", "/consumers/g/owners", "/consumers/g/offsets"} {
		p.apply(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: dir, Null: true}}})
	}
	path := "/consumers/g/ids/" + m.name
	if m.dialect == state.DialectKafkaNode {
		if r := p.apply(&pb.Command{Origin: m.origin(), Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Null: true, Ephemeral: true}}}); r.Code != pb.Code_OK {
			p.t.Fatal(r)
		}
		m.ask(&pb.Command{Body: &pb.Command_SetZnode{SetZnode: &pb.SetZnode{Path: path, Data: []byte(m.registration()), Version: -1}}})
		return
	}
	m.ask(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: path, Data: []byte(m.registration()), Ephemeral: true, Principal: p.principal}}})
}

func (m *zkMember) ask(c *pb.Command) {
	c.Origin = m.origin()
	m.asked, m.waits = m.p.next+1, true
	m.p.ask(m.name, core.Request{Command: c, Waited: m.waited})
}

// quit closes or expires the session.
func (m *zkMember) quit(expired bool) {
	p := m.p
	c := &pb.CloseSession{Session: m.session, AttachEpoch: m.origin().AttachEpoch}
	if expired {
		m.expired = true
		p.disconnect(m)
		p.apply(&pb.Command{Body: &pb.Command_ExpireSessions{ExpireSessions: &pb.ExpireSessions{Sessions: []*pb.CloseSession{c}}}})
		return
	}
	m.act, m.owned = actGone, nil
	p.disconnect(m)
	p.apply(&pb.Command{Body: &pb.Command_CloseSession{CloseSession: c}})
}

// disconnect cancels what a member waits for.
func (p *zkGroup) disconnect(m *zkMember) {
	for _, r := range sortedRequests(p.open) {
		if p.names[r] == m.name {
			delete(p.open, r)
			p.gone = append(p.gone, r)
		}
	}
}

func sortedRequests(m map[core.RequestID]core.Request) []core.RequestID {
	ids := make([]core.RequestID, 0, len(m))
	for r := range m {
		ids = append(ids, r)
	}
	slices.Sort(ids)
	return ids
}

// cancelGone cancels the requests of closed connections.
func (p *zkGroup) cancelGone() {
	for len(p.gone) > 0 {
		r := p.gone[0]
		p.gone = p.gone[1:]
		p.act(p.coordinator.Cancel(p.s.View(), r, p.now-p.start))
	}
}

// applied fires watches as zkcompat does: on publication for paths in a generation, and immediately for others.
func (p *zkGroup) applied(v *state.View, changes []state.Change) {
	events, _ := ztree.Events(v, changes, nil, nil)
	for _, m := range p.members {
		if m.act == actIdle || m.act == actGone || m.expired {
			continue
		}
		if _, alive := v.Session(id.SessionID(m.session)); !alive { // the server closes the connection
			m.expired = true
			p.disconnect(m)
			continue
		}
		for _, e := range events {
			paths := []string{e.Path}
			if e.Type == ztree.Created || e.Type == ztree.Deleted {
				paths = append(paths, ztree.Parent(e.Path))
			}
			for _, path := range paths {
				if !m.watch[path] {
					continue
				}
				since, inGeneration := ztree.New(v).GenerationZxid(path, m.observer())
				if inGeneration != (e.Type == ztree.Shown) {
					continue
				}
				if row, _ := v.ZooKeeperGroup("g"); inGeneration && row.MemberViewOf(m.name) != nil && !m.viewChanged(ztree.New(v), path, since) {
					continue
				}
				p.events++
				if path == "/brokers/topics" && slices.Equal(m.reads, m.shownTopics()) {
					continue // its matching topics are unchanged
				}
				delete(m.watch, path)
				if path == "/brokers/topics" { // it subscribes to the member list again
					path = memberList
				}
				m.tracker.Exists(path)
				m.pending = true
			}
		}
	}
	if p.check != nil {
		p.check()
	}
}

func (p *zkGroup) replied(name string, r core.Request, res *pb.Result) {
	m := p.member(name)
	if m == nil || !m.waits || r.ID < m.asked {
		return // sent before a restart
	}
	m.waits = false
	switch m.act {
	case actJoining:
		if res.Code != pb.Code_OK {
			m.refused++
			m.act = actIdle
			return
		}
		m.act = actRebalance
		m.tracker.Wrote(memberList+"/"+m.name, true)
		m.tracker.Exists(memberList)
	case actReading:
		m.claimNext()
	case actClaiming:
		m.tracker.Wrote(m.ownerPath(m.want[0]), res.Code == pb.Code_OK)
		if res.Code == pb.Code_OK {
			m.owned = append(m.owned, m.want[0])
			m.want = m.want[1:]
			m.readNext()
			return
		}
		m.refused++
		m.fail()
	}
}

// arm watches the member list, the subscribed topics and, for a pattern, the topic list.
func (m *zkMember) arm() {
	m.watch = map[string]bool{"/consumers/g/ids": true}
	m.reads, m.armedAt, m.absent = m.shownTopics(), m.view().Zxid(), map[string]bool{}
	m.listSeen = m.armedAt
	if m.view().Listing(memberList, m.observer()) != nil {
		m.tracker.Watching(m.view().Listing(memberList, m.observer()).Zxid)
	}
	for _, t := range m.reads {
		_, exists := m.view().Node("/brokers/topics/"+t, m.observer())
		m.watch["/brokers/topics/"+t], m.absent["/brokers/topics/"+t] = true, !exists
	}
	if strings.HasPrefix(m.topics, "~") {
		m.watch["/brokers/topics"] = true
	}
}

// viewChanged reports whether a publication makes a member with its own view rebalance. The deletion of
// a topic does not.
func (m *zkMember) viewChanged(v ztree.Tree, path string, since id.ZXID) bool {
	if view, ok := v.MemberView(m.observer()); ok && path == memberList {
		due := since > m.listSeen
		m.listSeen = max(m.listSeen, since)
		return m.tracker.Notify(view, due)
	}
	_, exists := v.Node(path, m.observer())
	if m.absent[path] && exists {
		return true
	}
	m.absent[path] = !exists
	return exists && since > m.armedAt
}

func (m *zkMember) shownTopics() []string {
	if re, ok := strings.CutPrefix(m.topics, "~"); ok {
		return m.matching(re)
	}
	var out []string
	for s := range strings.SplitSeq(m.topics, ",") {
		out = append(out, strings.Split(s, ":")[0])
	}
	return out
}

// matching returns the visible topics that a Java regex matches.
func (m *zkMember) matching(re string) []string {
	all, _, _ := m.view().Children("/brokers/topics", m.observer(), nil)
	slices.Sort(all)
	return slices.DeleteFunc(all, func(t string) bool {
		if m.p.hidden[t] {
			return true
		}
		if not, ok := strings.CutPrefix(re, "(?!"); ok { // negative lookahead, which Go lacks
			not, re, _ := strings.Cut(not, ")")
			return strings.HasPrefix(t, not) || !filterMatches(re, t)
		}
		return !filterMatches(re, t)
	})
}

// filterMatches reports whether an old consumer's expression selects a topic.
func filterMatches(re, topic string) bool {
	filter, err := topicfilter.Compile(topicfilter.Old(re))
	return err != nil || filter.Match(topic)
}

// step performs the client's next action, and reports whether there was one.
func (m *zkMember) step() bool {
	if m.paused || m.act == actGone {
		return false
	}
	m.p.cancelGone()
	if m.expired { // it notices the expiry on reconnecting
		m.start()
		return true
	}
	stored := m.storeProgress()
	switch {
	case m.act == actSteady && m.pending, m.act == actGivenUp && m.pending:
		m.tries = 0
		m.act = actRebalance
	case m.act == actRebalance:
		m.rebalance()
	case m.act == actBackoff && m.p.now >= m.until:
		m.act = actRebalance
	case m.act == actInListener && m.p.now >= m.until:
		m.resume()
	case m.act == actHeld && !m.held():
		m.plan()
	default:
		return stored
	}
	return true
}

func (m *zkMember) ownerPath(tp id.TopicPartition) string {
	name := strconv.Itoa(int(tp.Partition))
	if m.dialect == state.DialectPykafka {
		name = "1-" + name
	}
	return "/consumers/g/owners/" + tp.Topic + "/" + name
}

func (m *zkMember) release(tps []id.TopicPartition) {
	for _, tp := range tps {
		m.owned = slices.DeleteFunc(m.owned, func(o id.TopicPartition) bool { return o == tp })
		m.p.apply(&pb.Command{Origin: m.origin(), Body: &pb.Command_DeleteZnode{DeleteZnode: &pb.DeleteZnode{Path: m.ownerPath(tp), Version: -1}}})
	}
}

// rebalance is one attempt: release, read the view, claim. pykafka keeps what stays its own.
func (m *zkMember) rebalance() {
	m.pending = m.pending && m.tries > 0 && m.throws != [2]bool{} // an event outlasts the retries of a failing listener
	m.arm()
	if _, registered := m.view().Node("/consumers/g/ids/"+m.name, m.observer()); !registered && m.dialect == state.DialectJVM {
		m.failed() // it reads its own registration first, and releases nothing
		return
	}
	m.beginAttempt()
	m.callListener(beforeRelease, func() {
		if m.dialect != state.DialectPykafka {
			m.release(slices.Clone(m.owned))
		}
		m.act, m.until = actHeld, core.Never
		if !m.held() {
			m.plan()
		}
	})
}

// plan reads the view and begins to claim.
func (m *zkMember) plan() {
	m.readTopics()
	want, ok := m.assignment()
	if !ok {
		m.fail()
		return
	}
	if g, ok := m.p.s.View().ZooKeeperGroup("g"); ok {
		m.seenGen = g.Number
	}
	if m.dialect == state.DialectPykafka {
		var surplus []id.TopicPartition
		for _, o := range m.owned {
			if !slices.Contains(want, o) {
				surplus = append(surplus, o)
			}
		}
		m.release(surplus)
		want = slices.DeleteFunc(want, func(tp id.TopicPartition) bool { return slices.Contains(m.owned, tp) })
	}
	m.want = want
	m.readNext()
}

func (m *zkMember) readNext() {
	if len(m.want) == 0 {
		m.callListener(beforeStart, m.startFetchers)
		return
	}
	m.act = actReading
	tp := m.want[0]
	if m.dialect == state.DialectJVM && m.p.s.View().OffsetAwaited(id.SessionID(m.session), "g", tp.Topic, tp.Partition) {
		m.ask(&pb.Command{Body: &pb.Command_AwaitOffsets{AwaitOffsets: &pb.AwaitOffsets{Group: "g", Partitions: []*pb.OwnedPartition{{Topic: tp.Topic, Partition: tp.Partition}}}}})
		return
	}
	m.claimNext()
}

func (m *zkMember) claimNext() {
	tp := m.want[0]
	m.act = actClaiming
	p := state.ParsePath(m.ownerPath(tp))
	dir, _ := state.SplitPath(m.ownerPath(tp))
	m.p.apply(&pb.Command{Body: &pb.Command_CreateZnode{CreateZnode: &pb.CreateZnode{Path: dir, Null: true}}})
	m.ask(&pb.Command{Body: &pb.Command_ClaimOwner{ClaimOwner: &pb.ClaimOwner{Group: "g", Topic: p.Topic, Name: p.Name, Partition: tp.Partition,
		Data: []byte(m.threads[tp]), Ephemeral: true}}})
}

func (m *zkMember) fail() {
	m.release(slices.Clone(m.owned))
	m.failed()
}

func (m *zkMember) failed() {
	m.p.failures++
	m.tries++
	m.want = nil
	m.act = actBackoff
	if m.tries >= 4 {
		m.act = actGivenUp
		m.p.gaveUp = append(m.p.gaveUp, m.name)
		return
	}
	m.until = m.p.now + 2*time.Second
}

// assignment computes the member's partitions from its view. Range divides among threads for the
// JVM consumer, and among member IDs for the others.
func (m *zkMember) assignment() ([]id.TopicPartition, bool) {
	v, o := m.view(), m.observer()
	ids, _, ok := v.Children("/consumers/g/ids", o, nil)
	if !ok {
		return nil, false
	}
	for _, memberID := range ids { // it reads the partitions of everybody's topics
		n, _ := v.Node("/consumers/g/ids/"+memberID, o)
		if reg, _ := state.ParseRegistration(n.Data); slices.ContainsFunc(reg.Topics, func(t state.Subscription) bool { return m.p.hidden[t.Topic] }) {
			return nil, false
		}
	}
	if m.assignor != predict.Range {
		return m.roundRobinAssignment(ids)
	}
	threads := map[string][]string{} // by topic
	for _, memberID := range ids {
		n, ok := v.Node("/consumers/g/ids/"+memberID, o)
		if !ok {
			return nil, false
		}
		reg, ok := state.ParseRegistration(n.Data)
		if !ok {
			return nil, false // every JVM reader throws
		}
		for _, t := range reg.Topics {
			topics := []string{t.Topic}
			if reg.Pattern != "static" {
				topics = m.matching(t.Topic)
			}
			for _, topic := range topics {
				if m.dialect != state.DialectJVM {
					threads[topic] = append(threads[topic], memberID)
					continue
				}
				for i := range t.Threads {
					threads[topic] = append(threads[topic], fmt.Sprintf("%s-%d", memberID, i))
				}
			}
		}
	}
	var want []id.TopicPartition
	for _, topic := range m.shownTopics() {
		n, ok := v.Node("/brokers/topics/"+topic, o)
		if !ok {
			continue
		}
		var doc struct{ Partitions map[int32][]int32 }
		if err := json.Unmarshal(n.Data, &doc); err != nil {
			m.p.t.Fatal(err)
		}
		all := threads[topic]
		slices.Sort(all)
		parts := slices.Sorted(maps.Keys(doc.Partitions))
		if m.dialect == state.DialectPykafka {
			slices.SortFunc(parts, func(a, b int32) int {
				return strings.Compare(fmt.Sprintf("%s-1-%d", topic, a), fmt.Sprintf("%s-1-%d", topic, b))
			})
		}
		q, r := len(parts)/len(all), len(parts)%len(all)
		for i, th := range all {
			if mine := th == m.name || m.dialect == state.DialectJVM && th[:strings.LastIndexByte(th, '-')] == m.name; !mine {
				continue
			}
			for _, n := range parts[q*i+min(i, r) : q*(i+1)+min(i+1, r)] {
				tp := id.TopicPartition{Topic: topic, Partition: n}
				want = append(want, tp)
				m.threads[tp] = th
			}
		}
	}
	return want, true
}

// run steps all members until they are idle.
func (p *zkGroup) run() {
	for range 1000 {
		p.cancelGone()
		acted := false
		for _, m := range p.members {
			acted = m.step() || acted
		}
		if !acted {
			return
		}
	}
	p.t.Fatal("the members never become idle")
}

// pass advances the clock while the members run.
func (p *zkGroup) pass(d time.Duration) {
	for end := p.now + d; ; {
		p.run()
		if p.now >= end {
			return
		}
		p.advance(min(50*time.Millisecond, end-p.now))
	}
}

// owners formats the owner znodes as topic/partition=data.
func (p *zkGroup) owners() string {
	var out []string
	v := p.s.View()
	v.ZnodeChildren("/consumers/g/owners", func(topic string, _ *state.Znode) bool {
		v.Owners("g", topic, func(name string, z *state.Znode) bool {
			out = append(out, fmt.Sprintf("%s/%s=%s", topic, name, z.Data))
			return true
		})
		return true
	})
	return strings.Join(out, " ")
}
