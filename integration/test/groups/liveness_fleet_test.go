//go:build compat

package groups

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// deployStep is the time between a member's stop and its replacement's start, and until the next stop.
const deployStep = 3 * time.Second

// Kinds of fleet members.
const (
	zooKeeperOffsets = "old"
	dualCommit       = "dual"
	kafkaConsumer    = "new"
)

// fleet is one JVM that runs all members of a group, with generated consumer IDs.
//
// It takes the arguments BROKERS ZOOKEEPER TOPIC, and the input lines "KIND MEMBER" and "stop MEMBER".
// It prints "record MEMBER PARTITION OFFSET", "stopped", "rebalance" when a high-level consumer begins
// one, and "failed" for each failed rebalance attempt or commitSync.
type fleet struct {
	t            *testing.T
	process      *testtool.Process
	input        io.Writer
	stopped      chan struct{}
	recorder     recorder
	oldest, next int // the members in between are running
}

// operate runs an operation on a topic and group of its own.
func operate(t *testing.T, c *cluster, op operation, dir string) *trace {
	c.createTopic(op.topic, int32(op.partitions))
	defer c.deleteTopic(op.topic)
	ctx, cancel := context.WithCancel(t.Context())
	var background sync.WaitGroup
	defer background.Wait()
	defer cancel()
	background.Go(func() { produce(ctx, c.kafka) })

	f, output := startFleet(t, c, op.topic, dir)
	defer f.process.Kill()
	background.Go(func() { f.record(output, op.topic) })
	for range op.members {
		f.start(zooKeeperOffsets)
	}
	f.awaitBalance(op)
	from := f.recorder.now()
	switch op {
	case rollingDeploy:
		f.replace(5, zooKeeperOffsets)
	case brokerRestarts:
		c.restartInTurn()
	case clientUpgrade:
		f.replace(op.members, dualCommit)
		f.replace(op.members, kafkaConsumer)
	}
	f.awaitBalance(op)
	return f.recorder.snapshot([]window{{From: from, To: f.recorder.now()}})
}

func startFleet(t *testing.T, c *cluster, topic, dir string) (*fleet, *os.File) {
	args := javaProgram(t, testtool.Kafka111, compileJava(t, testtool.Kafka111, "Fleet"), "Fleet")
	cmd := exec.Command(args[0], append(args[1:], strings.Join(c.kafka, ","), strings.Join(c.zooKeeper, ","), topic)...)
	input, err := cmd.StdinPipe()
	must(t, err)
	output, child, err := os.Pipe()
	must(t, err)
	defer child.Close()
	cmd.Stdout = child
	process, err := testtool.StartIn(dir, topic, cmd)
	must(t, err)
	return &fleet{t: t, process: process, input: input, stopped: make(chan struct{}, 1), recorder: recorder{start: time.Now()}}, output
}

func (f *fleet) record(output *os.File, topic string) {
	defer output.Close()
	for lines := bufio.NewScanner(output); lines.Scan(); {
		switch line := lines.Text(); line {
		case "stopped":
			f.stopped <- struct{}{}
		case "rebalance":
			f.recorder.rebalanced()
		case "failed":
			f.recorder.failed(topic)
		default:
			d := delivery{stream: stream{topic, partition{Topic: topic}}}
			if _, err := fmt.Sscanf(line, "record %d %d %d", &d.Member, &d.Number, &d.Offset); err != nil {
				f.t.Errorf("the fleet printed %q", line)
			}
			f.recorder.delivered(d)
		}
	}
}

func (f *fleet) send(command string, member int) {
	if _, err := fmt.Fprintln(f.input, command, member); err != nil {
		f.t.Fatalf("%v\n%s", err, f.process.Tail(20))
	}
}

func (f *fleet) start(kind string) {
	f.send(kind, f.next)
	f.next++
}

// replace stops the oldest members one at a time, and starts another for each.
func (f *fleet) replace(members int, kind string) {
	for range members {
		f.send("stop", f.oldest)
		select {
		case <-f.stopped:
		case <-time.After(time.Minute):
			f.t.Fatalf("member %d does not stop\n%s", f.oldest, f.process.Tail(20))
		}
		f.oldest++
		time.Sleep(deployStep)
		f.start(kind)
		time.Sleep(deployStep)
	}
}

// awaitBalance returns once all partitions are read and all members read, twice in a row.
func (f *fleet) awaitBalance(op operation) {
	for range 2 {
		testtool.Eventually(f.t, 2*time.Minute, func() error {
			if partitions, members := f.recorder.active(op.topic, op.topic); partitions != op.partitions || members != op.members {
				return fmt.Errorf("%d members read %d partitions", members, partitions)
			}
			return nil
		})
		time.Sleep(2 * commitEvery)
	}
}
