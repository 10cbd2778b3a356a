package consumers

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// mixedPartitions is how many partitions the topic of a mixed group has.
const mixedPartitions = 12

// MixedSession is a session timeout long enough that a slow machine causes no expiry, and hence no
// duplicates.
const MixedSession = 20 * time.Second

// MixedGroup is a group with members of several kinds, under load. Its "old" members are ZooKeeper-based,
// and its "new" ones use the Kafka protocol. Between StartLoad and Finish, two goroutines sample who owns
// each partition (seen) and who receives its records (receipts). Finish compares the two.
type MixedGroup struct {
	T        *testing.T
	Target   fixture.Target
	ID       string
	conn     *zk.Conn
	adminMu  sync.Mutex
	admin    *kadm.Client
	history  check.History
	Producer *harness.Producer
	old      *Member            // one process hosts all ZooKeeper-based consumers
	olds     map[string]bool    // names of those that have joined
	All      map[string]*Member // by name, including stopped members
	live     map[string]*Member // running members started by Join

	mu       sync.Mutex
	files    []*memberFile
	grew     time.Time       // when a member last wrote output
	silent   time.Duration   // longest time without member output
	longest  time.Duration   // longest such gap that was followed by a record
	seen     check.Sightings // sampled partition owners
	receipts []check.Receipt
	control  *MixedGroup // optional undisturbed group that measures stalls caused by the machine
	stop     chan struct{}
	watched  sync.WaitGroup
}

// NewMixedGroup creates the topic id for an empty group of the same name.
func NewMixedGroup(t *testing.T, to fixture.Target, id string) *MixedGroup {
	g := &MixedGroup{
		T:      t,
		Target: to,
		ID:     id,
		conn:   fixture.DialZK(t, strings.Split(to.ZooKeeper, ",")...),
		admin:  kadm.NewClient(harness.Client(t, to.Brokers)),
		seen:   check.Sightings{Topic: id},
		olds:   map[string]bool{},
		All:    map[string]*Member{},
		live:   map[string]*Member{},
		stop:   make(chan struct{}),
	}
	harness.CreateTopic(t, to.Brokers, id, mixedPartitions, to.Replicas, nil)
	return g
}

// StartOld starts the JVM that hosts the consumers of JoinOld.
func (g *MixedGroup) StartOld() {
	// A consumer that leaves during a rebalance first fails four attempts, so shorten the 2 s backoff.
	d := HighLevel("0.8.2.2", testtool.Kafka082, "rebalance.backoff.ms=400")
	d.Idle, d.Session = true, MixedSession
	g.old = d.Start(g.T, g.Target, g.ID, g.ID, "old")
	g.All["old"] = g.old
	g.follow(g.old, false)
	g.Until("the old consumers' process is ready", func() error {
		if _, others := g.old.Received(g.T); len(others) == 0 {
			return errors.New("not yet")
		}
		return nil
	})
}

// Until polls check until it succeeds. It fails the test on a timeout, or if a running member exits.
func (g *MixedGroup) Until(what string, check func() error) {
	g.T.Helper()
	begun := time.Now()
	testtool.Eventually(g.T, fixture.StepTimeout, func() error {
		for name, m := range g.live {
			if !m.Alive() {
				g.T.Fatalf("%s has ended:\n%s", name, m.Tail(30))
			}
		}
		if err := check(); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		return nil
	})
	g.T.Logf("%s after %v", what, time.Since(begun).Round(100*time.Millisecond))
}

// StartLoad starts a producer, and samples partition owners and member output until Finish.
func (g *MixedGroup) StartLoad() {
	g.Producer = harness.Produce(g.T, g.Target.Brokers, g.ID, &g.history, harness.ProducerOptions{Interval: 2 * time.Millisecond,
		Opts: []kgo.Opt{kgo.ProducerBatchCompression(kgo.NoCompression())}}) // kafka-node is installed without native codecs
	g.grew = time.Now()
	for _, watch := range []func(){g.watchFiles, g.watchOwners} {
		g.watched.Go(func() {
			tick := time.NewTicker(100 * time.Millisecond)
			defer tick.Stop()
			for {
				select {
				case <-g.stop:
					return
				case <-tick.C:
					watch()
				}
			}
		})
	}
}

