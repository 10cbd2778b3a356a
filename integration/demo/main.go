// Command demo runs an end-to-end failover test on real input. `barnabas produce` writes every line
// of the Go toolchain's sources to a topic with twelve partitions and three replicas, while four
// ZooKeeper-based consumers in one group read it. One broker gets SIGKILL after a third of the lines
// and is restarted after two thirds. One consumer is then replaced.
//
// Brokers and clients are child processes. Goroutines record the clients' output in a shared ledger,
// and the command exits with status 1 if any line was lost, written twice or corrupted.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/cli/devcluster"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

// options are the command line.
type options struct {
	bin, tools, dir                 string
	members, partitions             int
	limit                           int64
	kafkaPort, zkPort, admin, peers int
	kill                            int // the broker that is killed
	keep                            bool
	brokers, zookeeperAt            string // addresses of an existing cluster
}

// demo is one run. A member is one of its consumers, and a member's share is the partitions that it owns.
// Only play's goroutine changes members and children. mu guards faults.
type demo struct {
	options
	cluster  devcluster.Cluster
	dev      *process
	members  []*process
	restart  *process // the killed broker after its restart
	children []*process
	ledger   *ledger
	zk       *zk.Conn
	wg       sync.WaitGroup
	kind     memberKind

	interrupted int // other consumers that rebalanced when one was replaced

	mu     sync.Mutex
	faults []error
}

// result holds the data of the final report.
type result struct {
	totals
	produced produceSummary
	kind     string
	took     time.Duration
	shares   string
	faults   []error

	interrupted, others int
}

// produceSummary is what `barnabas produce -o json` prints.
type produceSummary struct {
	Read, Acked, Failed int64
	Seconds             float64
	LongestStallSeconds float64
}

func main() {
	var o options
	flag.StringVar(&o.bin, "bin", "bin/barnabas", "the barnabas binary")
	flag.StringVar(&o.tools, "tools", ".tools", "directory populated by `make tools`")
	flag.StringVar(&o.dir, "dir", "", "directory for cluster data and logs (default: a temporary one)")
	flag.IntVar(&o.members, "members", 4, "number of consumers in the group")
	flag.IntVar(&o.partitions, "partitions", 12, "number of partitions")
	flag.IntVar(&o.kill, "kill", 3, "broker to kill, 1 to 3")
	flag.Int64Var(&o.limit, "limit", 0, "lines to send; 0: all")
	flag.IntVar(&o.kafkaPort, "kafka-port", 19092, "first Kafka port")
	flag.IntVar(&o.zkPort, "zk-port", 12181, "first ZooKeeper port")
	flag.IntVar(&o.admin, "admin-port", 18080, "first admin port")
	flag.IntVar(&o.peers, "cluster-port", 17946, "first cluster port")
	flag.StringVar(&o.brokers, "brokers", "", "use the existing cluster at this address and kill no broker (requires -zookeeper)")
	flag.StringVar(&o.zookeeperAt, "zookeeper", "", "ZooKeeper servers of that cluster, without chroot")
	flag.BoolVar(&o.keep, "keep", false, "keep the directory after the run")
	flag.Parse()
	os.Exit(exit(o))
}

func exit(o options) int {
	if o.kill < 1 || o.kill > 3 || o.members < 1 || o.partitions < 1 {
		fmt.Fprintln(os.Stderr, "demo: -kill must be 1 to 3; -members and -partitions must be at least 1")
		return 2
	}
	// Children are signalled when the thread that started them exits, so pin this goroutine to a
	// thread for the life of the process.
	runtime.LockOSThread()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	r, dir, err := run(ctx, o)
	if err != nil {
		fmt.Fprintf(os.Stderr, "demo: %v\n", err)
		fmt.Fprintf(os.Stderr, "demo: logs are in %s\n", dir)
		return 1
	}
	r.print(os.Stdout)
	if r.bad() || len(r.faults) > 0 {
		fmt.Printf("FAILED. Logs are in %s\n", dir)
		return 1
	}
	if !o.keep && o.dir == "" {
		if err := os.RemoveAll(dir); err != nil {
			fmt.Fprintf(os.Stderr, "demo: %v\n", err)
		}
	}
	return 0
}

