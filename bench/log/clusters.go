package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const (
	kafka       = "kafka"
	kafkaFlush  = "kafka-flush" // the same cluster, with flush.messages=1 on the topic
	kafkaTLS    = "kafka-tls"
	oldKafka    = "kafka-1.1.1"
	zookeeper   = "zookeeper"
	barnabas    = "barnabas"
	barnabasTLS = "barnabas-tls"
	unsynced    = "unsynced" // barnabas with flush.on.ack=false
	plain       = "plain"    // barnabas without TLS between nodes
)

var known = []string{kafka, kafkaFlush, kafkaTLS, oldKafka, zookeeper, barnabas, barnabasTLS, unsynced, plain}

// systems returns the clusters of a name, and starts them on first use.
func (b *bench) systems(ctx context.Context, name string) ([]system, error) {
	if name == kafkaFlush {
		all, err := b.systems(ctx, kafka)
		s := all[0]
		s.Name, s.topicConfig = name, map[string]*string{"flush.messages": new("1")}
		return []system{s}, err
	}
	if all := b.clusters[name]; all != nil {
		return all, nil
	}
	mode := map[string]tlsMode{kafkaTLS: fullTLS, barnabasTLS: fullTLS, plain: noTLS}[name]
	dir, label := filepath.Join(b.dir, name), name
	started := func(s system, err error) ([]system, error) {
		s.Name = label
		b.clusters[name] = append(b.clusters[name], s) // also after an error, so that its processes are stopped
		return b.clusters[name], err
	}
	switch name {
	case kafka, kafkaTLS:
		return started(startKafka(ctx, filepath.Join(b.tools, "kafka-4.4/lib"), dir, mode))
	case oldKafka:
		return started(startOldKafka(ctx, b.tools, dir))
	case zookeeper:
		return started(startZooKeeper(ctx, b.tools, dir, nodes))
	}
	for i, bin := range b.bins {
		if len(b.bins) > 1 {
			label = name + ":" + filepath.Base(bin)
			if slices.ContainsFunc(b.clusters[name], func(s system) bool { return s.Name == label }) {
				label += "-" + strconv.Itoa(i+1) // names identify datasets and profiles
			}
		}
		if _, err := started(startBarnabas(ctx, bin, filepath.Join(dir, strconv.Itoa(i)), name, mode)); err != nil {
			return nil, err
		}
	}
	return b.clusters[name], nil
}

// stopUnused stops the clusters that none of the remaining workloads needs, and deletes their data.
func (b *bench) stopUnused(remaining []workload) {
	for name, all := range b.clusters {
		if !slices.ContainsFunc(remaining, func(l workload) bool {
			return slices.Contains(l.systems, name) || name == kafka && slices.Contains(l.systems, kafkaFlush)
		}) {
			for _, s := range all {
				s.stop()
			}
			delete(b.clusters, name)
			_ = os.RemoveAll(filepath.Join(b.dir, name)) // leftovers would fail the next start
		}
	}
}

// serverJVM uses the heap size and collector settings of Kafka's start script. Logging is configured by files in the working directory.
func serverJVM(jars, class, config string) *exec.Cmd {
	return exec.Command("java", "-Xmx1G", "-Xms1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
		"-XX:+ExplicitGCInvokesConcurrent", "-Djava.awt.headless=true", "-cp", ".:"+filepath.Join(jars, "*"), class, config)
}

func startZooKeeper(ctx context.Context, tools, dir string, servers int) (s system, err error) {
	p, err := ports(3 * servers)
	if err != nil {
		return s, err
	}
	common := "tickTime=2000\ninitLimit=10\nsyncLimit=5\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\nmaxClientCnxns=0"
	for i := range servers {
		common += fmt.Sprintf("\nserver.%d=%s:%d", i+1, local(p[servers+i]), p[2*servers+i])
	}
	for i := range servers {
		home := filepath.Join(dir, strconv.Itoa(i+1))
		file := filepath.Join(home, "zoo.cfg")
		if err := errors.Join(write(file, common, "dataDir="+home, fmt.Sprint("clientPort=", p[i])), write(filepath.Join(home, "myid"), strconv.Itoa(i+1)),
			write(filepath.Join(home, "logback.xml"), `<configuration><root level="OFF"/></configuration>`)); err != nil {
			return s, err
		}
		if err := s.start(home, p[i], serverJVM(filepath.Join(tools, "zookeeper-3.9.5/lib"), "org.apache.zookeeper.server.quorum.QuorumPeerMain", file)); err != nil {
			return s, err
		}
	}
	s.ZooKeeper = s.Addrs
	c, err := dialZooKeeper(ctx, s.Addrs[0])
	if err == nil {
		c.Close()
	}
	return s, err
}