// memberFile tracks the read position in a member's output file.
type memberFile struct {
	path  string
	owner string // empty if the lines name their consumer or it is unknown
	read  int64
}

// follow adds a member's output to the watched files. If named, its records are attributed to m.ID.
func (g *MixedGroup) follow(m *Member, named bool) {
	f := &memberFile{path: m.File}
	if named {
		f.owner = m.ID
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.files = append(g.files, f)
}

func (g *MixedGroup) watchFiles() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, f := range g.files {
		data, err := ReadLines(f.path, f.read)
		if len(data) == 0 || err != nil {
			continue
		}
		f.read += int64(len(data))
		g.grew = time.Now()
		type reader struct {
			owner     string
			partition int32
		}
		recorded := map[reader]bool{} // one receipt per owner and partition in each sample
		for line := range bytes.Lines(data) {
			r, member, ok := ParseRecord(line)
			if ok {
				g.longest = g.silent
			}
			at := reader{cmp.Or(member, f.owner), r.Partition}
			if ok && at.owner != "" && !recorded[at] {
				recorded[at] = true
				g.receipts = append(g.receipts, check.Receipt{Owner: at.owner, Topic: g.ID, Partition: at.partition, At: g.grew})
			}
		}
	}
	g.silent = max(g.silent, time.Since(g.grew))
}

// oldOwner is the consumer named in an owner znode, with the znode's creation zxid.
type oldOwner struct {
	name  string
	since int64
}

func (g *MixedGroup) oldOwners() (map[int32]oldOwner, error) {
	dir := "/consumers/" + g.ID + "/owners/" + g.ID
	names, _, err := g.conn.Children(dir)
	if errors.Is(err, zk.ErrNoNode) {
		return nil, nil
	}
	owners := map[int32]oldOwner{}
	for _, name := range names {
		var p int32
		if _, err := fmt.Sscan(name, &p); err != nil {
			return nil, err
		}
		data, stat, err := g.conn.Get(dir + "/" + name)
		if errors.Is(err, zk.ErrNoNode) {
			continue
		}
		if err != nil {
			return nil, err
		}
		who := strings.TrimSuffix(strings.TrimPrefix(string(data), g.ID+"_"), "-0")
		owners[p] = oldOwner{who, stat.Czxid}
	}
	return owners, err
}

// newOwners returns the Kafka-protocol owners of each partition according to the coordinator.
func (g *MixedGroup) newOwners() (map[int32][]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	g.adminMu.Lock()
	defer g.adminMu.Unlock()
	described, err := g.admin.DescribeConsumerGroups(ctx, g.ID)
	if err != nil { // the client would keep using its cached, dead coordinator
		g.admin = kadm.NewClient(harness.Client(g.T, g.Target.Brokers))
		return nil, err
	}
	err = described[g.ID].Err
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil, nil
	}
	owners := map[int32][]string{}
	for _, m := range described[g.ID].Members {
		if strings.HasPrefix(m.ClientHost, "zookeeper") {
			continue
		}
		for p := range m.Assignment[g.ID] {
			owners[p] = append(owners[p], m.ClientID)
		}
	}
	return owners, err
}

