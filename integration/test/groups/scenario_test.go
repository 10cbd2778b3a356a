package groups

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/rawzk"
)

// This file is the framework of TestCoordinatorLost and TestGatesAreCounted. A faultRun injects one
// fault into a cluster. Each of its scenarios first drives one group to a protocol step. The
// simulated members switch coordinators without backoff, so recovery times reflect only the
// cluster.

const (
	scenarioTopic      = "steps"
	scenarioPartitions = 4
	scenarioSession    = time.Minute // long enough that Kafka-protocol members never expire
	scenarioTimeout    = 2 * time.Minute
	scenarioHeartbeat  = 200 * time.Millisecond
)

// faultRun tracks the coordinator and the scenarios across one fault.
type faultRun struct {
	t         *testing.T
	c         *harness.Cluster
	topic     [16]byte
	scenarios []*scenario
	injected  chan struct{} // closed when the fault begins
	elected   chan struct{} // closed when a living node names another coordinator
	holdsLast bool          // the failover is so short that no held request may reach holdLimit

	mu     sync.Mutex
	asked  []*harness.Node // nodes polled with FindCoordinator; excludes the victim
	victim *harness.Node   // nil before the fault
	now    *harness.Node   // current coordinator
	moved  chan struct{}   // closed and replaced when now changes
	began  time.Time       // when the fault was injected
	led    time.Time       // when the new coordinator began, by its own log
	found  time.Time       // when FindCoordinator first returned it
	conns  map[net.Conn]string
	stop   chan struct{}
	wg     sync.WaitGroup
}

func newFaultRun(t *testing.T, c *harness.Cluster, topic [16]byte) *faultRun {
	st := &faultRun{t: t, c: c, topic: topic, injected: make(chan struct{}), elected: make(chan struct{}), moved: make(chan struct{}), stop: make(chan struct{}),
		asked: c.Nodes, conns: map[net.Conn]string{}}
	st.now = c.Node(harness.Controller(t, c.Brokers()))
	st.wg.Go(st.trackCoordinator)
	return st
}

// trackCoordinator polls FindCoordinator until the run ends.
func (st *faultRun) trackCoordinator() {
	peers := map[*harness.Node]*kafkaConn{}
	defer func() {
		for _, w := range peers {
			w.Close()
		}
	}()
	for turn := 0; ; turn++ {
		select {
		case <-st.stop:
			return
		case <-time.After(20 * time.Millisecond):
		}
		st.mu.Lock()
		n := st.asked[turn%len(st.asked)]
		st.mu.Unlock()
		w := peers[n]
		if w == nil {
			conn, err := harness.DialTimeout("tcp", n.Kafka, time.Second)
			if err != nil {
				continue
			}
			w = &kafkaConn{Conn: conn}
			peers[n] = w
		}
		_ = w.SetDeadline(time.Now().Add(time.Second))
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.Version, req.CoordinatorKey = 3, "any"
		resp, err := w.ask(req)
		if err != nil {
			w.Close()
			delete(peers, n)
			continue
		}
		if r := resp.(*kmsg.FindCoordinatorResponse); r.ErrorCode == 0 {
			st.setCoordinator(st.c.Node(int(r.NodeID)))
		}
	}
}

func (st *faultRun) setCoordinator(n *harness.Node) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if n == st.now || st.victim != nil && st.now != st.victim && n == st.victim { // a response that names the victim again is stale
		return
	}
	st.now = n
	close(st.moved)
	st.moved = make(chan struct{})
	if st.victim != nil && st.led.IsZero() {
		st.found, st.led = time.Now(), ledSince(n, st.began)
		close(st.elected)
		for c, addr := range st.conns { // do not wait for client timeouts
			if addr == st.victim.ZooKeeper {
				c.Close()
			}
		}
	}
}

func (st *faultRun) coordinator() (*harness.Node, <-chan struct{}) {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.now, st.moved
}