// startOldKafka starts Kafka 1.1.1 with the log format of 0.8.2, so that it converts nothing for old clients.
func startOldKafka(ctx context.Context, tools, dir string) (system, error) {
	zk, err := startZooKeeper(ctx, tools, filepath.Join(dir, "zookeeper"), 1)
	s := system{Name: oldKafka, ZooKeeper: zk.ZooKeeper, helpers: zk.PIDs}
	if err != nil {
		return s, err
	}
	p, err := ports(nodes)
	if err != nil {
		return s, err
	}
	for i := range nodes {
		home := filepath.Join(dir, strconv.Itoa(i+1))
		file := filepath.Join(home, "server.properties")
		if err := errors.Join(write(file, fmt.Sprint("broker.id=", i+1), "log.dirs="+filepath.Join(home, "data"), "listeners=PLAINTEXT://"+local(p[i]),
			"zookeeper.connect="+s.ZooKeeper[0], "zookeeper.session.timeout.ms=30000", "log.message.format.version=0.8.2", "log.segment.delete.delay.ms=100",
			"replica.fetch.backoff.ms=10"), // a follower that learns of a new topic before its leader would pause for a second
			write(filepath.Join(home, "log4j.properties"), "log4j.rootLogger=OFF")); err != nil { // the default is DEBUG
			return s, err
		}
		if err := s.start(home, p[i], serverJVM(filepath.Join(tools, "kafka-1.1.1/lib"), "kafka.Kafka", file)); err != nil {
			return s, err
		}
	}
	return s, s.await(ctx)
}

// startKafka starts Apache Kafka as its own scripts do: the same heap, collector and defaults. Each node is broker and controller.
func startKafka(ctx context.Context, jars, dir string, mode tlsMode) (s system, err error) {
	s.Name = kafka
	protocol, err := s.secure(dir, mode)
	if err != nil {
		return s, err
	}
	p, err := ports(2 * nodes)
	if err != nil {
		return s, err
	}
	var voters []string
	for i := range nodes {
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, local(p[nodes+i])))
	}
	id := newID()
	for i := range nodes {
		home := filepath.Join(dir, strconv.Itoa(i+1))
		file := filepath.Join(home, "server.properties")
		if err := write(file, "process.roles=broker,controller", fmt.Sprintf("node.id=%d", i+1), "log.dirs="+filepath.Join(home, "data"),
			fmt.Sprintf("listeners=%s://%s,CONTROLLER://%s", protocol.name, local(p[i]), local(p[nodes+i])),
			fmt.Sprintf("advertised.listeners=%s://%s", protocol.name, local(p[i])),
			"security.inter.broker.protocol="+protocol.name, fmt.Sprintf("listener.security.protocol.map=%[1]s:%[1]s,CONTROLLER:%[1]s", protocol.name), protocol.settings,
			"controller.quorum.voters="+strings.Join(voters, ","), "controller.listener.names=CONTROLLER",
			"log.segment.delete.delay.ms=100", "log.initial.task.delay.ms=100", "replica.fetch.backoff.ms=10", fmt.Sprintf("initial.broker.registration.timeout.ms=%d", startLimit.Milliseconds())); err != nil {
			return s, err
		}
		format := exec.CommandContext(ctx, "java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", filepath.Join(jars, "*"),
			"kafka.tools.StorageTool", "format", "-t", id, "-c", file)
		if out, err := format.CombinedOutput(); err != nil {
			return s, fmt.Errorf("format: %w: %s", err, out)
		}
		if err := s.start(home, p[i], serverJVM(jars, "kafka.Kafka", file)); err != nil {
			return s, err
		}
	}
	return s, s.await(ctx)
}

// startBarnabas starts barnabas with its defaults, or with flush.on.ack=false, which is what Kafka does.
func startBarnabas(ctx context.Context, bin, dir, name string, mode tlsMode) (s system, err error) {
	s.Name = name
	protocol, err := s.secure(dir, mode)
	if err != nil {
		return s, err
	}
	p, err := ports(4 * nodes)
	if err != nil {
		return s, err
	}
	var ids, voters []string
	for i := range nodes {
		ids = append(ids, newID())
		voters = append(voters, ids[i]+"@"+local(p[nodes+i]))
	}
	cluster, secret := newID(), "barnabas.cluster.secret="+newID()
	if mode == noTLS {
		secret = "" // disables TLS between nodes
	}
	for i := range nodes {
		home := filepath.Join(dir, strconv.Itoa(i+1))
		file := filepath.Join(home, "barnabas.properties")
		if err := write(file, fmt.Sprintf("node.id=%d", i+1), "log.dirs="+filepath.Join(home, "data"), "listeners="+protocol.name+"://"+local(p[i]), protocol.settings,
			fmt.Sprintf("cluster.port=%d", p[nodes+i]), fmt.Sprintf("admin.port=%d", p[2*nodes+i]), fmt.Sprintf("zookeeper.port=%d", p[3*nodes+i]),
			"barnabas.cluster.id="+cluster, "barnabas.directory.id="+ids[i], "barnabas.voters="+strings.Join(voters, ","),
			fmt.Sprintf("flush.on.ack=%v", name != unsynced), "zookeeper.max.bytes=2000000000", secret); err != nil {
			return s, err
		}
		s.Admin, s.ZooKeeper = append(s.Admin, local(p[2*nodes+i])), append(s.ZooKeeper, local(p[3*nodes+i]))
		if err := s.start(home, p[i], exec.Command(bin, "server", "--config", file)); err != nil {
			return s, err
		}
	}
	return s, s.await(ctx)
}
