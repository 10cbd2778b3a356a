// Command znodes compares znode operations on three-node ZooKeeper and barnabas clusters. It also
// measures bare Raft proposals on the leader and on a follower of three in-process nodes. Systems
// alternate in rounds, so that ratios hold when the machine's speed drifts. `make bench-znodes` runs
// it.
//
// To compare two builds on creates and offset commits:
//
//	go run ./bench/znodes -systems barnabas -bin old,new -work creates,commits
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/bench/commit"
	"github.com/barnabas-mq/barnabas/bench/usage"
	"github.com/barnabas-mq/barnabas/cli/devcluster"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "znodes:", err)
		os.Exit(1)
	}
}

// system is one side of the comparison.
type system struct {
	name    string
	servers []string // host:port, one per node; nil for proposals
	brokers []string // Kafka addresses, one per node
	pids    []int    // of the nodes; nil for proposals
	work    string   // the current workload: "commits" or a key of operations
	propose func(ctx context.Context, path string, data []byte) error
	stop    func()
}

// options are the flags.
type options struct {
	bin, jars        string
	clients, systems string
	base, rounds     int
	slice, rest      time.Duration
	warm             int
	profile          string
	work             string
	watchers         int
	verbose          bool
}

func flags() (o options) {
	flag.StringVar(&o.bin, "bin", "bin/barnabas", "the barnabas binary, or several separated by commas")
	flag.StringVar(&o.jars, "zookeeper", ".tools/zookeeper-3.9.5/lib", "folder with ZooKeeper's jars")
	flag.StringVar(&o.clients, "clients", "1,32,256", "concurrent clients, each with a connection of its own")
	flag.StringVar(&o.systems, "systems", "zookeeper,barnabas,leader,follower", "what to measure; ratios are to the first")
	flag.IntVar(&o.base, "port", 23100, "first of 40 free ports, for each barnabas")
	flag.IntVar(&o.rounds, "rounds", 5, "rounds per system and client count")
	flag.DurationVar(&o.slice, "time", 2*time.Second, "length of one measurement in a round")
	flag.DurationVar(&o.rest, "rest", 0, "idle time before each measurement")
	flag.IntVar(&o.warm, "warm", 3, "warm-up passes of 5 s with 32 clients")
	flag.StringVar(&o.profile, "profile", "", "folder for CPU, block and mutex profiles of this process (the proposals) per line")
	flag.StringVar(&o.work, "work", "events,reads,creates,multis", "workloads: events, reads, creates, multis (ten creates each), commits (offsets, one group per client)")
	flag.IntVar(&o.watchers, "watchers", 10_000, "sessions that get each of the events")
	flag.BoolVar(&o.verbose, "v", false, "print every round")
	flag.Parse()
	return o
}