// inject applies the fault to the current coordinator.
func (st *faultRun) inject(begin func(victim *harness.Node)) {
	st.mu.Lock()
	st.victim, st.began = st.now, time.Now()
	st.asked = slices.DeleteFunc(slices.Clone(st.c.Nodes), func(n *harness.Node) bool { return n == st.victim })
	st.mu.Unlock()
	begin(st.victim)
}

func (st *faultRun) end() {
	close(st.stop)
	st.wg.Wait()
	for _, s := range st.scenarios {
		s.end()
	}
	for c := range st.conns {
		c.Close()
	}
}

// ledSince returns when the node last became Raft leader according to its log, or else the current
// time.
func ledSince(n *harness.Node, after time.Time) time.Time {
	at := time.Now()
	for line := range strings.Lines(n.Log(400)) {
		stamp, rest, _ := strings.Cut(strings.TrimPrefix(line, "time="), " ")
		if led, err := time.Parse(time.RFC3339Nano, stamp); err == nil && led.After(after) && strings.Contains(rest, "msg=leading ") {
			at = led
		}
	}
	return at
}

// scenario drives one group and checks its invariants.
type scenario struct {
	*faultRun
	name, group string
	play        func(*scenario)
	parked      chan struct{} // closed when it is at its step
	over        chan struct{} // closed when it has ended
	quit        chan struct{} // closed to stop the members
	members     sync.WaitGroup
	zk          *rawzk.Session // session of a non-member

	mu      sync.Mutex
	failed  bool
	note    string
	settled time.Duration    // time from the election to a stable group; 0 until then
	owner   map[int32]string // partition owners, as reported by the members
	highest int32            // highest generation or epoch that any member received
	zombies []staleCommit
}

// staleCommit is an offset commit from an outdated member or generation, which must be rejected.
type staleCommit struct {
	member     string
	generation int32
	partition  int32
	keeps      int64   // the offset that must stay
	instance   *string // nil for a dynamic member
}

// fatal fails the test and exits the calling scenario or member goroutine.
func (s *scenario) fatal(format string, args ...any) {
	s.mu.Lock()
	first := !s.failed
	s.failed = true
	s.mu.Unlock()
	if first { // the others of this group fail for the same reason
		s.t.Errorf("%s: %s", s.name, fmt.Sprintf(format, args...))
	}
	runtime.Goexit()
}

func (s *scenario) hasFailed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

// run executes the scenario.
func (s *scenario) run() {
	defer close(s.over)
	defer s.arrive()
	s.play(s)
}

func (s *scenario) arrive() {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.parked:
	default:
		close(s.parked)
	}
}

// awaitFault signals that the group has reached its step, and blocks until the fault is injected.
func (s *scenario) awaitFault() {
	s.arrive()
	<-s.injected
}

func (s *scenario) end() {
	close(s.quit)
	s.members.Wait()
}

