package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool/disktime"
)

// topic is a topic whose partitions the simulation follows.
type topic struct {
	name string
	shape
	partitions int32
}

const (
	probePrefix  = "probe-" // of the names of probed topics
	acksOneTopic = probePrefix + "acks-1"
	savedTopic   = "saved" // is deleted and restored

	// workloadRate is the number of records a second of each producer. It paces the other clients too.
	workloadRate       = 2
	workloadPartitions = 3
	// patience exceeds the timeouts of the clients.
	patience = 2 * time.Minute
	// maxDrift is the difference in clock rates that internal/cluster/lease allows for.
	maxDrift = 0.01
)

func (r *run) startCluster() {
	c, nodes := r.Config, r.Config.Nodes
	if r.has("join") {
		nodes++
	}
	r.cluster = harness.Prepare(r.t, harness.Options{Nodes: nodes, Joined: !c.Plaintext, Properties: r.properties()})
	r.dirs, r.peerAddrs, r.synced = map[int][]string{}, map[int]string{}, newSyncTracker()
	r.monitor = newMonitor(r)
	for _, n := range r.cluster.Nodes {
		for dir := range c.Dirs {
			r.dirs[n.ID] = append(r.dirs[n.ID], filepath.Join(r.cluster.Dir, n.Name, fmt.Sprint("disk-", dir+1)))
		}
		r.peerAddrs[n.ID] = n.Property("cluster.advertised.listener")
		n.Configure(map[string]string{"log.dirs": strings.Join(r.dirs[n.ID], ",")})
		if c.Racks > 0 {
			n.Configure(map[string]string{"broker.rack": fmt.Sprint("rack-", c.rackOf(n.ID))})
		}
		m := n.Machine()
		m.InitialLevel, m.SyncTime = c.Level, time.Duration(1+r.random.IntN(8))*time.Millisecond
		m.Observe = r.synced.observer(n.ID)
		if device, ok := disktime.Devices[c.Device]; ok {
			m.Device = &device
		}
		if c.Drift && n.ID%2 == 1 {
			m.Drift = maxDrift
		}
		r.monitor.attach(n)
	}
	r.prepareEnvironment()
	for _, n := range r.cluster.Nodes[:c.Nodes] {
		r.members = append(r.members, n.ID)
		n.Start()
		if n.ID == 1 && !c.Plaintext {
			n.Init()
		}
	}
	r.cluster.AwaitServing()
	if c.Voters != 3 {
		r.command("", "cluster", "voters", fmt.Sprint(c.Voters))
	}
	r.cluster.Node(1).AwaitVoters(c.Voters)
	if c.isMigrated() { // a migration keeps this default in the metadata
		r.command("", "config", "set", "broker", "all", "barnabas.legacy.assignment=client")
	}
	r.admin = kadm.NewClient(harness.Client(r.t, r.brokers()))
}

// brokers returns the addresses of the initial nodes.
func (r *run) brokers() []string { return r.cluster.Brokers()[:r.Config.Nodes] }

func (r *run) zooKeepers() (addresses []string) {
	for _, n := range r.cluster.Nodes[:r.Config.Nodes] {
		addresses = append(addresses, n.ZooKeeper)
	}
	return addresses
}

func (r *run) createTopic(t topic, configs map[string]*string) {
	configs["min.insync.replicas"] = new(fmt.Sprint(t.MinISR))
	_, err := r.admin.CreateTopic(r.ctx, t.partitions, int16(t.Replicas), configs, t.name)
	r.must(err)
}

// createProbes creates the probed topics.
func (r *run) createProbes() {
	main := r.Config.Shapes[0]
	r.topics = []topic{{acksOneTopic, main, 3}}
	for _, s := range r.Config.Shapes {
		r.topics = append(r.topics, topic{probePrefix + s.String(), s, cmp.Or(r.Config.Partitions, 3)})
	}
	for _, t := range r.topics {
		r.createTopic(t, map[string]*string{uncleanKey: new(fmt.Sprint(r.Config.Unclean))})
		for p := range t.partitions {
			r.probes = append(r.probes, newProbe(r, t, p))
		}
	}
}

