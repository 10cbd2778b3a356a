package groups

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/rawzk"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// gateWait is how long a case leaves a request held before unblocking it.
const gateWait = 500 * time.Millisecond

// gateCase triggers one gate in its own group. With off set, play expects plain ZooKeeper behavior.
type gateCase struct {
	gate, name string
	times      float64 // expected increase of the gate's counter; 0 accepts any increase
	held       time.Duration
	play       func(s *scenario, off bool)
	besides    []string // other gates that it uses once
}

var gateCases = []gateCase{
	{"barrier", "barrier", 0, 100 * time.Millisecond, gateBarrier, nil},
	{"claim", "claim, released", 1, gateWait / 2, func(s *scenario, off bool) { gateClaim(s, off, true) }, nil},
	{"claim", "claim, never released", 1, time.Second, func(s *scenario, off bool) { gateClaim(s, off, false) }, nil},
	{"offset", "offset, by znode", 1, gateWait / 2, func(s *scenario, off bool) { gateOffset(s, false) }, nil},
	{"offset", "offset, by OffsetFetch", 1, gateWait / 2, func(s *scenario, off bool) { gateOffset(s, true) }, nil},
	{"delete", "delete", 1, 0, gateDelete, nil},
	{"ghost", "ghost, gave up", 1, 0, gateGhost, []string{"claim"}},
	{"ghost", "ghost, unregistered owner", 1, 0, gateUnregisteredOwner, nil},
	{"commit", "commit", 1, 0, gateCommit, nil},
	{"dialect", "dialect", 1, 8 * time.Second, gateDialect, nil},
	{"fence", "fence", 1, time.Second, gateFence, nil},
	{"pause", "pause", 1, gateWait, gatePause, nil},
	{"load", "load", 0, 100 * time.Millisecond, gateLoad, nil},
}

// Each gate takes effect and is counted in the metrics. A gate that is disabled for a group leaves
// ZooKeeper's behavior unchanged and counts nothing.
func TestGatesAreCounted(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{})
		harness.CreateTopic(t, c.Brokers(), scenarioTopic, scenarioPartitions, 1, nil)
		producer := harness.Client(t, c.Brokers(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for p := range int32(scenarioPartitions) {
			if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: scenarioTopic, Partition: p, Value: []byte("x")}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		countGates(t, c)
	})
}

// countGates runs all cases with gates on and off, and checks the metrics.
func countGates(t *testing.T, c *harness.Cluster) {
	t.Helper()
	before := gateCounts(t, c)
	playGates(t, c, false)
	on := gateCounts(t, c)
	want, besides, held := map[string]float64{}, map[string]float64{}, map[string]time.Duration{}
	for _, g := range gateCases {
		want[g.gate] += g.times
		held[g.gate] += g.held
		for _, other := range g.besides {
			want[other]++
			besides[other]++
		}
	}
	for gate, times := range want {
		rose, sum := on[gate].count-before[gate].count, on[gate].sum-before[gate].sum
		t.Logf("gate %-8s used %3.0f times, for %6.2f s in all", gate, rose, sum)
		if times > 0 && rose != times || rose == 0 || sum < held[gate].Seconds() {
			t.Errorf("gate %s: used %.0f times for %.2f s, want %.0f (0: any) and %v at least", gate, rose, sum, times, held[gate])
		}
	}
	playGates(t, c, true)
	now := gateCounts(t, c)
	for gate := range want {
		if rose := now[gate].count - on[gate].count; gate != "barrier" && rose != besides[gate] { // the barrier is off for one of the groups only
			t.Errorf("gate %s is off, and was used %.0f times, %.0f of them by groups where it is on", gate, rose, besides[gate])
		}
	}
}

type gateCount struct{ count, sum float64 }

func gateCounts(t *testing.T, c *harness.Cluster) map[string]gateCount {
	t.Helper()
	all := map[string]gateCount{}
	for _, kind := range []string{"count", "sum"} {
		for _, line := range fixture.Scrape(t, c.Nodes[0].Admin, "barnabas_gate_hold_seconds_"+kind) {
			_, rest, _ := strings.Cut(line, `gate="`)
			gate, rest, _ := strings.Cut(rest, `"} `)
			value, err := strconv.ParseFloat(rest, 64)
			if err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			n := all[gate]
			if kind == "count" {
				n.count = value
			} else {
				n.sum = value
			}
			all[gate] = n
		}
	}
	return all
}

func playGates(t *testing.T, c *harness.Cluster, off bool) {
	st := newFaultRun(t, c, [16]byte{})
	defer st.end()
	var names []string
	for i, g := range gateCases {
		s := &scenario{faultRun: st, name: g.name, group: fmt.Sprintf("gate-%d-%v", i, off), parked: make(chan struct{}), over: make(chan struct{}),
			quit: make(chan struct{}), owner: map[int32]string{}}
		s.play = func(s *scenario) { g.play(s, off) }
		st.scenarios, names = append(st.scenarios, s), append(names, s.group)
	}
	if off {
		gatesOff(t, c, names)
	}
	for _, s := range st.scenarios {
		go s.run()
	}
	deadline := time.After(scenarioTimeout)
	for _, s := range st.scenarios {
		select {
		case <-s.over:
		case <-deadline:
			t.Fatalf("scenario %s timed out", s.name)
		}
	}
}

