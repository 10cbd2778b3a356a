//go:build release

package migration

import (
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// operator runs the guides' commands on a migrated cluster, which has the topic orders and the group readers.
type operator struct {
	*scenario
	written, unread map[string]bool // the values in orders, and those that readers has not read
	options         []kgo.Opt       // of the producer and the consumers
	without         []string        // flags of the dry run and the rollback
}

// switchedCluster has one replica of everything, as with the server.properties that Kafka ships.
func switchedCluster(t *testing.T, layout reference.Layout) *operator {
	s := &scenario{binary: harness.Binary(t, false), began: time.Now()}
	c := newCluster(t, layout, false, "offsets.topic.replication.factor=1", "log.flush.start.offset.checkpoint.interval.ms=1000")
	s.clients = &clients{cluster: c}
	t.Cleanup(s.killDetached)
	var assignment [][]int
	for p := range 6 {
		assignment = append(assignment, []int{p % layout.Brokers})
	}
	s.declare("orders", assignment, object{})
	s.startKafka()
	o := &operator{scenario: s, written: map[string]bool{}, unread: map[string]bool{}}
	o.produce()
	o.readAs("readers", o.unread)
	s.must(os.WriteFile(filepath.Join(s.Dir, "secret"), []byte(rand.Text()), 0o600))
	for _, h := range s.Brokers {
		for _, dir := range h.LogDirs { // the switch would wait half a minute for Kafka to fill the file
			s.must(os.RemoveAll(filepath.Join(dir, "log-start-offset-checkpoint")))
		}
	}
	s.run(s.Hosts, "prepare")
	s.run(s.Hosts, "switch", "--yes", "--skip-rehearsal", patient)
	o.produce()
	o.readAs("readers", o.unread)
	s.say("Switched")
	return o
}

// produce writes to every partition with acks=all.
func (o *operator) produce() {
	o.t.Helper()
	client := o.client(o.options...)
	defer client.Close()
	var records []*kgo.Record
	for n := range 60 {
		value := fmt.Sprint(len(o.written))
		o.written[value], o.unread[value] = true, true
		records = append(records, &kgo.Record{Topic: "orders", Partition: int32(n % len(o.topics["orders"])), Value: []byte(value)})
	}
	o.must(client.ProduceSync(o.context(), records...).FirstErr())
}

// readAs requires that a group reads exactly the values in want, and can commit. It empties want.
func (o *operator) readAs(group string, want map[string]bool) {
	o.t.Helper()
	client := o.client(append(o.options, kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())...)
	defer client.Close()
	for ctx := o.context(); len(want) > 0; {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			o.t.Fatalf("the group %s has not read %d records", group, len(want))
		}
		for _, r := range fetches.Records() {
			if !want[string(r.Value)] {
				o.t.Fatalf("the group %s has read %s again, at offset %d of partition %d", group, r.Value, r.Offset, r.Partition)
			}
			delete(want, string(r.Value))
		}
	}
	o.must(client.CommitUncommittedOffsets(o.context()))
}

// rollBackAndRead returns the report of the first host.
func (o *operator) rollBackAndRead(hosts []*reference.Host) string {
	o.t.Helper()
	for _, h := range hosts {
		o.expectDryRun(h, passes)
	}
	o.say("Rolling back")
	report := o.run(hosts, "rollback", slices.Concat(o.rollbackFlags(), o.without, []string{patient})...)
	o.produce()
	o.readAs("readers", o.unread)
	o.readAs("newcomers", maps.Clone(o.written))
	return report
}

// The outcomes of a dry run.
const passes, blocks = true, false

// expectDryRun returns the output, which must satisfy expectText.
func (o *operator) expectDryRun(h *reference.Host, outcome bool, texts ...string) string {
	o.t.Helper()
	out, err := o.command(h, "rollback", append([]string{"--dry-run"}, o.without...)...).CombinedOutput()
	o.t.Logf("the dry run on host %d:\n%s", h.ID, out)
	if (err == nil) != outcome {
		o.t.Fatalf("the dry run should pass: %v; got %v", outcome, err)
	}
	o.expectText(string(out), texts...)
	return string(out)
}

// expectText requires each text in an output, or its absence if it begins with an exclamation mark.
func (o *operator) expectText(output string, texts ...string) {
	o.t.Helper()
	for _, text := range texts {
		part, mustBeAbsent := strings.CutPrefix(text, "!")
		if strings.Contains(output, part) == mustBeAbsent {
			o.t.Fatalf("the output does not satisfy %q:\n%s", text, output)
		}
	}
}