// until polls check until it succeeds, and fails the scenario on timeout.
func (s *scenario) until(what string, check func() error) {
	deadline := time.Now().Add(scenarioTimeout)
	for {
		err := check()
		switch {
		case err == nil:
			return
		case s.hasFailed():
			runtime.Goexit()
		case time.Now().After(deadline):
			s.fatal("%s: timed out after %v: %v", what, scenarioTimeout, err)
		}
		select {
		case <-s.quit:
			runtime.Goexit()
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// take records a partition's new owner, and fails the scenario if another member still owns it.
func (s *scenario) take(who string, partition int32) {
	s.mu.Lock()
	was := s.owner[partition]
	s.owner[partition] = who
	s.mu.Unlock()
	if was != "" && was != who {
		s.fatal("partition %d was given to %s while %s had it", partition, who, was)
	}
}

func (s *scenario) release(who string, partition int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.owner[partition] == who {
		delete(s.owner, partition)
	}
}

// observeGeneration records a generation from a response. It must not be below asked, the highest
// one known when the request was sent.
func (s *scenario) observeGeneration(who string, asked, generation int32) {
	s.mu.Lock()
	s.highest = max(s.highest, generation)
	s.mu.Unlock()
	if generation < asked {
		s.fatal("%s received generation %d after another member received %d", who, generation, asked)
	}
}

func (s *scenario) generation() int32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.highest
}

// stable waits until the members and the coordinator agree that the group is stable, and records
// the recovery time.
func (s *scenario) stable(members int, whole func() error) {
	p := s.peer()
	defer p.close()
	s.until("stable with all partitions read", func() error {
		s.mu.Lock()
		owned := len(s.owner)
		s.mu.Unlock()
		if owned != scenarioPartitions {
			return fmt.Errorf("%d of %d partitions are read", owned, scenarioPartitions)
		}
		if err := whole(); err != nil {
			return err
		}
		return s.described(p, "Stable", members)
	})
	select {
	case <-s.elected:
		if s.settled == 0 {
			s.settled = time.Since(s.led)
		}
	default:
	}
}

// described checks the state and member count that DescribeGroups reports.
func (s *scenario) described(p *coordinatorConn, state string, members int) error {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Version, req.Groups = 4, []string{s.group}
	g := p.ask(req).(*kmsg.DescribeGroupsResponse).Groups[0]
	if g.ErrorCode != 0 || g.State != state || len(g.Members) != members {
		return fmt.Errorf("the group is %s with %d members, code %d, want %s with %d", g.State, len(g.Members), g.ErrorCode, state, members)
	}
	return nil
}

// commit commits one offset as a member and returns the code.
func (s *scenario) commit(member string, generation, partition int32, offset int64) int16 {
	return s.commits(staleCommit{member: member, generation: generation, partition: partition}, offset)
}

func (s *scenario) commits(z staleCommit, offset int64) int16 {
	p := s.peer()
	defer p.close()
	return p.ask(s.commitRequest(z, offset)).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
}

func (s *scenario) commitRequest(z staleCommit, offset int64) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group, req.MemberID, req.Generation, req.InstanceID = 9, s.group, z.member, z.generation, z.instance
	t, tp := kmsg.NewOffsetCommitRequestTopic(), kmsg.NewOffsetCommitRequestTopicPartition()
	t.Topic, tp.Partition, tp.Offset = scenarioTopic, z.partition, offset
	t.Partitions = append(t.Partitions, tp)
	req.Topics = append(req.Topics, t)
	return req
}

// offset returns what is committed.
func (s *scenario) offset(partition int32) int64 {
	p := s.peer()
	defer p.close()
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version, req.Group = 5, s.group
	req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: scenarioTopic, Partitions: []int32{partition}}}
	return p.ask(req).(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0].Offset
}

// wantCommitRejected checks that a stale commit fails with one of the codes, and saves it for
// replayStaleCommits.
func (s *scenario) wantCommitRejected(z staleCommit, codes ...*kerr.Error) {
	got := s.commits(z, 1)
	if !slices.ContainsFunc(codes, func(e *kerr.Error) bool { return e.Code == got }) {
		s.fatal("a stale commit in generation %d by %s returned %v; the group is in generation %d", z.generation, z.member, kerr.ErrorForCode(got), s.generation())
	}
	if at := s.offset(z.partition); at != z.keeps {
		s.fatal("after a refused commit the offset of partition %d is %d, not %d", z.partition, at, z.keeps)
	}
	s.mu.Lock()
	s.zombies = append(s.zombies, z)
	s.mu.Unlock()
}

// checkHistory checks that generations increase, per protocol, in the group's rebalance history.
func (s *scenario) checkHistory(admin string) error {
	rebalances, err := rebalanceHistory(admin, s.group)
	if err != nil {
		return err
	}
	if len(rebalances) == 0 {
		return errors.New("the rebalance history is empty")
	}
	last := map[string]int32{}
	for _, r := range rebalances {
		if was, ok := last[r.Kind]; ok && r.Generation <= was {
			return fmt.Errorf("generation %d after %d (%s: %s)", r.Generation, was, r.Cause, r.Why)
		}
		last[r.Kind] = r.Generation
	}
	return nil
}

// rebalance is an entry of the admin API's rebalance history.
type rebalance struct {
	Generation       int32
	Kind, Cause, Why string
	Holds            []string
}