// gatesOff switches each case's gate off for its group.
func gatesOff(t *testing.T, c *harness.Cluster, groups []string) {
	t.Helper()
	client := harness.Client(t, c.Brokers())
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	for i, group := range groups {
		r := kmsg.NewIncrementalAlterConfigsRequestResource()
		r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeGroupConfig, group
		k := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		k.Name, k.Value = "legacy.gates.off", &gateCases[i].gate
		r.Configs = append(r.Configs, k)
		req.Resources = append(req.Resources, r)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range resp.Resources {
		if r.ErrorCode != 0 {
			t.Fatalf("%s: %v", r.ResourceName, kerr.ErrorForCode(r.ErrorCode))
		}
	}
}

// pair registers a, which claims all partitions, and then b.
func (s *scenario) pair() (a, b *oldConsumer) {
	s.mkdirs()
	a, b = s.oldConsumer("a", true), s.oldConsumer("b", true)
	a.register()
	for p := range int32(scenarioPartitions) {
		a.claim(p)
	}
	b.register()
	return a, b
}

func (m *oldConsumer) claim(p int32) {
	if err := m.create("claim", m.owner(p), []byte(m.id+"-0")); err != nil {
		m.s.fatal("%s: claim of %d: %v", m.name, p, err)
	}
}

func (m *oldConsumer) drop(p int32) {
	if err := m.retry("delete", func() error { return m.conn.Delete(m.owner(p)) }); err != nil {
		m.s.fatal("%s: release of %d: %v", m.name, p, err)
	}
}

// async runs do in the background and returns a channel for its result.
func (s *scenario) async(do func() error) <-chan error {
	done := make(chan error, 1)
	s.members.Go(func() { done <- do() })
	return done
}

// wantPending fails the scenario if the operation completes within gateWait.
func (s *scenario) wantPending(what string, done <-chan error) {
	select {
	case err := <-done:
		s.fatal("%s was not held: %v", what, err)
	case <-time.After(gateWait):
	}
}

// gateBarrier checks that a registration is held until the previous generation has claimed.
func gateBarrier(s *scenario, off bool) {
	s.mkdirs()
	a, b := s.oldConsumer("a", true), s.oldConsumer("b", true)
	a.register() // without claims, its generation stays incomplete
	b.does("register")
	done := s.async(func() error { b.register(); return nil })
	if off { // the registration is visible immediately
		if err := <-done; err != nil {
			s.fatal("registration: %v", err)
		}
		names, _, err := a.conn.Children(s.ids(), false)
		if err != nil || len(names) != 2 {
			s.fatal("a member lists %v, %v", names, err)
		}
		return
	}
	s.wantPending("the second registration", done)
	for p := range int32(scenarioPartitions) {
		a.claim(p)
	}
	if err := <-done; err != nil {
		s.fatal("registration: %v", err)
	}
}

// gateClaim checks that a claim of an owned partition is held until its release or a timeout.
func gateClaim(s *scenario, off, released bool) {
	a, b := s.pair()
	begun := time.Now()
	done := s.async(func() error { return b.create("claim", b.owner(3), []byte(b.id+"-0")) })
	switch {
	case off:
		if err := <-done; !errors.Is(err, rawzk.ErrNodeExists) {
			s.fatal("the claim of an owned partition: %v", err)
		}
	case released:
		s.wantPending("the claim", done)
		a.drop(3)
		if err := <-done; err != nil {
			s.fatal("a claim that was held: %v", err)
		}
	default:
		err := <-done
		if took := time.Since(begun); !errors.Is(err, rawzk.ErrNodeExists) || took < time.Second {
			s.fatal("the claim of a partition that is not released: %v after %v", err, took)
		}
	}
	b.conn.Close() // otherwise the ghost gate would count it
}

// gateOffset checks that an offset read is held until the previous owner releases.
func gateOffset(s *scenario, kafka bool) {
	a, b := s.pair()
	done := s.async(func() error {
		if !kafka {
			_, _, err := b.conn.Get(s.offsetNode(3))
			return err
		}
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Version, req.Group = 1, s.group
		req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: scenarioTopic, Partitions: []int32{3}}}
		p := s.peer()
		defer p.close()
		return kerr.ErrorForCode(p.ask(req).(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0].ErrorCode)
	})
	if strings.HasSuffix(s.group, "true") { // gate off: the read returns without a release
		if err := <-done; err != nil {
			s.fatal("the read: %v", err)
		}
		return
	}
	s.wantPending("the read", done)
	a.drop(3)
	if err := <-done; err != nil {
		s.fatal("the read: %v", err)
	}
}

