//go:build compat

package groups

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const (
	// givingUp outlasts the attempts of every member on both systems. On barnabas, the trial of the shared view
	// begins after two attempts, and it and its withdrawal can each cause four more. A member that is still
	// retrying at the next join rebalances twice and repeats its backlog, on either system.
	givingUp = 25 * time.Second
	// stagger separates the starts of applications. Those in one JVM compete for Scala's JSON parser.
	stagger = 5 * time.Second
)

// sharedFault happens to several applications at once, when each has had its own events.
type sharedFault struct {
	event
	pending sync.WaitGroup // the applications that are not ready for it
	inject  func()         // the first call injects it, and every call returns when it is over
}

// planFaults returns the shared faults by seed: a freeze of the application's JVM, and the brokers' restart.
func planFaults(apps []application, c *cluster, jvms *hosts) map[uint64][]*sharedFault {
	restart := &sharedFault{event: restartBrokers, inject: sync.OnceFunc(c.restartInTurn)}
	freezes, faults := map[string]*sharedFault{}, map[uint64][]*sharedFault{}
	for _, version := range versions {
		freezes[version] = &sharedFault{event: freeze, inject: sync.OnceFunc(func() { jvms.freeze(version) })}
	}
	for _, a := range apps {
		faults[a.Seed] = []*sharedFault{freezes[a.Version], restart}
		if a.Listener == mirrorMaker {
			faults[a.Seed] = []*sharedFault{restart}
		}
		for _, f := range faults[a.Seed] {
			f.pending.Add(1)
		}
	}
	return faults
}

// livenessDeployment is one application on one system.
type livenessDeployment struct {
	application
	t        *testing.T
	cluster  *cluster
	hosts    *hosts
	fed      *sync.Map // the topics that the producer writes to, each with its name in the trace
	recorder recorder
	replies  chan string
	faults   []*sharedFault // those still to come

	topics  map[string]int32 // the permitted ones, with their partition counts
	running []int            // high-level consumers, oldest first
	modern  []int            // KafkaConsumers
	joined  int
	windows []window
}

func (d *livenessDeployment) topic(suffix any) string { return fmt.Sprint(d.group(), "-", suffix) }

// run starts the application, lets its events happen and stops it.
func (d *livenessDeployment) run(dir string) *trace {
	d.recorder.start, d.replies, d.topics = time.Now(), make(chan string, 8), map[string]int32{}
	defer func() { // if this application fails, the others continue
		for _, f := range d.faults {
			f.pending.Done()
		}
	}()
	d.hosts.groups.Store(d.group(), d.receive)
	for i, n := range d.Partitions {
		d.createTopic(d.topic(i), n)
	}
	if d.Forbidden != "" {
		d.cluster.createTopic(d.topic("forbidden"), 2)
		d.cluster.restrictTopic(d.topic("forbidden"), d.Forbidden == "describable")
	}
	switch {
	case d.Listener == mirrorMaker:
		d.startMirrorMaker()
	case d.Together:
		d.joinTogether(d.Members)
		time.Sleep(d.settle()) // the first to return may still have to share
	default:
		for member := range d.Members {
			d.join()
			// Overlapping slow rebalances collide by chance, on either system. But the last start must
			// itself outlast the slow releases.
			if member < d.Members-1 || d.Listener != slowRelease {
				time.Sleep(2 * d.Delay)
			}
		}
	}
	time.Sleep(time.Second) // for the fetchers to find their start offsets
	d.observe(firstRecords, d.settle(), func() {
		for name := range d.topics {
			d.fed.Store(name, name)
		}
	})
	for _, e := range d.Events {
		d.perform(e)
	}
	d.checkBystanderCommit()
	for _, f := range d.faults {
		d.faults = d.faults[1:]
		f.pending.Done()
		f.pending.Wait()
		d.observe(f.event, d.settle(), f.inject)
	}
	result := d.recorder.snapshot(d.windows)
	d.cluster.saveHistory(d.group(), dir)
	for name := range d.topics {
		d.fed.Delete(name)
	}
	for len(d.running) > 0 {
		d.leave()
	}
	return result
}