// rebalanceHistory returns a group's recent rebalances, oldest first.
func rebalanceHistory(admin, group string) ([]rebalance, error) {
	resp, err := harness.HTTP.Get("http://" + admin + "/v1/groups/" + group + "/rebalances")
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var got struct{ Rebalances []rebalance }
	err = json.NewDecoder(resp.Body).Decode(&got)
	return got.Rebalances, err
}

// coordinatorConn is a connection that follows the current coordinator.
type coordinatorConn struct {
	s    *scenario
	wire *kafkaConn
	at   *harness.Node
}

func (s *scenario) peer() *coordinatorConn { return &coordinatorConn{s: s} }

func (p *coordinatorConn) close() {
	if p.wire != nil {
		p.wire.Close()
		p.wire = nil
	}
}

// ask sends a request to the coordinator. It retries after connection loss, a coordinator change or
// a coordinator error.
func (p *coordinatorConn) ask(req kmsg.Request) kmsg.Response {
	deadline := time.Now().Add(scenarioTimeout)
	for {
		resp, err := p.once(req)
		if err == nil && !needsRediscovery(resp) {
			return resp
		}
		select {
		case <-p.s.quit:
			runtime.Goexit()
		case <-time.After(50 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			p.s.fatal("no answer to %s within %v: %v, %v", kmsg.NameForKey(req.Key()), scenarioTimeout, resp, err)
		}
	}
}

func (p *coordinatorConn) once(req kmsg.Request) (kmsg.Response, error) {
	at, moved := p.s.coordinator()
	if p.wire != nil && p.at != at {
		p.close()
	}
	if p.wire == nil {
		conn, err := harness.DialTimeout("tcp", at.Kafka, 5*time.Second)
		if err != nil {
			return nil, err
		}
		p.wire, p.at = &kafkaConn{Conn: conn}, at
	}
	answered := make(chan struct{})
	var watched sync.WaitGroup
	watched.Go(func() {
		select {
		case <-answered:
		case <-moved:
			p.wire.Close()
		case <-p.s.quit:
			p.wire.Close()
		}
	})
	resp, err := p.wire.ask(req)
	close(answered)
	watched.Wait()
	if err != nil {
		p.close()
	}
	return resp, err
}

// needsRediscovery reports whether the response requires the client to find the coordinator again.
func needsRediscovery(resp kmsg.Response) bool {
	code := int16(0)
	switch r := resp.(type) {
	case *kmsg.JoinGroupResponse:
		code = r.ErrorCode
	case *kmsg.SyncGroupResponse:
		code = r.ErrorCode
	case *kmsg.HeartbeatResponse:
		code = r.ErrorCode
	case *kmsg.LeaveGroupResponse:
		code = r.ErrorCode
	case *kmsg.ConsumerGroupHeartbeatResponse:
		code = r.ErrorCode
	case *kmsg.StreamsGroupHeartbeatResponse:
		code = r.ErrorCode
	case *kmsg.DescribeGroupsResponse:
		code = r.Groups[0].ErrorCode
	case *kmsg.OffsetCommitResponse:
		code = r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.OffsetFetchResponse:
		code = r.ErrorCode
	}
	return code == kerr.NotCoordinator.Code || code == kerr.CoordinatorNotAvailable.Code || code == kerr.CoordinatorLoadInProgress.Code ||
		code == kerr.RequestTimedOut.Code
}

// kafkaConn is a Kafka protocol connection that returns errors instead of failing the test.
type kafkaConn struct {
	net.Conn
	client string // client ID; defaults to "steps"
	last   int32
}

func (w *kafkaConn) ask(req kmsg.Request) (kmsg.Response, error) {
	if err := w.send(req); err != nil {
		return nil, err
	}
	return w.answer(req)
}

func (w *kafkaConn) send(req kmsg.Request) error {
	w.last++
	_, err := w.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(cmp.Or(w.client, "steps"))).AppendRequest(nil, req, w.last))
	return err
}

func (w *kafkaConn) answer(req kmsg.Request) (kmsg.Response, error) {
	var size [4]byte
	if _, err := io.ReadFull(w, size[:]); err != nil {
		return nil, err
	}
	b := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(w, b); err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	b = b[4:]
	if resp.IsFlexible() {
		b = b[1:]
	}
	return resp, resp.ReadFrom(b)
}

