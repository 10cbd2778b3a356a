package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
	"github.com/barnabas-mq/barnabas/internal/base/clock"
)

const (
	steadyTopic    = "steady" // only the steady producer writes to it
	eventsTopic    = "events"
	compactedTopic = "compacted"
	offsetsTopic   = "__consumer_offsets"
	partitions     = 3

	sessionTimeout = 10 * time.Second // of group members, ZooKeeper sessions and transactions
	timeout        = 2 * time.Minute  // of a job, a sample, and the final read
	maxRunning     = 64               // jobs of one kind
)

// kinds lists the churn. Jobs start on a schedule, so the number of live objects depends little on
// the speed of the machine.
var kinds = []struct {
	name  string
	every time.Duration
	run   func(*job, context.Context) error
}{
	{"connection", 50 * time.Millisecond, (*job).connection},
	{"idempotent-producer", time.Second, (*job).idempotentProducer},
	{"transactional-producer", time.Second, (*job).transactionalProducer},
	{"classic-group", 2 * time.Second, (*job).classicGroup},
	{"consumer-group", 2 * time.Second, (*job).consumerGroup},
	{"share-group", 2 * time.Second, (*job).shareGroup},
	{"zookeeper-group", 2 * time.Second, (*job).zooKeeperGroup},
	{"topic", 4 * time.Second, (*job).topic},
	{"quota", 80 * time.Millisecond, (*job).quota},
}

// idleTopics returns the topics that are only fetched. A broker records each client's use of each topic, and evicts
// a quarter of that record when it is full. With this many topics it does so about six times in ten minutes, so the
// median of the heap does not depend on the phase.
func idleTopics() (names []string) {
	for i := range 20 {
		names = append(names, fmt.Sprint("idle-", i))
	}
	return names
}

// count holds the outcomes of one kind's jobs.
type count struct{ completed, failed int }

type load struct {
	cluster *launch.Cluster
	admin   *kadm.Client

	mu     sync.Mutex
	counts map[string]count // by kind, since takeCounts
}

// newLoad creates the permanent topics.
func newLoad(ctx context.Context, c *launch.Cluster) (*load, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers...))
	if err != nil {
		return nil, err
	}
	l := &load{cluster: c, admin: kadm.NewClient(client), counts: map[string]count{}}
	// Brokers create the offsets topic when a client asks for it.
	_, err = client.Request(ctx, &kmsg.MetadataRequest{AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new(offsetsTopic)}}})
	for topic, policy := range map[string]string{steadyTopic: "delete", eventsTopic: "delete", compactedTopic: "compact"} {
		if err == nil {
			_, err = l.admin.CreateTopic(ctx, partitions, launch.Nodes, map[string]*string{"cleanup.policy": &policy}, topic)
		}
	}
	for _, topic := range idleTopics() {
		if err == nil {
			_, err = l.admin.CreateTopic(ctx, 1, 1, nil, topic)
		}
	}
	if err != nil {
		client.Close()
		return nil, fmt.Errorf("create topics: %w", err)
	}
	return l, nil
}

// start begins the load. stop ends it and returns the result of steady.
func (l *load) start(ctx context.Context) (stop func() (records int64, err error)) {
	running, cancel := context.WithCancel(ctx)
	for _, k := range kinds {
		go l.repeat(running, k.name, time.Duration(float64(k.every) / *rate), k.run)
	}
	var done sync.WaitGroup
	var records int64
	var err error
	done.Go(func() { records, err = steady(ctx, running, l.cluster.Brokers) })
	return func() (int64, error) {
		cancel()
		done.Wait()
		return records, err
	}
}

func (l *load) repeat(ctx context.Context, kind string, every time.Duration, run func(*job, context.Context) error) {
	ticks, slots := time.Tick(every), make(chan struct{}, maxRunning)
	for n := 0; ctx.Err() == nil; n++ {
		slots <- struct{}{}
		go func() {
			defer func() { <-slots }()
			limited, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			j := &job{load: l, n: n, name: fmt.Sprintf("%s-%06d", kind, n), crashes: n%2 == 1}
			j.online, j.disconnect = context.WithCancel(limited)
			if err := run(j, limited); ctx.Err() == nil {
				l.record(kind, err)
			}
		}()
		<-ticks
	}
}

func (l *load) record(kind string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.counts[kind]
	if err == nil {
		c.completed++
	} else if c.failed++; c.failed <= 10 {
		logf("%s failed: %v", kind, err)
	}
	l.counts[kind] = c
}

func (l *load) takeCounts() map[string]count {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts := l.counts
	l.counts = map[string]count{}
	return counts
}

// job is the life of one short-lived client.
type job struct {
	*load
	n       int
	name    string // unique; its client ID, and its group, transactional ID or topic
	crashes bool   // it drops its connections without leaving its group or ending its session

	online     context.Context // its connections close when this ends
	disconnect context.CancelFunc
}

func (j *job) dial(addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(j.online, "tcp", addr)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(j.online, func() { conn.Close() })
	return jobConn{conn, j.online}, nil
}

// jobConn sends nothing after a disconnect, which closes the socket asynchronously.
type jobConn struct {
	net.Conn
	online context.Context
}

func (c jobConn) Write(b []byte) (int, error) {
	if c.online.Err() != nil {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

// exit closes the job's client, cleanly or not.
func (j *job) exit(closeClient func()) {
	if j.crashes {
		j.disconnect()
	}
	closeClient()
}

// cleanUp retries remove until it succeeds, returns gone, or ctx ends.
func cleanUp(ctx context.Context, gone error, remove func() error) error {
	for {
		err := remove()
		if err == nil || errors.Is(err, gone) {
			return nil
		}
		if !clock.Sleep(ctx, sessionTimeout/3) {
			return fmt.Errorf("clean up: %w", err)
		}
	}
}