func (d *livenessDeployment) receive(line string) {
	r := delivery{Reader: d.group()}
	if what, lost := strings.CutPrefix(line, "lost "); lost {
		d.recorder.lostCommit(what)
	} else if _, err := fmt.Sscanf(line, "record %s %d %d %d", &r.Topic, &r.Number, &r.Offset, &r.Member); err != nil {
		d.replies <- line
	} else if name, fed := d.fed.Load(r.Topic); fed {
		r.Topic = name.(string)
		d.recorder.delivered(r)
	}
}

// observe records the window that begins with an action and ends some time after it.
func (d *livenessDeployment) observe(e event, after time.Duration, action func()) {
	w := window{Event: e, From: d.recorder.now(), Mixed: e == modernJoin || len(d.modern) > 0}
	if w.Mixed {
		after += modernHeartbeat
	}
	d.t.Logf("%s %s", time.Now().Format("15:04:05.000"), e)
	action()
	time.Sleep(after)
	for topic, partitions := range d.topics {
		name, _ := d.fed.Load(topic)
		for n := range partitions {
			w.Written = append(w.Written, partition{name.(string), n})
		}
	}
	w.To = d.recorder.now()
	d.windows = append(d.windows, w)
}

func (d *livenessDeployment) perform(e event) {
	first := d.topic(0)
	switch e {
	case join:
		d.observe(e, d.settle(), d.join)
	case leave:
		d.observe(e, d.settle(), d.leave)
	case joinTogether:
		d.observe(e, d.settle(), func() { d.joinTogether(2) })
	case modernJoin:
		d.observe(e, d.settle(), func() {
			d.joinModern()
			d.joinModern()
		})
	case modernLeave:
		d.observe(e, d.settle(), func() {
			d.stop(modernHost, d.modern[0])
			d.modern = d.modern[1:]
		})
	case growTopic:
		d.observe(e, d.settle(), func() {
			d.cluster.addPartition(first, d.topics[first])
			d.topics[first]++
		})
	case createTopics:
		d.observe(e, d.settle(), func() {
			d.fed.Store(d.topic("later"), d.topic("later"))
			d.createTopic(d.topic("later"), 3)
		})
	case recreateTopic:
		partitions := d.topics[first]
		d.observe(deleteTopic, d.Absence, func() {
			d.fed.Delete(first)
			delete(d.topics, first)
			d.cluster.deleteTopic(first)
			d.awaitDeletion(first)
		})
		d.observe(e, d.settle(), func() {
			d.fed.Store(first, first+", created again")
			d.createTopic(first, partitions)
		})
	case listenersFail:
		d.tellListeners("fail")
		d.join()
		time.Sleep(givingUp)
		d.tellListeners("recover")
		d.observe(e, d.settle(), d.join)
	}
}

func (d *livenessDeployment) createTopic(name string, partitions int32) {
	d.cluster.createTopic(name, partitions)
	d.topics[name] = partitions
}

// awaitDeletion returns when a topic's znode is gone, which on Kafka can be a second after the response.
// The topic must be absent equally long on both systems: a consumer with a filter rebalances three times
// if it notices the absence, and otherwise once.
func (d *livenessDeployment) awaitDeletion(topic string) {
	conn, _, err := zk.Connect(d.cluster.zooKeeper, 30*time.Second, zk.WithLogInfo(false))
	must(d.t, err)
	defer conn.Close()
	testtool.Eventually(d.t, time.Minute, func() error {
		exists, _, err := conn.Exists("/brokers/topics/" + topic)
		if err == nil && exists {
			return fmt.Errorf("the deleted topic %s still has its znode", topic)
		}
		return err
	})
}

func (d *livenessDeployment) await() string {
	select {
	case reply := <-d.replies:
		return reply
	case <-time.After(2 * time.Minute):
		d.t.Fatal("a member neither started nor stopped")
		return ""
	}
}

func (d *livenessDeployment) tellListeners(command string) {
	d.hosts.send(d.t, d.hostOf(0), command, d.group())
	d.hosts.send(d.t, d.hostOf(1), command, d.group())
}