// watchOwners takes a consistent sample of all owners. It reads the owner znodes before and after
// querying the coordinator, and counts only those that did not change.
func (g *MixedGroup) watchOwners() {
	before, err := g.oldOwners()
	if err != nil {
		return
	}
	holders, err := g.newOwners()
	if err != nil {
		return
	}
	at := time.Now()
	if _, err := g.conn.Sync("/"); err != nil { // that node may be behind the coordinator
		return
	}
	after, err := g.oldOwners()
	if err != nil {
		return
	}
	if holders == nil {
		holders = map[int32][]string{}
	}
	for p, who := range before {
		if after[p] == who {
			holders[p] = append(holders[p], who.name)
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.seen.Saw(at, holders)
}

// CheckAssigned checks that all partitions are owned, by olds ZooKeeper-based and news
// Kafka-protocol members.
func (g *MixedGroup) CheckAssigned(olds, news int) error {
	ofOld, err := g.oldOwners()
	if err != nil {
		return err
	}
	ofNew, err := g.newOwners()
	if err != nil {
		return err
	}
	by := map[string][]int32{}
	for p, who := range ofOld {
		by[who.name] = append(by[who.name], p)
	}
	haveOld := len(by)
	for p, who := range ofNew {
		if len(who) > 1 {
			return fmt.Errorf("partition %d is held by %v", p, who)
		}
		by[who[0]] = append(by[who[0]], p)
	}
	if len(ofOld)+len(ofNew) != mixedPartitions || haveOld != olds || len(by)-haveOld != news {
		return fmt.Errorf("%d partitions are owned by %d old consumers, %d by %d others; want %d and %d owners of %d: %v",
			len(ofOld), haveOld, len(ofNew), len(by)-haveOld,
			olds, news, mixedPartitions, by)
	}
	return nil
}

// JoinOld starts ZooKeeper-based consumers in the JVM of StartOld.
func (g *MixedGroup) JoinOld(names ...string) {
	for _, name := range names {
		if _, err := fmt.Fprintf(g.old.Stdin, "join %s\n", name); err != nil {
			g.T.Fatal(err)
		}
		g.olds[name] = true
	}
}

func (g *MixedGroup) LeaveOld(name string) {
	if _, err := fmt.Fprintf(g.old.Stdin, "leave %s\n", name); err != nil {
		g.T.Fatal(err)
	}
	delete(g.olds, name)
}

// Join starts one member of the given client for each name.
func (g *MixedGroup) Join(d Client, names ...string) {
	d.Session = cmp.Or(d.Session, MixedSession)
	for _, name := range names {
		m := d.Start(g.T, g.Target, g.ID, g.ID, name)
		g.All[name], g.live[name] = m, m
		g.follow(m, !d.UsesZooKeeper)
	}
}

// JoinUnnamed is Join for a member whose client ID may differ from its name. Its records count as
// received, but are not compared with the partitions' owners.
func (g *MixedGroup) JoinUnnamed(d Client, name string) {
	d.Session = cmp.Or(d.Session, MixedSession)
	m := d.Start(g.T, g.Target, g.ID, g.ID, name)
	g.All[name], g.live[name] = m, m
	g.follow(m, false)
}

// Leave has a member leave cleanly.
func (g *MixedGroup) Leave(name string) {
	m := g.live[name]
	delete(g.live, name)
	if err := m.Stdin.Close(); err != nil {
		g.T.Fatal(err)
	}
	if err := m.WaitFor(fixture.StepTimeout); err != nil {
		g.T.Errorf("%s ended with %v:\n%s", name, err, m.Tail(20))
	}
}

func (g *MixedGroup) Kill(name string) {
	g.live[name].Kill()
	delete(g.live, name)
}

// Finish ends the load and checks that everything was received, and that nothing ever had two
// owners.
func (g *MixedGroup) Finish() {
	for _, err := range g.Producer.Stop(g.T) {
		g.T.Error(err)
	}
	acks := g.history.Acks()
	seen := map[Position]int{}
	g.Until("all received", func() error {
		clear(seen)
		for _, m := range g.All {
			records, _ := m.Received(g.T)
			for _, r := range records {
				seen[r]++
			}
		}
		missing := 0
		for _, a := range acks {
			if seen[Position{a.Partition, a.Offset}] == 0 {
				missing++
			}
		}
		if missing > 0 {
			return fmt.Errorf("%d of %d records were received by nobody", missing, len(acks))
		}
		return nil
	})
	close(g.stop)
	g.watched.Wait()
	again := map[int32]int{}
	for s, n := range seen {
		if n > 1 {
			again[s.Partition] += n - 1
		}
	}
	owned := g.seen.Owned()
	for _, f := range append(check.OneOwner(owned, -1), check.ReadByOwner(g.receipts, owned, 5*time.Second)...) {
		g.T.Error(f)
	}
	g.T.Logf("%d records; duplicates by partition: %v; %d ownership intervals, %d receipts; longest group stall: %v", len(acks), again,
		len(owned), len(g.receipts), g.longest)
	if len(owned) == 0 || len(g.receipts) == 0 && g.old != nil {
		g.T.Error("no owners or receipts were observed")
	}
	g.verifyStall()
}

// verifyStall bounds the group's longest stall. With a control group the limit is 5 s, plus five
// times that group's stall in short runs. Without one it is a minute.
func (g *MixedGroup) verifyStall() {
	limit := time.Minute
	if g.control != nil {
		g.control.Producer.Stop(g.T)
		close(g.control.stop)
		g.control.watched.Wait()
		limit = 5 * time.Second
		if !fixture.Long() {
			limit += 5 * g.control.longest
		}
		g.T.Logf("longest stall of the control group: %v; limit %v", g.control.longest, limit)
	}
	if g.longest > limit {
		g.T.Errorf("the group stalled for %v, limit %v", g.longest, limit)
	}
}

// StartControlGroup starts an undisturbed one-member group with its own topic and load, as a
// baseline for stalls.
func (g *MixedGroup) StartControlGroup() {
	g.control = NewMixedGroup(g.T, g.Target, g.ID+"-beside")
	g.control.Join(CommittingClient("consumer"), "alone")
	g.control.Until("the control group", func() error { return g.control.CheckAssigned(0, 1) })
	g.control.StartLoad()
}

// Explain returns the output of `barnabas group explain`.
func (g *MixedGroup) Explain() string {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, harness.Binary(g.T, false), "group", "explain", g.ID, "-a", g.Target.Cluster.Nodes[0].Admin).CombinedOutput()
	if err != nil {
		g.T.Errorf("group explain: %v", err)
	}
	return string(out)
}

// VerifyMoved runs `barnabas group move`, which confirms that only members of the given kind
// remain, that they own all partitions, and that no offset regressed.
func (g *MixedGroup) VerifyMoved(to string) {
	g.T.Helper()
	out, err := exec.Command(harness.Binary(g.T, false), "group", "move", g.ID, "--to", to, "--wait", "90s", "-b", g.Target.Bootstrap).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "group "+g.ID+": moved") {
		g.T.Errorf("group move --to %s: %v\n%s", to, err, out)
	}
}