func run(ctx context.Context, o options) (res result, dir string, err error) {
	if dir = o.dir; dir == "" {
		if dir, err = os.MkdirTemp("", "barnabas-demo-"); err != nil {
			return res, dir, err
		}
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return res, dir, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return res, dir, err
	}
	o.dir = dir
	if o.bin, err = filepath.Abs(o.bin); err != nil {
		return res, dir, err
	}
	in, err := goSources(ctx, o.limit)
	if err != nil {
		return res, dir, err
	}
	fmt.Printf("input: %s lines in %s Go files, %.1f MB, the longest %s bytes, %s empty\n", comma(in.lines), comma(int64(len(in.files))),
		float64(in.bytes)/1e6, comma(in.longest), comma(in.empty))
	d := &demo{options: o, ledger: newLedger(o.partitions, o.members+1, int(in.lines))}
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		d.stopAll()
	}()
	res, err = d.play(ctx, in)
	return res, dir, err
}

// play starts the cluster and the clients, runs the workload and collects the result.
func (d *demo) play(ctx context.Context, in *input) (res result, err error) {
	begin := time.Now()
	if err := d.startCluster(ctx); err != nil {
		return res, err
	}
	kind := chooseMembers(d.bin, d.tools)
	d.kind, res.kind = kind, kind.name
	fmt.Printf("cluster: %s, ZooKeeper port %s; members: %d %s\n", d.kafka(), d.zookeeper(), d.options.members, kind.name)
	for i := range d.options.members {
		if err := d.startMember(ctx, i); err != nil {
			return res, err
		}
	}
	if _, err := d.waitSettled(ctx, d.options.members); err != nil {
		return res, err
	}
	produced := make(chan error, 1)
	d.wg.Go(func() {
		var err error
		res.produced, err = d.produce(ctx, in)
		produced <- err
	})
	if err := d.watch(ctx, in.lines, produced); err != nil {
		return res, err
	}
	shares, err := d.shares()
	if err != nil {
		d.addFault(fmt.Errorf("read the owners: %w", err))
	}
	res.shares = sharesText(shares)
	res.interrupted, res.others = d.interrupted, d.options.members-1
	d.stopMembers()
	res.totals = d.ledger.total()
	res.took = time.Since(begin)
	d.mu.Lock()
	res.faults = d.faults
	d.mu.Unlock()
	return res, nil
}

func (d *demo) spawn(name string, cmd *exec.Cmd) (*process, error) {
	p, err := spawn(d.dir, name, cmd)
	if err == nil {
		d.children = append(d.children, p)
	}
	return p, err
}

// addFault records an error that fails the run without stopping it.
func (d *demo) addFault(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults = append(d.faults, err)
}

func (d *demo) zookeeper() string {
	if d.zookeeperAt != "" {
		return d.zookeeperAt
	}
	var out []string
	for _, n := range d.cluster.Nodes {
		out = append(out, n.ZooKeeper)
	}
	return strings.Join(out, ",")
}

func (d *demo) kafka() string {
	if d.brokers != "" {
		return d.brokers
	}
	var out []string
	for _, n := range d.cluster.Nodes {
		out = append(out, n.Kafka)
	}
	return strings.Join(out, ",")
}

func (d *demo) startCluster(ctx context.Context) error {
	replicas := 3
	if d.brokers == "" {
		if err := d.startDev(ctx); err != nil {
			return err
		}
	} else {
		replicas = min(3, strings.Count(d.brokers, ",")+1)
	}
	out, err := exec.CommandContext(ctx, d.bin, "topic", "create", topic, "-b", d.kafka(), "--partitions", strconv.Itoa(d.partitions),
		"--replication-factor", strconv.Itoa(replicas), "--config", "max.message.bytes=4194304").CombinedOutput()
	if err != nil {
		return fmt.Errorf("create the topic: %w: %s", err, out)
	}
	d.zk, _, err = zk.Connect(strings.Split(d.zookeeper(), ","), 20*time.Second, zk.WithLogInfo(false), zk.WithLogger(quiet{}))
	return err
}

// quiet discards go-zookeeper's log messages about the killed broker. Failures surface as errors.
type quiet struct{}