func (d *livenessDeployment) join() { d.joinTogether(1) }

// joinTogether starts members, and returns when createMessageStreams has in each.
func (d *livenessDeployment) joinTogether(n int) {
	for range n {
		d.start()
	}
	for range n {
		var outcome string
		var member int
		_, err := fmt.Sscan(d.await(), &outcome, &member)
		must(d.t, err)
		if outcome == "started" {
			d.running = append(d.running, member)
		} else {
			d.recorder.failed(fmt.Sprint("member ", member))
		}
	}
	slices.Sort(d.running)
}

// joinModern starts a KafkaConsumer with the application's topics and assignor.
func (d *livenessDeployment) joinModern() {
	assignor := map[string]string{"range": "RangeAssignor", "roundrobin": "RoundRobinAssignor"}[d.Assignor]
	d.hosts.send(d.t, modernHost, "start", d.group(), fmt.Sprint(d.joined), "group.id="+d.group(), "bootstrap.servers="+strings.Join(d.cluster.kafka, ","),
		"enable.auto.commit=false", "partition.assignment.strategy=org.apache.kafka.clients.consumer."+assignor,
		"app.topics="+strings.Join(slices.Sorted(maps.Keys(d.topics)), ","))
	d.await()
	d.modern = append(d.modern, d.joined)
	d.joined++
}

// start starts the next high-level consumer.
func (d *livenessDeployment) start() {
	member, delay := d.joined, d.Delay
	d.joined++
	if d.Unequal && member%2 == 1 {
		delay /= 10
	}
	args := append(d.consumerProperties(), "app.commit="+d.Commit, "app.listener="+d.Listener, fmt.Sprint("app.delay=", delay.Milliseconds()),
		fmt.Sprint("auto.commit.enable=", d.Commit == "auto"), fmt.Sprint("app.streams=", d.Streams[0]))
	if d.Unequal || d.Together && d.Delay > 0 { // on Kafka, four attempts would not outlast the others' rebalances
		args = append(args, "rebalance.max.retries=10")
	}
	var topics, streams []string
	for i, n := range d.Streams {
		topics, streams = append(topics, d.topic(i)), append(streams, fmt.Sprint(d.topic(i), ":", n))
	}
	if d.Forbidden != "" {
		streams = append(streams, fmt.Sprint(d.topic("forbidden"), ":", d.Streams[0]))
	}
	switch {
	case d.Waiter && member == d.Members-1:
		args, topics = append(args, "app.whitelist="+d.topic("later")), nil
	case d.Filter == "whitelist":
		args = append(args, "app.whitelist="+d.topic(".*"))
	case d.Filter == "blacklist":
		args = append(args, fmt.Sprintf("app.blacklist=[^%c].*", d.group()[0]))
	default:
		args = append(args, "app.topics="+strings.Join(streams, ","))
	}
	if slices.Contains(d.Events, recreateTopic) && len(topics) > 0 { // the listener does not expect a deleted topic
		topics = topics[1:]
	}
	d.hosts.send(d.t, d.hostOf(member), append([]string{"start", d.group(), fmt.Sprint(member), "app.lookup=" + strings.Join(topics, ",")}, args...)...)
}

func (d *livenessDeployment) stop(host string, member int) {
	d.hosts.send(d.t, host, "stop", d.group(), fmt.Sprint(member))
	d.await()
}

// leave stops the oldest member.
func (d *livenessDeployment) leave() {
	if len(d.running) > 0 {
		d.stop(d.hostOf(d.running[0]), d.running[0])
		d.running = d.running[1:]
	}
}

func (d *livenessDeployment) consumerProperties() []string {
	storage := "kafka"
	if d.Storage == "zookeeper" {
		storage = d.Storage
	}
	return []string{"group.id=" + d.group(), "zookeeper.connect=" + strings.Join(d.cluster.zooKeeper, ","), "zookeeper.connection.timeout.ms=60000",
		"partition.assignment.strategy=" + d.Assignor, "offsets.storage=" + storage, fmt.Sprint("dual.commit.enabled=", d.Storage == "dual"),
		"auto.offset.reset=" + d.Reset, fmt.Sprint("auto.commit.interval.ms=", commitEvery.Milliseconds()), "fetch.wait.max.ms=500"}
}

