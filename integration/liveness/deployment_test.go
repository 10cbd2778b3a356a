//go:build compat

package liveness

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
	// givingUp outlasts a consumer's four attempts to rebalance.
	givingUp = 10 * time.Second
	// stagger separates the starts of applications. Those in one JVM compete for Scala's JSON parser.
	stagger = 5 * time.Second
)

// deployment is one application on one system.
type deployment struct {
	application
	t        *testing.T
	cluster  *cluster
	hosts    *hosts
	fed      *sync.Map // the topics that the producer writes to, each with its name in the trace
	recorder recorder
	replies  chan string

	topics  map[string]int32 // the permitted ones, with their partition counts
	running []int
	joined  int
	windows []window
}

func (d *deployment) topic(suffix any) string { return fmt.Sprint(d.group(), "-", suffix) }

// run starts the application, lets its events happen and stops it.
func (d *deployment) run(dir string) *trace {
	d.recorder.start, d.replies, d.topics = time.Now(), make(chan string, 1), map[string]int32{}
	d.hosts.groups.Store(d.group(), d.receive)
	for i, n := range d.Partitions {
		d.createTopic(d.topic(i), n)
	}
	if d.Forbidden != "" {
		d.cluster.createTopic(d.topic("forbidden"), 2)
		d.cluster.restrictTopic(d.topic("forbidden"), d.Forbidden == "describable")
	}
	if d.Listener == mirrorMaker {
		d.startMirrorMaker()
	} else {
		for range d.Members {
			d.join()
			time.Sleep(2 * d.Delay) // overlapping slow rebalances collide by chance, on either system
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

func (d *deployment) receive(line string) {
	r := delivery{stream: stream{Reader: d.group()}}
	if _, err := fmt.Sscanf(line, "record %s %d %d", &r.Topic, &r.Number, &r.Offset); err != nil {
		d.replies <- line
	} else if name, fed := d.fed.Load(r.Topic); fed {
		r.Topic = name.(string)
		d.recorder.delivered(r)
	}
}

// observe records the window that begins with an action and ends some time after it.
func (d *deployment) observe(e event, after time.Duration, action func()) {
	w := window{step: step{Event: e}, From: d.recorder.now()}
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

func (d *deployment) perform(e event) {
	first := d.topic(0)
	switch e {
	case join:
		d.observe(e, d.settle(), d.join)
	case leave:
		d.observe(e, d.settle(), d.leave)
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
		})
		d.observe(e, d.settle(), func() {
			d.fed.Store(first, first+", created again")
			d.createTopic(first, partitions)
		})
	case listenersFail:
		d.hosts.send(d.t, d.application, "fail")
		d.join()
		time.Sleep(givingUp)
		d.hosts.send(d.t, d.application, "recover")
		d.observe(e, d.settle(), d.join)
	}
}

func (d *deployment) createTopic(name string, partitions int32) {
	d.cluster.createTopic(name, partitions)
	d.topics[name] = partitions
}

func (d *deployment) await() string {
	select {
	case reply := <-d.replies:
		return reply
	case <-time.After(2 * time.Minute):
		d.t.Fatal("a member neither started nor stopped")
		return ""
	}
}

// join returns when createMessageStreams has.
func (d *deployment) join() {
	member := d.joined
	d.joined++
	args := append(d.consumerProperties(), "app.commit="+d.Commit, "app.listener="+d.Listener, fmt.Sprint("app.delay=", d.Delay.Milliseconds()),
		fmt.Sprint("auto.commit.enable=", d.Commit == "auto"), fmt.Sprint("app.streams=", d.Streams[0]))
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
	d.hosts.send(d.t, d.application, "start", append([]string{fmt.Sprint(member), "app.lookup=" + strings.Join(topics, ",")}, args...)...)
	if d.await() == "started" {
		d.running = append(d.running, member)
	} else {
		d.recorder.failed(fmt.Sprint("member ", member))
	}
}

// leave stops the oldest member.
func (d *deployment) leave() {
	if len(d.running) > 0 {
		d.hosts.send(d.t, d.application, "stop", fmt.Sprint(d.running[0]))
		d.await()
		d.running = d.running[1:]
	}
}

func (d *deployment) consumerProperties() []string {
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
func (d *deployment) startMirrorMaker() {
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
	testtool.Eventually(d.t, time.Minute, func() error {
		if members, _, err := conn.Children("/consumers/" + d.group() + "/ids"); len(members) < d.Members {
			return fmt.Errorf("%d streams have registered: %v", len(members), err)
		}
		return nil
	})
	time.Sleep(d.settle())
}

// deploy runs applications at the same time on one broker, and returns the traces of those that completed.
// Those that have a trace in dir are not run again.
func deploy(t *testing.T, dir string, apps []application, start func(*testing.T, int, map[string]string) *cluster) map[uint64]*trace {
	authorized := maps.Clone(properties)
	authorized["authorizer.class.name"], authorized["allow.everyone.if.no.acl.found"] = "kafka.security.auth.SimpleAclAuthorizer", "true"
	var (
		shared     *cluster
		jvms       *hosts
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
		shared, jvms = start(t, 1, authorized), startHosts(t, dir, missing)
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
					return (&deployment{application: a, t: t, cluster: c, hosts: jvms, fed: &fed}).run(dir)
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
