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
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/cli/devcluster"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// options are the command line.
type options struct {
	bin, tools, dir                 string
	members, partitions             int
	limit                           int64
	kafkaPort, zkPort, admin, peers int
	kill                            int // the broker that is killed
	keep                            bool
	brokers, zookeeper              string // addresses of an existing cluster; otherwise startCluster sets them
}

// demo is one run. A member is one of its consumers, and a member's share is the partitions that it owns.
// Only play's goroutine changes servers and members. mu guards faults.
type demo struct {
	options
	cluster devcluster.Cluster  // empty for an existing cluster
	servers []*testtool.Process // `barnabas dev`, and the killed broker after its restart
	members []*testtool.Process // those that have not been stopped
	ledger  *ledger
	zk      *zk.Conn
	wg      sync.WaitGroup
	kind    memberKind

	interrupted int // other consumers that rebalanced when one was replaced

	mu     sync.Mutex
	faults []error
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
	flag.StringVar(&o.zookeeper, "zookeeper", "", "ZooKeeper servers of that cluster, without chroot")
	flag.BoolVar(&o.keep, "keep", false, "keep the directory after the run")
	flag.Parse()
	os.Exit(exit(o))
}

func exit(o options) int {
	if o.kill < 1 || o.kill > 3 || o.members < 1 || o.partitions < 1 {
		fmt.Fprintln(os.Stderr, "demo: -kill must be 1 to 3; -members and -partitions must be at least 1")
		return 2
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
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
	fmt.Printf("input: %s lines in %s Go files, %.1f MB, the longest %s bytes, %s empty\n", display.Thousands(in.lines), display.Thousands(int64(len(in.files))),
		float64(in.bytes)/1e6, display.Thousands(in.longest), display.Thousands(in.empty))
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
	d.kind = chooseMembers(d.bin, d.tools)
	fmt.Printf("cluster: %s, ZooKeeper port %s; members: %d %s\n", d.brokers, d.zookeeper, d.options.members, d.kind.name)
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

// addFault records an error that fails the run without stopping it.
func (d *demo) addFault(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults = append(d.faults, err)
}

// watch shows progress, kills a broker once a third of the lines are acknowledged, and restarts it
// at two thirds, when it also replaces a consumer. It returns when all acknowledged lines have been
// received, or after a minute without progress.
func (d *demo) watch(ctx context.Context, lines int64, produced <-chan error) error {
	show := newShow(lines)
	defer show.end()
	var victim devcluster.Node
	killed, restarted, replaced, finished := false, false, false, false
	if len(d.cluster.Nodes) == 0 {
		killed, restarted = true, true // never kill a broker of an existing cluster
	} else {
		victim = d.cluster.Nodes[d.kill-1]
	}
	last, lastChange := int64(0), time.Now()
	const stallLimit = time.Minute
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
			if err := d.startServer(fmt.Sprintf("broker-%d-again", victim.ID), "server", "--config", victim.Config); err != nil {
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
		if finished && received >= acked || time.Since(lastChange) > stallLimit {
			if !finished {
				return fmt.Errorf("nothing was acked or received for %s: %s acked, %s received", stallLimit, display.Thousands(acked), display.Thousands(received))
			}
			return nil
		}
	}
}

func (d *demo) stopMembers() {
	var wg sync.WaitGroup
	for _, p := range d.members {
		wg.Go(func() {
			if err := stop(p); err != nil {
				d.addFault(err)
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
	for _, p := range slices.Backward(d.servers) {
		_ = p.Stop(time.Minute) // the verdict is about the clients, and the log tells how a server ended
	}
	d.wg.Wait()
}