// replayStaleCommits sends the saved stale commits to the deposed coordinator, which may not know
// of its successor, and then calls undo to end the fault. No commit may succeed.
func (st *faultRun) replayStaleCommits(undo func()) {
	type attempt struct {
		s   *scenario
		z   staleCommit
		req *kmsg.OffsetCommitRequest
		w   *kafkaConn
	}
	var all []attempt
	for _, s := range st.scenarios {
		for _, z := range s.zombies {
			conn, err := harness.DialTimeout("tcp", st.victim.Kafka, 5*time.Second)
			if err != nil {
				continue // it is dead
			}
			t := attempt{s, z, s.commitRequest(z, 1), &kafkaConn{Conn: conn}}
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(scenarioTimeout))
			if err := t.w.send(t.req); err == nil {
				all = append(all, t)
			}
		}
	}
	undo()
	answers := map[string]int{}
	for _, t := range all {
		resp, err := t.w.answer(t.req)
		if err != nil {
			answers["none"]++
			continue
		}
		code := resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
		if code == 0 {
			st.t.Errorf("%s: the deposed coordinator accepted a commit of generation %d by %s", t.s.name, t.z.generation, t.z.member)
		}
		answers[fmt.Sprint(code)]++
	}
	st.c.AwaitServing()
	for _, t := range all {
		if at := t.s.offset(t.z.partition); at != t.z.keeps && !t.s.hasFailed() {
			st.t.Errorf("%s: after the fault the offset of partition %d is %d, not %d", t.s.name, t.z.partition, at, t.z.keeps)
		}
	}
	if len(all) > 0 {
		st.t.Logf("stale commits at the deposed coordinator, by error code: %v", answers)
	}
}

// session opens a ZooKeeper session at the coordinator's node, or at another one.
func (s *scenario) session(atCoordinator bool, timeout time.Duration) *rawzk.Session {
	at, _ := s.coordinator()
	var hosts []string
	for _, n := range s.c.Nodes {
		if n != at {
			hosts = append(hosts, n.ZooKeeper)
		}
	}
	if atCoordinator {
		hosts = slices.Insert(hosts, 0, at.ZooKeeper)
	} else {
		hosts = append(hosts, at.ZooKeeper)
	}
	z := rawzk.NewSession(hosts, timeout, func(addr string) (net.Conn, error) {
		c, err := harness.DialTimeout("tcp", addr, 5*time.Second)
		if err == nil {
			s.faultRun.mu.Lock()
			s.conns[c] = addr
			s.faultRun.mu.Unlock()
		}
		return c, err
	})
	s.members.Go(func() { <-s.quit; z.Close() })
	return z
}

// runScenarios drives each scenario to its step, injects the fault, and waits for all to finish.
func (st *faultRun) runScenarios(f lostFault) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*scenarioTimeout)
	defer cancel()
	wait := func(what string, s *scenario, c <-chan struct{}) {
		select {
		case <-c:
		case <-ctx.Done():
			st.t.Fatalf("%s: %s: %v", s.name, what, ctx.Err())
		}
	}
	phase := func(i int) int { // start order: lasting states, held requests, brief states
		switch step := lostSteps[i]; {
		case step.brief:
			return 2
		case strings.Contains(step.name, " is held"):
			return 1
		}
		return 0
	}
	for now := range 3 {
		for i, s := range st.scenarios {
			if phase(i) == now {
				go s.run()
			}
		}
		for i, s := range st.scenarios {
			if phase(i) == now {
				wait("on the way to its step", s, s.parked)
			}
		}
	}
	if f.late {
		close(st.injected)
		time.Sleep(2 * time.Millisecond) // let the requests get in flight
		st.inject(func(n *harness.Node) { f.begin(st.c, n) })
	} else {
		st.inject(func(n *harness.Node) { f.begin(st.c, n) })
		close(st.injected)
	}
	for _, s := range st.scenarios {
		wait("after the fault", s, s.over)
	}
}