// gateDelete checks that a member cannot delete another member's owner znode.
func gateDelete(s *scenario, off bool) {
	a, b := s.pair()
	err := b.conn.Delete(a.owner(0))
	_, _, left := a.conn.Get(a.owner(0))
	if !off && (!errors.Is(err, rawzk.ErrNoNode) || left != nil) || off && (err != nil || !errors.Is(left, rawzk.ErrNoNode)) {
		s.fatal("the delete of another member's owner znode: %v; the znode after it: %v", err, left)
	}
}

// gateCommit checks that a previous owner's late commit cannot lower the offset.
func gateCommit(s *scenario, off bool) {
	a, b := s.pair()
	a.drop(3)
	b.claim(3)
	b.writeOffset(3, 70)
	a.writeOffset(3, 60)
	want := map[bool]string{false: "70", true: "60"}[off]
	if data, _, err := b.conn.Get(s.offsetNode(3)); err != nil || string(data) != want {
		s.fatal("after a late write of 60 over 70 the offset is %q, %v, want %s", data, err, want)
	}
}

// gateDialect checks that a client with an incompatible registration format is rejected.
func gateDialect(s *scenario, off bool) {
	s.mkdirs()
	a := s.oldConsumer("a", true)
	a.register()
	for p := range int32(scenarioPartitions) {
		a.claim(p)
	}
	python := s.oldConsumer("python", true)
	begun := time.Now()
	err := python.create("register", s.ids()+"/"+python.id, []byte(scenarioTopic)) // as pykafka does
	took := time.Since(begun)
	if !off && (!errors.Is(err, rawzk.ErrNodeExists) || took < 8*time.Second) || off && err != nil {
		s.fatal("registration by an incompatible client library: %v after %v", err, took)
	}
}

// gateLoad exceeds one connection's request rate limit, and checks that another session is still
// served.
func gateLoad(s *scenario, off bool) {
	s.mkdirs()
	a := s.oldConsumer("a", true)
	a.register()
	const reads = 60_000 // a burst of 20,000, then 8 s at the limit
	conn, err := harness.DialTimeout("tcp", s.c.Nodes[0].ZooKeeper, time.Minute)
	if err != nil {
		s.fatal("%v", err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(scenarioTimeout))
	first, _, _ := a.conn.Get(s.ids() + "/" + a.id)
	req := jute.ConnectRequest{TimeoutMs: 20_000, Password: make([]byte, 16)}
	_, _ = conn.Write(rawzk.Frame(req.Append(nil)))
	if _, err := rawzk.ReadFrame(conn); err != nil {
		s.fatal("%v", err)
	}
	register := jute.CreateRequest{Path: s.ids() + "/" + s.group + "_spinner", Data: first, ACL: []jute.ACL{{Perms: jute.PermAll, Scheme: "world", ID: "anyone"}},
		Flags: jute.FlagEphemeral}
	for p := range int32(scenarioPartitions) {
		a.claim(p)
	}
	_, _ = conn.Write(rawzk.Frame(register.Append(jute.RequestHeader{Xid: 1, Op: jute.OpCreate}.Append(nil))))
	if _, err := rawzk.ReadFrame(conn); err != nil {
		s.fatal("%v", err)
	}
	var sent sync.WaitGroup
	sent.Go(func() {
		one := rawzk.Frame((&jute.PathWatch{Path: "/brokers/ids"}).Append(jute.RequestHeader{Xid: 2, Op: jute.OpExists}.Append(nil)))
		var many []byte
		for range 100 {
			many = append(many, one...)
		}
		for range reads / 100 {
			if _, err := conn.Write(many); err != nil {
				return
			}
		}
	})
	begun := time.Now()
	done := s.async(func() error {
		for range reads {
			if _, err := rawzk.ReadFrame(conn); err != nil {
				return err
			}
		}
		return nil
	})
	served, slowest := 0, time.Duration(0)
	for over := false; !over; {
		asked := time.Now()
		if _, _, err := a.conn.Get("/brokers/topics/" + scenarioTopic); err != nil {
			s.fatal("the neighbour: %v", err)
		}
		served, slowest = served+1, max(slowest, time.Since(asked))
		select {
		case err := <-done:
			if over = true; err != nil {
				s.fatal("the session that reads in a tight loop: %v", err)
			}
		case <-time.After(10 * time.Millisecond):
		}
	}
	sent.Wait()
	s.t.Logf("%d reads without a pause took %v (off: %v), the neighbour read %d times meanwhile, the slowest took %v", reads,
		time.Since(begun).Round(time.Millisecond), off, served, slowest.Round(time.Millisecond))
	if !off && served < 20 { // without the gate, the reads end too soon to count
		s.fatal("a session that read without a pause kept its neighbour waiting: %d reads", served)
	}
}
