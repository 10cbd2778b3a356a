//go:build release

package groups

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A member is described by words of the form key=value. A key with a dot is a setting of the client. The others
// script the application, and count records so that the machine's speed does not matter:
//
//	workMs       the time that each record takes
//	assign       it assigns all partitions itself
//	commit       poll: after each poll; last: each record's own offset
//	hangAfter    the application blocks; with streams, only the first of them
//	freezeAfter  the process stops, including the client's threads
//	pauseAfter   it pauses partition 0
//	stopAfter    it closes the consumer
//	crashAt      it restarts at this offset of partition 0
//	retryAt      it seeks back to this offset of partition 0
//	pollsPerRun  it closes the consumer, and starts another after restartMs
//
// Each member prints "ready" once it has partitions.

type client string

const (
	java44      client = "java44"
	java111     client = "java111"
	highLevel08 client = "highlevel082"
	highLevel11 client = "highlevel111"
	librdkafka  client = "librdkafka"
	kafkaPython client = "kafka-python"
	franz       client = "franz"
)

// corpusFleet runs the members of all groups. Those of one client share a process, unless they stop or restart it.
type corpusFleet struct {
	t         *testing.T
	cluster   *harness.Cluster
	processes []*testtool.Process
	ready     []*readiness
}

// readiness counts the members of a process that have reported "ready".
type readiness struct {
	members  int
	reported atomic.Int32
}

func (r *readiness) Write(p []byte) (int, error) {
	r.reported.Add(int32(bytes.Count(p, []byte("\n"))))
	return len(p), nil
}

func startCorpusFleet(t *testing.T, c *harness.Cluster, groups []group) *corpusFleet {
	f := &corpusFleet{t: t, cluster: c}
	shared := map[client][]string{}
	for _, g := range groups {
		for _, script := range g.members {
			member := fmt.Sprintf("%s group.id=%s topic=%s %s", f.connection(g.client), g.id(), g.topic(), script)
			needsProcess := strings.Contains(script, "freezeAfter") || strings.Contains(script, "crashAt")
			switch {
			case g.client == franz:
				f.startFranz(member)
			case g.client == librdkafka && needsProcess:
				f.start(g.client, member)
			default:
				shared[g.client] = append(shared[g.client], strings.TrimSpace(member))
			}
		}
	}
	for library, members := range shared {
		f.start(library, members...)
	}
	testtool.Eventually(t, 5*time.Minute, func() error {
		f.checkAlive()
		for _, r := range f.ready {
			if n := int(r.reported.Load()); n < r.members {
				return fmt.Errorf("only %d of a process's %d members are ready", n, r.members)
			}
		}
		return nil
	})
	return f
}

// connection returns the settings that all members of a client have. The ZooKeeper timeouts allow for a busy machine.
func (f *corpusFleet) connection(library client) string {
	if library == highLevel08 || library == highLevel11 {
		return "zookeeper.connect=" + f.cluster.ZooKeeper() + " zookeeper.session.timeout.ms=30000 auto.offset.reset=smallest"
	}
	return "bootstrap.servers=" + f.cluster.Bootstrap() + " auto.offset.reset=earliest"
}

func (f *corpusFleet) start(library client, members ...string) {
	var cmd *exec.Cmd
	switch library {
	case java44:
		cmd = testtool.JavaCommand(context.Background(), f.t, testtool.Kafka44, "testdata/Polling.java", members...)
	case java111:
		cmd = testtool.JavaCommand(context.Background(), f.t, testtool.Kafka111, "testdata/Polling.java", members...)
	case highLevel08:
		cmd = testtool.JavaCommand(context.Background(), f.t, testtool.Kafka082, "testdata/HighLevel.java", members...)
	case highLevel11:
		cmd = testtool.JavaCommand(context.Background(), f.t, testtool.Kafka111, "testdata/HighLevel.java", members...)
	default:
		cmd = exec.Command(testtool.Need(f.t, testtool.Python), append([]string{"testdata/consumers.py", string(library)}, members...)...)
	}
	r := &readiness{members: len(members)}
	cmd.Stdout = r
	f.ready = append(f.ready, r)
	f.processes = append(f.processes, testtool.Start(f.t, fmt.Sprint(library, "-", len(f.processes)), cmd))
}

func (f *corpusFleet) checkAlive() {
	for _, p := range f.processes {
		if !p.Alive() {
			f.t.Fatalf("a client has ended:\n%s", p.Tail(30))
		}
	}
}

// startFranz runs a member in this process. It knows workMs, hangAfter and pauseAfter.
func (f *corpusFleet) startFranz(member string) {
	script := map[string]string{}
	for word := range strings.FieldsSeq(member) {
		key, value, _ := strings.Cut(word, "=")
		script[key] = value
	}
	number := func(key string) int {
		n, _ := strconv.Atoi(script[key]) // 0 if it is absent
		return n
	}
	r := &readiness{members: 1}
	f.ready = append(f.ready, r)
	consumer := harness.Client(f.t, f.cluster.Brokers(), kgo.ConsumerGroup(script["group.id"]), kgo.ConsumeTopics(script["topic"]),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { r.reported.Add(1) }))
	ctx := f.t.Context()
	var running sync.WaitGroup
	f.t.Cleanup(running.Wait)
	running.Go(func() {
		for processed := 0; ctx.Err() == nil; {
			consumer.PollFetches(ctx).EachRecord(func(*kgo.Record) {
				sleep(ctx, time.Duration(number("workMs"))*time.Millisecond)
				processed++
				switch processed {
				case number("hangAfter"):
					<-ctx.Done()
				case number("pauseAfter"):
					consumer.PauseFetchPartitions(map[string][]int32{script["topic"]: {0}})
				}
			})
		}
	})
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