func (quiet) Printf(string, ...any) {}

// startDev starts three brokers and waits until they are ready.
func (d *demo) startDev(ctx context.Context) error {
	dir := filepath.Join(d.dir, "cluster")
	cmd := exec.Command(d.bin, "dev",
		"--nodes", "3",
		"--dir", dir,
		"--no-object-store",
		"--kafka-port", strconv.Itoa(d.kafkaPort),
		"--zk-port", strconv.Itoa(d.zkPort),
		"--admin-port", strconv.Itoa(d.admin),
		"--cluster-port", strconv.Itoa(d.peers),
	)
	var err error
	if d.dev, err = d.spawn("dev", cmd); err != nil {
		return err
	}
	d.wg.Go(d.dev.wait)
	for {
		if d.cluster, err = devcluster.Read(dir); err == nil {
			return nil
		}
		if !errors.Is(err, os.ErrNotExist) {
			return err
		}
		if err := d.anyEnded(); err != nil {
			return err
		}
		if !clock.Sleep(ctx, 50*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// produce runs `barnabas produce` and records its acks in the ledger.
func (d *demo) produce(ctx context.Context, in *input) (s produceSummary, err error) {
	acksR, acksW, err := os.Pipe()
	if err != nil {
		return s, err
	}
	cmd := exec.Command(d.bin, "produce",
		"-b", d.kafka(),
		"--topic", topic,
		"--key", "number",
		"--keep-cr",
		"--max-message-bytes", "2097152",
		"--acks-file", "/dev/fd/3",
		"-o", "json",
	)
	cmd.ExtraFiles = []*os.File{acksW}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return s, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return s, err
	}
	p, err := d.spawnLocked("produce", cmd)
	acksW.Close()
	if err != nil {
		acksR.Close()
		return s, err
	}
	stop := context.AfterFunc(ctx, func() { _ = p.cmd.Process.Signal(syscall.SIGTERM) })
	defer stop()
	var readers sync.WaitGroup
	var ackErr, outErr error
	var text []byte
	readers.Go(func() {
		defer acksR.Close()
		ackErr = eachLine(acksR, func(line []byte) {
			if partition, offset, key, ok := parseAck(line); ok {
				d.ledger.ack(partition, offset, key)
			} else {
				d.addFault(fmt.Errorf("malformed ack: %q", line))
			}
		})
	})
	readers.Go(func() { text, outErr = io.ReadAll(stdout) })
	feedErr := in.feed(ctx, d.limit, stdin, d.ledger)
	stdin.Close()
	readers.Wait()
	p.wait()
	if err := errors.Join(ackErr, outErr); err != nil {
		return s, err
	}
	if p.err != nil {
		return s, fmt.Errorf("produce: %w (%v)\n%s", p.err, feedErr, p.tail())
	}
	if feedErr != nil {
		return s, fmt.Errorf("feed produce: %w", feedErr)
	}
	return s, json.Unmarshal(text, &s)
}

// watch shows progress, kills a broker once a third of the lines are acknowledged, and restarts it
// at two thirds, when it also replaces a consumer. It returns when all acknowledged lines have been
// received, or after a minute without progress.
func (d *demo) watch(ctx context.Context, lines int64, produced <-chan error) error {
	show := newShow(lines)
	defer show.end()
	var victim devcluster.Node
	killed, restarted, replaced, finished := false, false, false, false
	if d.dev == nil {
		killed, restarted = true, true // never kill a broker of an existing cluster
	} else {
		victim = d.cluster.Nodes[d.kill-1]
	}
	last, lastChange := int64(0), time.Now()
	const patience = time.Minute
	for {
		select {
		case err := <-produced:
			if err != nil {
				return err
			}
			finished = true
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(100 * time.Millisecond):
		}
		if err := d.anyEnded(); err != nil {
			return err
		}
		sent, acked, received := d.ledger.counts()
		if !killed && acked >= lines/3 {
			killed = true
			show.event("SIGKILL to broker %d (pid %d)", victim.ID, victim.PID)
			if err := syscall.Kill(victim.PID, syscall.SIGKILL); err != nil {
				return fmt.Errorf("kill broker %d: %w", victim.ID, err)
			}
		}
		if killed && !restarted && acked >= 2*lines/3 {
			restarted = true
			show.event("restarting broker %d", victim.ID)
			if err := d.restartBroker(victim); err != nil {
				return err
			}
		}
		if !replaced && acked >= 2*lines/3 {
			replaced = true
			show.event("replacing consumer m1 with m%d", d.options.members+1)
			var err error
			if d.interrupted, err = d.replaceMember(ctx); err != nil {
				return fmt.Errorf("replace a consumer: %w", err)
			}
		}
		show.update(sent, acked, received)
		if n := acked + received; n != last {
			last, lastChange = n, time.Now()
		}
		if finished && received >= acked || time.Since(lastChange) > patience {
			if !finished {
				return fmt.Errorf("nothing was acked or received for %s: %s acked, %s received", patience, comma(acked), comma(received))
			}
			return nil
		}
	}
}

func (d *demo) restartBroker(n devcluster.Node) error {
	p, err := d.spawn(fmt.Sprintf("broker-%d-again", n.ID), exec.Command(d.bin, "server", "--config", n.Config))
	if err != nil {
		return err
	}
	d.restart = p
	d.wg.Go(p.wait)
	return nil
}

// spawnLocked starts a child from a goroutine other than play's. It locks the goroutine to its OS
// thread, which must outlive the child.
func (d *demo) spawnLocked(name string, cmd *exec.Cmd) (*process, error) {
	runtime.LockOSThread() // produce's goroutine returns only after the child's end
	return spawn(d.dir, name, cmd)
}

// anyEnded returns an error if a child has exited unexpectedly.
func (d *demo) anyEnded() error {
	for _, p := range d.children {
		if p.ended() && !p.stopped {
			return fmt.Errorf("%s exited: %v\n%s", p.name, p.err, p.tail())
		}
	}
	return nil
}

func (d *demo) stopMembers() {
	var wg sync.WaitGroup
	for _, p := range d.members {
		wg.Go(func() {
			if err := p.stop(syscall.SIGTERM, 30*time.Second); err != nil {
				d.addFault(fmt.Errorf("%s: %w\n%s", p.name, err, p.tail()))
			}
		})
	}
	wg.Wait()
	d.members = nil
}

// stopAll ends what still runs, members first.
func (d *demo) stopAll() {
	d.stopMembers()
	if d.zk != nil {
		d.zk.Close()
	}
	if d.restart != nil {
		_ = d.restart.stop(syscall.SIGTERM, 30*time.Second)
	}
	if d.dev != nil {
		_ = d.dev.stop(syscall.SIGTERM, 60*time.Second)
	}
	d.wg.Wait()
}

func (r result) print(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', tabwriter.AlignRight)
	row := func(name string, value any, note string) { fmt.Fprintf(w, "%s\t%v\t\n", name+note, value) }
	fmt.Fprintln(out)
	row("lines sent", comma(r.sent), "")
	row("lines acked", comma(r.acked), "")
	row("lines received", comma(r.received), "")
	row("lost", comma(r.lost), " (acked and not received)")
	row("keys at two offsets", comma(r.keysTwice), "")
	row("corrupt or never sent", comma(r.corrupt+r.unknownRecords+r.contradictory), "")
	row("redelivered", comma(r.redelivered), " (same offset)")
	row("longest produce stall", fmt.Sprintf("%.3f s", r.produced.LongestStallSeconds), "")
	row(
		"produce",
		fmt.Sprintf("%.1f s, %s lines/s", r.produced.Seconds, comma(int64(float64(r.produced.Acked)/max(r.produced.Seconds, 0.001)))),
		"",
	)
	for i, n := range r.members {
		row(fmt.Sprintf("received by m%d", i+1), comma(n), "")
	}
	row("partitions per member", r.shares, "")
	row("other consumers interrupted", fmt.Sprintf("%d of %d", r.interrupted, r.others), " (by replacing one)")
	row("total time", r.took.Round(100*time.Millisecond), "")
	w.Flush()
	if r.firstFault != "" {
		fmt.Fprintf(out, "first violation: %s\n", r.firstFault)
	}
	for _, err := range r.faults {
		fmt.Fprintf(out, "error: %v\n", err)
	}
}
