//go:build release

// CI leaves out tests that run external clients against broker processes in real time.

package groups

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/proxy"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// oldMembers runs 0.8.2.2 high-level consumers, one per process, that join on command.
type oldMembers struct {
	t     *testing.T
	topic string
	files map[string]string // by process
	procs map[string]*consumers.Member
	check *consumers.Group
}

func startOldMembers(t *testing.T, to fixture.Target, topic string, timeout time.Duration, names ...string) *oldMembers {
	t.Helper()
	o := &oldMembers{t: t, topic: topic, files: map[string]string{}, procs: map[string]*consumers.Member{}, check: &consumers.Group{ID: topic, Name: topic, UsesZooKeeper: true}}
	d := consumers.HighLevel("0.8.2.2", testtool.Kafka082)
	d.Idle, d.Session = true, timeout
	for _, name := range names {
		m := d.Start(t, to, topic, topic, name)
		o.procs[name], o.files[name] = m, m.File
	}
	for _, m := range o.procs {
		testtool.Eventually(t, fixture.StepTimeout, func() error {
			if _, others := m.Received(t); len(others) == 0 {
				return fmt.Errorf("%s is not ready", m.Name)
			}
			return nil
		})
	}
	return o
}

// join has a process join under a member's name.
func (o *oldMembers) join(process, name string) {
	o.t.Helper()
	if _, err := fmt.Fprintf(o.procs[process].Stdin, "join %s\n", name); err != nil {
		o.t.Fatal(err)
	}
}

// events returns a process's output lines for the given event.
func (o *oldMembers) events(process, word string) (found []string) {
	_, others := o.procs[process].Received(o.t)
	for _, line := range others {
		if strings.Contains(line, `"event":"`+word+`"`) {
			found = append(found, line)
		}
	}
	return found
}

// ephemerals maps the paths of the group's ephemeral znodes to their session IDs.
func ephemerals(conn *zk.Conn, group, topic string) (map[string]int64, error) {
	all := map[string]int64{}
	for _, dir := range []string{"/consumers/" + group + "/ids", "/consumers/" + group + "/owners/" + topic} {
		names, _, err := conn.Children(dir)
		if err != nil && !errors.Is(err, zk.ErrNoNode) {
			return nil, err
		}
		for _, name := range names {
			_, stat, err := conn.Get(dir + "/" + name)
			if err == nil {
				all[dir+"/"+name] = stat.EphemeralOwner
			} else if !errors.Is(err, zk.ErrNoNode) {
				return nil, err
			}
		}
	}
	return all, nil
}

// nodes calls ephemerals until it succeeds.
func nodes(t *testing.T, conn *zk.Conn, group, topic string) (all map[string]int64) {
	t.Helper()
	testtool.Eventually(t, fixture.StepTimeout, func() (err error) {
		all, err = ephemerals(conn, group, topic)
		return err
	})
	return all
}

// One of three high-level consumers is killed and restarts with the same ID before its session
// expires. After the expiry every partition has exactly one owner, and all records are consumed.
func TestOldMemberKilledAndBack(t *testing.T) {
	t.Parallel()
	const topic, timeout = "back", 6 * time.Second
	to := fixture.SharedTarget(t)
	conn := fixture.DialZK(t, strings.Split(to.ZooKeeper, ",")...)
	admin := kadm.NewClient(harness.Client(t, to.Brokers))
	harness.CreateTopic(t, to.Brokers, topic, fixture.Partitions, to.Replicas, nil)
	fixture.Fill(t, to.Brokers, topic, 0, fixture.PerPartition)
	o := startOldMembers(t, to, topic, timeout, "a", "b", "c", "a again")
	watch := observe(t, to.ZooKeeper, topic, topic, o.files)
	for _, name := range []string{"a", "b", "c"} {
		o.join(name, name)
	}
	testtool.Eventually(t, fixture.StepTimeout, func() error { return o.check.CheckAssigned(conn, admin, 3) })
	testtool.Eventually(t, fixture.StepTimeout, func() error { return o.check.CheckCommitted(admin, fixture.PerPartition) })
	old := nodes(t, conn, topic, topic)["/consumers/"+topic+"/ids/"+topic+"_a"]
	if old == 0 {
		t.Fatal("the member to kill has no registration znode")
	}
	killed := time.Now()
	o.procs["a"].Killed = true
	o.procs["a"].Kill()
	o.join("a again", "a")
	fixture.Fill(t, to.Brokers, topic, fixture.PerPartition, 2*fixture.PerPartition)
	testtool.Eventually(t, fixture.StepTimeout, func() error {
		all, err := ephemerals(conn, topic, topic)
		if err != nil {
			return err
		}
		for path, session := range all {
			if session == old {
				return fmt.Errorf("%s of the killed member's session is still there", path)
			}
		}
		return o.check.CheckAssigned(conn, admin, 3)
	})
	t.Logf("all partitions reassigned %v after the kill, session timeout %v; %d failed rebalances of the restarted member",
		time.Since(killed).Round(10*time.Millisecond), timeout, len(o.events("a again", "failed")))
	if gaveUp := o.events("a again", "gaveup"); len(gaveUp) > 0 {
		t.Errorf("the restarted member exhausted its rebalance retries: %v", gaveUp)
	}
	testtool.Eventually(t, fixture.StepTimeout, func() error {
		return o.check.CheckReceived(t, 0, 2*fixture.PerPartition, o.procs["a"], o.procs["b"], o.procs["c"], o.procs["a again"])
	})
	for _, f := range append(watch.verify(2*timeout), gaps(t, o)...) {
		t.Error(f)
	}
}