// cliCommand addresses the first broker. Its input is a password.
func (o *operator) cliCommand(line string) *exec.Cmd {
	h := o.Brokers[0]
	address := []string{"--bootstrap-server", h.Addr(h.Ports.Kafka)}
	if line == "cluster token" || line == "cluster certify" {
		address = []string{"--admin", h.Addr(h.Ports.Admin)}
	}
	cmd := exec.Command(o.binary, append(strings.Fields(line), address...)...)
	cmd.Env, cmd.Stdin = []string{}, strings.NewReader(userPassword+"\n")
	return cmd
}

func (o *operator) cli(line string) string {
	o.t.Helper()
	o.say("barnabas %s", line)
	p := o.Start(o.t.TempDir(), "cli", o.cliCommand(line))
	err := p.WaitFor(timeout)
	if err != nil {
		o.t.Fatalf("%v:\n%s", err, p.Tail(100))
	}
	return p.Tail(100)
}

// configure appends settings to a host's file, where they override earlier ones. It returns the previous content.
func (o *operator) configure(h *reference.Host, settings ...string) []byte {
	before, err := os.ReadFile(h.Config)
	o.must(err)
	o.must(os.WriteFile(h.Config, fmt.Appendf(nil, "%s\n%s\n", before, strings.Join(settings, "\n")), 0o644))
	return before
}

func (o *operator) stop(h *reference.Host, signal syscall.Signal) {
	node := "server --config " + h.Config
	o.signal(signal, node)
	o.eventually(func() error {
		if pids := o.processes(node); pids != nil {
			return fmt.Errorf("the node %v still runs", pids)
		}
		return nil
	})
}

// lostOffsets matches the remedy for a partition of the read-only export of the offsets, which has only one replica here.
var lostOffsets = regexp.MustCompile(`topic elect __consumer_offsets:\S+ --unclean`)

// startNode returns when a rolling restart may continue.
func (o *operator) startNode(h *reference.Host, flags ...string) {
	o.t.Helper()
	node := o.Start(h.Dir, "barnabas", o.command(h, "server", flags...))
	o.eventually(func() error {
		if !node.Alive() {
			o.t.Fatalf("%s:\n%s", node.Log, node.Tail(20))
		}
		out, err := exec.Command(o.binary, "cluster", "health", "--insync", "--admin", h.Addr(h.Ports.Admin)).CombinedOutput()
		election := lostOffsets.Find(out)
		if election != nil {
			o.cli(string(election) + " --yes")
		}
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

func (o *operator) restart(h *reference.Host) {
	o.stop(h, syscall.SIGTERM)
	o.startNode(h)
}

func (o *operator) empty(dir string) {
	o.must(os.RemoveAll(dir))
	o.must(os.Mkdir(dir, 0o755))
}

func (o *operator) awaitFenced(h *reference.Host) {
	admin := kadm.NewClient(o.client(kgo.SeedBrokers(o.Bootstrap()[0])))
	defer admin.Close()
	o.eventually(func() error {
		brokers, err := admin.ListBrokers(o.context())
		if err != nil || slices.Contains(brokers.NodeIDs(), int32(h.ID)) {
			return fmt.Errorf("the brokers are %v (%v)", brokers.NodeIDs(), err)
		}
		return nil
	})
}

func (o *operator) joinFlags() []string {
	return strings.Fields(regexp.MustCompile(`--join \S+ --token \S+`).FindString(o.cli("cluster token")))
}

// addNode copies the first broker's configuration to a new host.
func (o *operator) addNode(node int, settings ...string) *reference.Host {
	first := o.Brokers[0]
	h := &reference.Host{ID: node, IP: fmt.Sprint("127.0.0.", 11+node), Ports: first.Ports, Dir: filepath.Join(o.Dir, fmt.Sprint("host", node))}
	h.Config = filepath.Join(h.Dir, "server.properties")
	original, err := os.ReadFile(first.Config)
	o.must(err)
	o.must(os.Mkdir(h.Dir, 0o755))
	o.must(os.WriteFile(h.Config, original, 0o644))
	o.configure(h, append(settings, fmt.Sprint("broker.id=", node), "log.dirs="+filepath.Join(h.Dir, "logs"),
		"listeners=PLAINTEXT://"+h.Addr(h.Ports.Kafka), fmt.Sprint("cluster.port=", h.Ports.Cluster),
		fmt.Sprint("admin.port=", h.Ports.Admin), "zookeeper.port=-1")...)
	o.startNode(h, o.joinFlags()...)
	return h
}