// startMirrorMaker returns when all its streams have registered. It exits if one of them gives up, so it
// gets more attempts.
func (d *livenessDeployment) startMirrorMaker() {
	file := func(name string, lines ...string) string {
		path := filepath.Join(d.t.TempDir(), name)
		must(d.t, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o644))
		return path
	}
	consumer := append(d.consumerProperties(), "rebalance.max.retries=30", fmt.Sprint("consumer.timeout.ms=", d.Delay.Milliseconds()))
	d.hosts.start(d.t, d.group(), append(javaProgram(d.t, testtool.Kafka111, d.hosts.programs["PrintingHandler"], "kafka.tools.MirrorMaker"),
		"--consumer.config", file("consumer", consumer...), "--producer.config", file("producer", "bootstrap.servers="+d.cluster.kafka[0]),
		"--whitelist", d.topic(".*"), "--num.streams", fmt.Sprint(d.Members), "--offset.commit.interval.ms", fmt.Sprint(commitEvery.Milliseconds()),
		"--message.handler", "PrintingHandler", "--message.handler.args", d.group()))
	conn, _, err := zk.Connect(d.cluster.zooKeeper, 30*time.Second, zk.WithLogInfo(false))
	must(d.t, err)
	defer conn.Close()
	testtool.Eventually(d.t, 3*time.Minute, func() error {
		if members, _, err := conn.Children("/consumers/" + d.group() + "/ids"); len(members) < d.Members {
			return fmt.Errorf("%d streams have registered: %v", len(members), err)
		}
		return nil
	})
	time.Sleep(d.settle())
}

// deploy runs applications at the same time on one cluster, and returns the traces of those that completed.
// Those that have a trace in dir are not run again.
func deploy(t *testing.T, dir string, apps []application, start func(*testing.T, int, map[string]string) *cluster) map[uint64]*trace {
	authorized := maps.Clone(properties)
	authorized["authorizer.class.name"], authorized["allow.everyone.if.no.acl.found"] = "kafka.security.auth.SimpleAclAuthorizer", "true"
	var (
		shared     *cluster
		jvms       *hosts
		faults     map[uint64][]*sharedFault
		fed        sync.Map
		mu         sync.Mutex
		traces     = map[uint64]*trace{}
		background sync.WaitGroup
	)
	missing := slices.DeleteFunc(slices.Clone(apps), func(a application) bool {
		_, err := os.Stat(filepath.Join(dir, a.group(), traceFile))
		return err == nil
	})
	if len(missing) > 0 {
		must(t, os.MkdirAll(dir, 0o755))
		shared, jvms = start(t, brokers, authorized), startHosts(t, dir, missing)
		shared.createTopic(bystanderTopic, 1)
		faults = planFaults(missing, shared, jvms)
		t.Cleanup(background.Wait)
		background.Go(func() {
			produceTo(t.Context(), shared.kafka, func(topic string) bool { _, ok := fed.Load(topic); return ok })
		})
	}
	var running sync.WaitGroup
	for _, a := range apps {
		running.Go(func() {
			t.Run(a.group(), func(t *testing.T) {
				result := recorded(t, filepath.Join(dir, a.group()), func(dir string) *trace {
					c := &cluster{t: t, kafka: shared.kafka, zooKeeper: shared.zooKeeper, console: shared.console, admin: newPool("admin", shared.kafka)}
					defer c.admin.close()
					time.Sleep(stagger * time.Duration(slices.IndexFunc(missing, func(b application) bool { return b.Seed == a.Seed })))
					return (&livenessDeployment{application: a, t: t, cluster: c, hosts: jvms, fed: &fed, faults: faults[a.Seed]}).run(dir)
				})
				mu.Lock()
				defer mu.Unlock()
				traces[a.Seed] = result
			})
		})
	}
	running.Wait()
	return traces
}