// gaps reports offsets that a member skipped between two rebalances.
func gaps(t *testing.T, o *oldMembers) (faults []check.Fault) {
	for name, m := range o.procs {
		lines, err := consumers.ReadLines(m.File, 0)
		if err != nil {
			t.Fatal(err)
		}
		next := map[int32]int64{}
		for line := range bytes.Lines(lines) {
			if bytes.Contains(line, []byte(`"event":"attempt"`)) {
				clear(next) // it resumes from the committed offsets
			}
			r, _, ok := consumers.ParseRecord(line)
			if !ok {
				continue
			}
			if want, known := next[r.Partition]; known && r.Offset > want {
				faults = append(faults, check.Fault{Rule: "gap", What: fmt.Sprintf("%s read offset %d of partition %d after %d", name, r.Offset, r.Partition, want-1)})
			}
			next[r.Partition] = r.Offset + 1
		}
	}
	return faults
}

// Consumers lose the ZooKeeper port for 10 s but still reach the Kafka port. Sessions of 30 s
// survive and see the changes they missed. Sessions of 5 s expire, and their consumers register
// again.
func TestOldMembersCutOff(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 3})
	net := proxy.New()
	t.Cleanup(net.Close)
	var through []string
	for _, n := range c.Nodes {
		addr, err := net.Add("zookeeper", n.Name, n.ZooKeeper, proxy.Always("consumers"))
		if err != nil {
			t.Fatal(err)
		}
		through = append(through, addr)
	}
	to := fixture.Target{Cluster: c, Brokers: c.Brokers(), Bootstrap: c.Bootstrap(), ZooKeeper: strings.Join(through, ","), Replicas: 3}
	conn := fixture.DialZK(t, fixture.ZKAddrs(c)...)
	admin := kadm.NewClient(harness.Client(t, to.Brokers))
	groups := map[string]*oldMembers{}
	for topic, timeout := range map[string]time.Duration{"long": 30 * time.Second, "twice": 5 * time.Second} {
		harness.CreateTopic(t, to.Brokers, topic, fixture.Partitions-2, to.Replicas, nil)
		groups[topic] = startOldMembers(t, to, topic, timeout, "a", "b")
		for name := range groups[topic].procs {
			groups[topic].join(name, name)
		}
	}
	owned := func(topic string, partitions int) error {
		held, err := consumers.ZnodeOwners(conn, topic, topic)
		members := map[string]bool{}
		for _, o := range held {
			members[o] = true
		}
		if err == nil && (len(held) != partitions || len(members) != 2) {
			err = fmt.Errorf("%s: %d partitions of %d are held, by %d members of 2", topic, len(held), partitions, len(members))
		}
		return err
	}
	before := map[string]map[string]int64{}
	for topic := range groups {
		testtool.Eventually(t, fixture.StepTimeout, func() error { return owned(topic, fixture.Partitions-2) })
		before[topic] = nodes(t, conn, topic, topic)
	}
	for _, n := range c.Nodes {
		net.Isolate("consumers", n.Name)
	}
	cut := time.Now()
	for topic := range groups { // a change that they must learn of
		ctx, cancel := context.WithTimeout(context.Background(), harness.StartLimit)
		if _, err := admin.CreatePartitions(ctx, 2, topic); err != nil {
			t.Fatal(err)
		}
		cancel()
	}
	testtool.Eventually(t, fixture.StepTimeout, func() error {
		left, err := ephemerals(conn, "twice", "twice")
		if err == nil && len(left) > 0 {
			err = fmt.Errorf("sessions with a 5 s timeout have not expired: %v", left)
		}
		return err
	})
	t.Logf("sessions with a 5 s timeout expired %v after the network partition", time.Since(cut).Round(10*time.Millisecond))
	time.Sleep(time.Until(cut.Add(10 * time.Second))) // the fault
	net.Heal()
	away := time.Since(cut)
	for topic := range groups {
		for _, b := range to.Brokers {
			harness.AwaitLeaders(t, b, topic, fixture.Partitions)
		}
		testtool.Eventually(t, fixture.StepTimeout, func() error { return owned(topic, fixture.Partitions) })
		fixture.Fill(t, to.Brokers, topic, 0, fixture.PerPartition)
	}
	for path, session := range nodes(t, conn, "long", "long") {
		if was, ok := before["long"][path]; ok && strings.Contains(path, "/ids/") && was != session && away < 18*time.Second {
			t.Errorf("%s: session %x was replaced by %x after an outage shorter than its timeout", path, was, session)
		}
	}
	for path, session := range nodes(t, conn, "twice", "twice") {
		if was, ok := before["twice"][path]; ok && was == session {
			t.Errorf("%s still belongs to expired session %x", path, was)
		}
	}
	for _, o := range groups {
		testtool.Eventually(t, fixture.StepTimeout, func() error { return o.check.CheckReceived(t, 0, fixture.PerPartition, o.procs["a"], o.procs["b"]) })
	}
}