// startWorkloads starts the clients of `make chaos`, unless the history has only probes.
func (r *run) startWorkloads() {
	if r.has("undelete") {
		r.fillSavedTopic()
	}
	if r.Config.OnlyProbes {
		return
	}
	main := r.Config.Shapes[0]
	life, end := context.WithCancel(context.Background())
	var err error
	seeds := r.cluster.Brokers() // C16 probes only these, and a node that joins may come to lead every partition
	r.load, err = verify.Start(r.ctx, life, verify.Options{Brokers: seeds, ZooKeeper: strings.Join(r.zooKeepers(), ","),
		Client: []kgo.Opt{kgo.Dialer(harness.Dial), kgo.RetryBackoffFn(backoff)}, Dial: harness.Dial, Seed: r.Seed, Rate: workloadRate,
		Partitions: workloadPartitions, Replicas: int16(main.Replicas), Patience: patience, NoMoves: true, Keep: true, Handovers: r.Seed%4 == 0})
	r.t.Cleanup(end)
	r.must(err)
	r.groupTopic = r.load.Whole()[0]
	r.topics = append(r.topics, topic{r.groupTopic, main, workloadPartitions})
	if r.Config.isMigrated() {
		r.startMixedGroups()
	}
}

// backoff keeps the retries during an outage cheap.
func backoff(failures int) time.Duration {
	return min(time.Duration(1+failures)*100*time.Millisecond, time.Second)
}

func (r *run) fillSavedTopic() {
	r.createTopic(topic{savedTopic, r.Config.Shapes[0], 2}, map[string]*string{"file.delete.delay.ms": new("86400000")})
	client := harness.Client(r.t, r.brokers(), kgo.DefaultProduceTopic(savedTopic), kgo.UnknownTopicRetries(-1))
	defer client.Close()
	for i := range 10 {
		rec, err := client.ProduceSync(r.ctx, kgo.KeyStringRecord(fmt.Sprint(i), "saved")).First()
		r.must(err)
		r.saved = append(r.saved, check.NewRecord("saver", rec.Topic, rec.Partition, rec.Offset, rec.Key, rec.Value))
	}
}

// raftLeader returns the controller according to the first node that names one, or else a member.
func (r *run) raftLeader() int {
	for _, n := range r.memberNodes() {
		ctx, cancel := context.WithTimeout(r.ctx, 20*time.Millisecond)
		id := controllerAt(ctx, n)
		cancel()
		if id > 0 {
			return id
		}
	}
	return r.anyNode().ID
}

// survey returns an oracle for the present placement of voters and replicas. All are in sync.
func (r *run) survey(ctx context.Context) (*oracle, error) {
	o := &oracle{partitions: map[partitionID]*partition{}, everImpaired: map[int]bool{}, slack: r.Config.slack(), noEligible: !r.Config.keepsEligibleReplicas()}
	members := r.memberNodes()
	var quorum struct {
		Brokers []struct {
			ID    int
			Votes bool
		}
	}
	out, err := harness.CLI(ctx, "", "cluster", "status", "-o", "json", "-b", members[0].Kafka)
	if err != nil || json.Unmarshal([]byte(out), &quorum) != nil {
		return nil, fmt.Errorf("cluster status: %v: %s", err, out)
	}
	for _, b := range quorum.Brokers {
		o.nodes = append(o.nodes, b.ID)
		if b.Votes {
			o.voters = append(o.voters, b.ID)
		}
	}
	if len(o.nodes) != len(members) || len(o.voters) != r.Config.Voters {
		return nil, fmt.Errorf("the cluster has the nodes %v and the voters %v", o.nodes, o.voters)
	}
	o.votesMoved = o.racksMayMoveVotes(r.Config)
	all, err := r.admin.ListTopics(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range r.topics {
		for number := range t.partitions {
			placed := all[t.name].Partitions[number]
			if len(placed.Replicas) != t.Replicas || len(placed.ISR) != t.Replicas {
				return nil, fmt.Errorf("%s-%d has the replicas %v and the ISR %v", t.name, number, placed.Replicas, placed.ISR)
			}
			p := &partition{minISR: t.MinISR, acksOne: t.name == acksOneTopic, unclean: r.Config.Unclean && t.name != r.groupTopic}
			for _, node := range placed.Replicas {
				dir, _ := r.replicaDir(int(node), t.name, number)
				if dir == 0 {
					return nil, fmt.Errorf("node %d has no directory for %s-%d", node, t.name, number)
				}
				p.replicas = append(p.replicas, &replica{node: int(node), dir: dir})
			}
			o.partitions[partitionID{t.name, number}] = p
		}
	}
	return o, nil
}

// replicaDir returns the number of the log directory that holds a replica, or 0, and the replica's path.
func (r *run) replicaDir(node int, topic string, partition int32) (int, string) {
	for i, dir := range r.dirs[node] {
		path := filepath.Join(dir, "partitions", fmt.Sprintf("%s-%d", topic, partition))
		if _, err := r.cluster.Node(node).Machine().FS().Stat(path); err == nil {
			return i + 1, path
		}
	}
	return 0, ""
}