func run() error {
	o := flags()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	dir, err := os.MkdirTemp("", "znodes-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	all, stop, err := start(ctx, o, dir)
	defer stop()
	if err != nil {
		return err
	}
	for pass := range o.warm { // only the JVMs need it, but all systems get the same load
		for _, s := range supporting(all, "creates") {
			l, err := newLoad(ctx, s, 32, fmt.Sprintf("warm%d", pass))
			if err == nil {
				_, err = l.run(5 * time.Second)
				l.close()
			}
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
	}
	for work := range strings.SplitSeq(o.work, ",") {
		switch {
		case work == "events":
			err = events(ctx, o, supporting(all, work))
		case work == "commits" || operations[work] != nil:
			err = table(ctx, o, supporting(all, work), work+"/s")
		default:
			err = fmt.Errorf("-work %q: choose from creates, reads, multis, events, commits", work)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func table(ctx context.Context, o options, all []system, what string) error {
	fmt.Printf("%-22s %8s %12s %10s %10s %10s  %-17s %9s  %-17s  %s\n", "system", "clients", what, "p50", "p99", "max", "ratio", "CPU", "ratio", "rounds, "+what)
	for _, n := range strings.Split(o.clients, ",") {
		c, err := strconv.Atoi(n)
		if err != nil || c < 1 {
			return fmt.Errorf("-clients %q: expected positive integers", o.clients)
		}
		if err := compare(ctx, o, all, c); err != nil {
			return err
		}
	}
	return nil
}

// start starts the systems asked for, in the order asked.
func start(ctx context.Context, o options, dir string) (all []system, stop func(), err error) {
	stop = func() {
		for _, s := range all {
			s.stop()
		}
	}
	var onLeader, onFollower system
	for _, name := range strings.Split(o.systems, ",") {
		var some []system
		switch name {
		case "zookeeper":
			some = make([]system, 1)
			some[0], err = startZooKeeper(ctx, o.jars, filepath.Join(dir, name))
		case "barnabas":
			some, err = startBuilds(ctx, o, dir)
		case "leader", "follower":
			if onLeader.propose == nil {
				if onLeader, onFollower, err = startRaft(ctx, filepath.Join(dir, "raft")); err != nil {
					return all, stop, err
				}
			}
			if some = []system{onLeader}; name == "follower" {
				some[0] = onFollower
			}
		default:
			err = fmt.Errorf("-systems %q: choose from zookeeper, barnabas, leader, follower", o.systems)
		}
		if err != nil {
			return all, stop, err
		}
		all = append(all, some...)
	}
	return all, stop, nil
}

// startBuilds starts a cluster of each binary.
func startBuilds(ctx context.Context, o options, dir string) (all []system, err error) {
	bins := strings.Split(o.bin, ",")
	for i, bin := range bins {
		s, err := startBarnabas(ctx, bin, filepath.Join(dir, "barnabas"+strconv.Itoa(i)), o.base+40*i)
		if err != nil {
			for _, s := range all {
				s.stop()
			}
			return nil, fmt.Errorf("%s: %w", bin, err)
		}
		if len(bins) > 1 {
			s.name = filepath.Base(bin)
		}
		all = append(all, s)
	}
	return all, nil
}

// compare measures all systems with one client count and prints the medians. The order of the
// systems rotates with each round, so that a disturbance does not affect just one of them.
func compare(ctx context.Context, o options, all []system, clients int) error {
	rounds, loads := make([][]result, len(all)), make([]*load, len(all))
	for i, s := range all {
		l, err := newLoad(ctx, s, clients, s.work)
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		defer l.close()
		loads[i] = l
	}
	for round := range o.rounds {
		for turn := range all {
			i := (round + turn) % len(all)
			s := all[i]
			time.Sleep(o.rest)
			stop, err := profile(o.profile, fmt.Sprintf("%s-%d-%d", strings.ReplaceAll(s.name, " ", "-"), clients, round))
			if err != nil {
				return err
			}
			r, err := loads[i].measure(s, o.slice)
			if err = errors.Join(err, stop()); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			if o.verbose {
				fmt.Printf("%-22s %8d %12.0f %10v %10v %10v\n", s.name, clients, r.rate, rounded(r.p50), rounded(r.p99), rounded(r.max))
			}
			rounds[i] = append(rounds[i], r)
		}
	}
	for i, s := range all {
		m, rates := median(rounds[i])
		fmt.Printf("%-22s %8d %12.0f %10v %10v %10v  %-17s %9v  %-17s  %.0f\n", s.name, clients, m.rate, rounded(m.p50), rounded(m.p99), rounded(m.max),
			ratio(rounds[i], rounds[0], func(r result) float64 { return r.rate }), m.cpu.Round(time.Microsecond),
			ratio(rounds[i], rounds[0], func(r result) float64 { return float64(r.cpu) }), rates)
	}
	return nil
}

// ratio formats the median and range of the per-round ratios.
func ratio(rounds, to []result, of func(result) float64) string {
	var all []float64
	for i, r := range rounds {
		all = append(all, of(r)/of(to[i]))
	}
	slices.Sort(all)
	return fmt.Sprintf("%.2f (%.2f-%.2f)", all[len(all)/2], all[0], all[len(all)-1])
}

func rounded(d time.Duration) time.Duration { return d.Round(10 * time.Microsecond) }

// median returns the median of each figure except max, which is the overall maximum. It also returns
// the rates in round order.
func median(rs []result) (m result, rates []float64) {
	var p50, p99, cpu []time.Duration
	for _, r := range rs {
		rates, p50, p99, cpu, m.max = append(rates, r.rate), append(p50, r.p50), append(p99, r.p99), append(cpu, r.cpu), max(m.max, r.max)
	}
	slices.Sort(p50)
	slices.Sort(p99)
	slices.Sort(cpu)
	sorted := slices.Sorted(slices.Values(rates))
	m.rate, m.p50, m.p99 = sorted[len(sorted)/2], p50[len(p50)/2], p99[len(p99)/2]
	m.cpu = cpu[len(cpu)/2]
	return m, rates
}

// profile profiles this process until stop is called. It does nothing if dir is empty.
func profile(dir, name string) (stop func() error, err error) {
	if dir == "" {
		return func() error { return nil }, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	f, err := os.Create(filepath.Join(dir, name+".cpu"))
	if err != nil {
		return nil, err
	}
	runtime.SetBlockProfileRate(10_000) // block and mutex profiles are cumulative: use pprof -base
	runtime.SetMutexProfileFraction(10)
	if err := pprof.StartCPUProfile(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() error {
		pprof.StopCPUProfile()
		err := f.Close()
		for _, kind := range []string{"block", "mutex"} {
			p, e := os.Create(filepath.Join(dir, name+"."+kind))
			if err = errors.Join(err, e); e == nil {
				err = errors.Join(err, pprof.Lookup(kind).WriteTo(p, 0), p.Close())
			}
		}
		return err
	}, nil
}

type result struct {
	writes        int
	rate          float64
	p50, p99, max time.Duration
	cpu           time.Duration // of all nodes, for one write
}

// load is a set of clients, spread over the servers, with one operation in flight each.
type load struct {
	root       string
	creates    []func(string, []byte) error
	nextSuffix int // the first path suffix that no client has used
	close      func()
}

func newLoad(ctx context.Context, s system, clients int, name string) (*load, error) {
	l := &load{root: "/znodes-" + strings.ReplaceAll(s.name, " ", "") + "-" + name + "-" + strconv.Itoa(clients)}
	var err error
	l.creates, l.close, err = clientsOf(ctx, s, clients, l.root)
	return l, err
}

// measure calls run and adds the nodes' CPU time per operation.
func (l *load) measure(s system, length time.Duration) (result, error) {
	before, err := usage.CPU(s.pids)
	if err != nil {
		return result{}, err
	}
	r, err := l.run(length)
	if err != nil {
		return r, err
	}
	after, err := usage.CPU(s.pids)
	r.cpu = (after - before) / time.Duration(r.writes)
	return r, err
}

func (l *load) run(length time.Duration) (result, error) {
	data := make([]byte, 100)
	clients, first := len(l.creates), l.nextSuffix
	var wg sync.WaitGroup
	took := make([][]time.Duration, clients)
	errs := make([]error, clients)
	start := time.Now()
	for i, create := range l.creates {
		wg.Go(func() {
			for n := first; time.Since(start) < length; n++ {
				at := time.Now()
				if err := create(fmt.Sprintf("%s/c%d-%d", l.root, i, n), data); err != nil {
					errs[i] = err
					return
				}
				took[i] = append(took[i], time.Since(at))
			}
		})
	}
	wg.Wait()
	for _, t := range took {
		l.nextSuffix = max(l.nextSuffix, first+len(t))
	}
	all := slices.Concat(took...)
	if err := errors.Join(errs...); err != nil {
		return result{}, err
	}
	slices.Sort(all)
	return result{writes: len(all), rate: float64(len(all)) / time.Since(start).Seconds(), p50: all[len(all)/2], p99: all[len(all)*99/100], max: all[len(all)-1]}, nil
}

// clientsOf connects the clients and creates their parent znode.
func clientsOf(ctx context.Context, s system, clients int, root string) (creates []func(string, []byte) error, closeAll func(), err error) {
	if s.propose != nil {
		for range clients {
			creates = append(creates, func(path string, data []byte) error { return s.propose(ctx, path, data) })
		}
		return creates, func() {}, s.propose(ctx, root, nil)
	}
	if s.work == "commits" {
		return committers(ctx, s, clients)
	}
	var conns []*zk.Conn
	closeAll = func() {
		for _, c := range conns {
			c.Close()
		}
	}
	for i := range clients {
		c, err := dial(ctx, s.servers[i%len(s.servers)])
		if err != nil {
			closeAll()
			return nil, nil, err
		}
		conns = append(conns, c)
		creates = append(creates, func(path string, data []byte) error {
			return operations[s.work](c, path, data)
		})
	}
	if err := create(conns[0], root, make([]byte, 100)); err != nil && !errors.Is(err, zk.ErrNodeExists) {
		closeAll()
		return nil, nil, err
	}
	for _, c := range conns { // every server shows the root before the clock starts
		if _, err := c.Sync(root); err != nil {
			closeAll()
			return nil, nil, err
		}
	}
	return creates, closeAll, nil
}

const commitTopic = "commits"

// committers makes clients that commit offsets.
func committers(ctx context.Context, s system, clients int) (commits []func(string, []byte) error, closeAll func(), err error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.brokers...))
	if err != nil {
		return nil, nil, err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute) // covers all rounds
	var conns []*commit.Conn
	closeAll = func() {
		cancel()
		for _, c := range conns {
			_ = c.Close()
		}
	}
	if _, err := admin.CreateTopic(ctx, 1, 3, nil, commitTopic); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		closeAll()
		return nil, nil, err
	}
	for i := range clients {
		c, err := commit.Dial(ctx, admin, "committer-"+strconv.Itoa(i), commitTopic)
		if err != nil {
			closeAll()
			return nil, nil, err
		}
		conns = append(conns, c)
		offset := int64(0)
		commits = append(commits, func(string, []byte) error { offset++; return c.Commit(offset) })
	}
	return commits, closeAll, nil
}

type quiet struct{}

func (quiet) Printf(string, ...any) {}

func dial(ctx context.Context, server string) (*zk.Conn, error) {
	c, events, err := zk.Connect([]string{server}, 20*time.Second, zk.WithLogger(quiet{}), zk.WithMaxBufferSize(4096), zk.WithMaxConnBufferSize(4096))
	if err != nil {
		return nil, err
	}
	for {
		select {
		case e := <-events:
			if e.State == zk.StateHasSession {
				return c, nil
			}
		case <-ctx.Done():
			c.Close()
			return nil, fmt.Errorf("no session with %s: %w", server, context.Cause(ctx))
		}
	}
}

// ports returns n loopback ports that are currently free.
func ports(n int) ([]int, error) {
	var out []int
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		out = append(out, l.Addr().(*net.TCPAddr).Port)
	}
	return out, nil
}

func startZooKeeper(ctx context.Context, jars, dir string) (system, error) {
	p, err := ports(9)
	if err != nil {
		return system{}, err
	}
	s := system{name: "zookeeper"}
	servers := newProcesses(ctx)
	s.stop = servers.end
	for n := range 3 {
		home := filepath.Join(dir, strconv.Itoa(n+1))
		if err := os.MkdirAll(home, 0o755); err != nil {
			return s, err
		}
		cfg := fmt.Sprintf("tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=%s\nclientPort=%d\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\nmaxClientCnxns=0\n", home, p[n])
		for m := range 3 {
			cfg += fmt.Sprintf("server.%d=127.0.0.1:%d:%d\n", m+1, p[3+m], p[6+m])
		}
		if err := errors.Join(os.WriteFile(filepath.Join(home, "zoo.cfg"), []byte(cfg), 0o644),
			os.WriteFile(filepath.Join(home, "myid"), []byte(strconv.Itoa(n+1)), 0o644)); err != nil {
			s.stop()
			return s, err
		}
		cmd := exec.Command("java", "-Xmx2g", "-cp", filepath.Join(jars, "*"), "org.apache.zookeeper.server.quorum.QuorumPeerMain", filepath.Join(home, "zoo.cfg"))
		cmd.Stdout, cmd.Stderr = io.Discard, io.Discard
		if err := servers.start(cmd); err != nil {
			s.stop()
			return s, err
		}
		s.pids = append(s.pids, cmd.Process.Pid)
		s.servers = append(s.servers, "127.0.0.1:"+strconv.Itoa(p[n]))
	}
	for _, a := range s.servers {
		c, err := dial(servers.alive, a)
		if err != nil {
			s.stop()
			return s, err
		}
		c.Close()
	}
	return s, nil
}

func startBarnabas(ctx context.Context, bin, dir string, port int) (system, error) {
	s := system{name: "barnabas"}
	args := []string{"dev", "--nodes", "3", "--no-object-store", "--dir", dir, "--set", "zookeeper.max.client.cnxns=100000", "--set", "zookeeper.max.bytes=2000000000"}
	for i, flag := range []string{"--kafka-port", "--zk-port", "--admin-port", "--cluster-port"} {
		args = append(args, flag, strconv.Itoa(port+10*i)) // barnabas dev reports a port that is in use
	}
	cmd := exec.Command(bin, args...)
	cmd.Stdout, cmd.Stderr = io.Discard, os.Stderr
	dev := newProcesses(ctx)
	s.stop = dev.end
	if err := dev.start(cmd); err != nil {
		s.stop()
		return s, err
	}
	for n := range 3 {
		s.brokers = append(s.brokers, "127.0.0.1:"+strconv.Itoa(port+n))
		s.servers = append(s.servers, "127.0.0.1:"+strconv.Itoa(port+10+n))
	}
	for _, a := range s.servers {
		c, err := dial(dev.alive, a)
		if err != nil {
			s.stop()
			return s, err
		}
		c.Close()
	}
	for { // barnabas dev records the PIDs once all nodes are ready
		c, err := devcluster.Read(dir)
		for _, n := range c.Nodes {
			s.pids = append(s.pids, n.PID)
		}
		if err == nil {
			return s, nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-dev.alive.Done():
			s.stop()
			return s, fmt.Errorf("%w: %w", context.Cause(dev.alive), err)
		}
	}
}

// processes tracks the child processes of one system.
type processes struct {
	alive  context.Context // canceled when any process exits, so that a failed start ends the wait
	cancel context.CancelCauseFunc
	cmds   []*exec.Cmd
	ended  sync.WaitGroup
}

func newProcesses(ctx context.Context) *processes {
	p := &processes{}
	p.alive, p.cancel = context.WithCancelCause(ctx)
	return p
}

func (p *processes) start(cmd *exec.Cmd) error {
	if err := cmd.Start(); err != nil {
		return err
	}
	p.cmds = append(p.cmds, cmd)
	p.ended.Go(func() {
		_ = cmd.Wait()
		p.cancel(fmt.Errorf("%s exited: %v", cmd.Path, cmd.ProcessState))
	})
	return nil
}

// end sends SIGTERM to the processes and waits for them.
func (p *processes) end() {
	for _, c := range p.cmds {
		_ = c.Process.Signal(syscall.SIGTERM)
	}
	p.ended.Wait()
	p.cancel(nil)
}