// Duplicates describes unexpected redeliveries, or returns "". It exempts members whose session,
// commit or rebalance failed, as can happen on a slow machine.
func (g *MixedGroup) Duplicates() string {
	excused, excuses := map[string]bool{}, ""
	excuse := func(name, why string) {
		excused[name] = true
		excuses += name + ": " + strings.TrimSpace(why) + "; "
	}
	ofOld := regexp.MustCompile(regexp.QuoteMeta(g.ID) + `_(\w+)`) // old consumers prefix their log messages with their ID
	received := map[Position][]string{}
	for name, m := range g.All {
		lines, err := ReadLines(m.File, 0)
		if err != nil {
			g.T.Fatal(err)
		}
		for line := range bytes.Lines(lines) {
			if r, member, ok := ParseRecord(line); ok {
				received[r] = append(received[r], cmp.Or(member, name))
			} else if bytes.Contains(line, []byte(`"event":"commit"`)) || bytes.Contains(line, []byte(`"event":"failed"`)) {
				who := name
				if old := ofOld.FindSubmatch(line); old != nil {
					who = string(old[1])
				}
				excuse(who, string(line))
			}
		}
	}
	gone := regexp.MustCompile(`\(client (\S+) at [^)]*\) sent no heartbeat|the session of ` + regexp.QuoteMeta(g.ID) + `_(\w+)\S* expired`)
	for _, found := range gone.FindAllStringSubmatch(g.Explain(), -1) {
		excuse(found[1]+found[2], found[0])
	}
	again := map[string][]int64{} // offsets, by partition and receivers
	for r, by := range received {
		if len(by) > 1 && !slices.ContainsFunc(by, func(name string) bool { return excused[name] }) {
			slices.Sort(by)
			at := fmt.Sprintf("partition %d by %v", r.Partition, by)
			again[at] = append(again[at], r.Offset)
		}
	}
	if excuses != "" {
		g.T.Logf("members exempt from the duplicate check: %s", excuses)
	}
	var lines []string
	for at, offsets := range again {
		lines = append(lines, fmt.Sprintf("%s: %d between offsets %d and %d", at, len(offsets), slices.Min(offsets), slices.Max(offsets)))
	}
	slices.Sort(lines)
	return strings.Join(lines, "; ")
}
