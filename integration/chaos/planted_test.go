package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/cli/verify/check"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/partition/log"
	"github.com/barnabas-mq/barnabas/partition/record"
)

// These tests inject a violation for each checker. The record checkers are tested in
// cli/verify/check.

func TestReplicasThatDifferAreFound(t *testing.T) {
	replica := func(epoch id.LeaderEpoch, values string) string {
		dir := t.TempDir()
		l, _, err := log.Open(vfs.OS(), dir, log.Config{}, 0)
		for i := 0; err == nil && i < len(values); i++ {
			var b []byte
			if b, err = record.NewCodecs(0).Build(nil, record.PlainHeader(), []record.Record{{Timestamp: 1, Value: []byte{values[i]}}}); err == nil {
				_, err = l.AppendAsLeader(b, epoch, 0)
			}
		}
		if err != nil || l.Close() != nil {
			t.Fatal(err)
		}
		return dir
	}
	sound := replica(0, "abc")
	if err := sameBytes([]string{sound, replica(0, "abcd")}, 3, false); err != nil {
		t.Errorf("above the high watermark: %v", err)
	}
	for what, dir := range map[string]string{"another value": replica(0, "axc"), "another epoch": replica(1, "abc"), "a short log": replica(0, "ab")} {
		if sameBytes([]string{sound, dir}, 3, false) == nil {
			t.Errorf("%s was not detected", what)
		}
		if err := sameBytes([]string{sound, dir}, 3, true); (err == nil) != (what == "another epoch") {
			t.Errorf("%s, after a bit was changed: %v", what, err)
		}
	}
	if err := errors.Join(repaired(sound), repaired(filepath.Join(sound, "gone"))); err != nil {
		t.Error(err)
	}
	if err := os.Truncate(filepath.Join(sound, "00000000000000000000.log"), 100); err != nil || repaired(sound) == nil {
		t.Errorf("a corrupt replica counts as repaired: %v", err)
	}
}

func TestStormsAndLeaksAreFound(t *testing.T) {
	node := func(term, goroutines, files, cpu float64) metrics {
		return metrics{"barnabas_raft_term": term, "go_goroutines": goroutines, "process_open_fds": files, "process_cpu_seconds_total": cpu}
	}
	before := node(5, 100, 150, 10)
	for after, want := range map[*metrics]string{
		new(node(9, 110, 170, 10.5)): "<nil>",
		new(node(15, 110, 170, 10)):  "Raft had 10 terms in 10s",
		new(node(5, 300, 170, 10)):   "300 goroutines for 25 partitions",
		new(node(5, 110, 900, 10)):   "900 open files for 25 partitions",
		new(node(5, 110, 170, 20)):   "uses 100 % of a CPU",
		new(metrics):                 "exposes no metrics",
	} {
		if got := fmt.Sprint(errors.Join(checkElectionRate(before, *after, 10*time.Second), checkIdle(before, *after, 10*time.Second, 25))); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestMissingFailoverIsDetected(t *testing.T) {
	const faulty = 1
	for _, c := range []struct {
		controller, leader int32
		isr                []int32
		want               string
	}{
		{2, 3, []int32{2, 3}, "<nil>"},
		{2, -1, []int32{faulty}, "<nil>"},
		{faulty, 3, []int32{2, 3}, "no other node leads the quorum"},
		{-1, 3, []int32{2, 3}, "no other node leads the quorum"},
		{2, faulty, []int32{faulty, 2}, "no other node leads t-0"},
		{2, -1, []int32{2}, "no other node leads t-0"},
	} {
		topic := kmsg.MetadataResponseTopic{Topic: new("t"), Partitions: []kmsg.MetadataResponseTopicPartition{{Leader: c.leader, ISR: c.isr}}}
		if got := replaced(faulty, &kmsg.MetadataResponse{ControllerID: c.controller, Topics: []kmsg.MetadataResponseTopic{topic}}); fmt.Sprint(got) != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestStrayReplicasAndExitsAreDetected(t *testing.T) {
	c := inspection{cluster: &cluster{Cluster: harness.Start(t, harness.Options{}), t: &standaloneT{}}}
	if err := os.MkdirAll(c.replicaDir(1, "verify-1-gone", 0), 0o755); err != nil || c.nothingLeftOver(nil) == nil {
		t.Errorf("the directory of a deleted topic was not detected: %v", err)
	}
	c.checkNoExits()
	n := c.Node(1)
	for _, name := range []string{"barnabas_raft_term", "go_goroutines", "process_open_fds", "process_cpu_seconds_total"} {
		if _, ok := c.metrics(n)[name]; !ok {
			t.Errorf("the checks use %s, but the node does not export it", name)
		}
	}
	testtool.Eventually(t, harness.StartLimit, func() error {
		if n.Alive() {
			return fmt.Errorf("the node is still running: %v", syscall.Kill(n.Pid(), syscall.SIGKILL))
		}
		return nil
	})
	defer func() {
		if _, found := recover().(fatalError); !found {
			t.Error("an unexpected exit was not detected")
		}
	}()
	c.checkNoExits()
}

// withoutEvents starts a ZooKeeper proxy that drops the watch events of one znode.
func withoutEvents(n *harness.Node, path string) string {
	l := n.Listen()
	carry := func(client net.Conn) {
		defer client.Close()
		port, err := harness.DialTimeout("tcp", n.ZooKeeper, time.Minute)
		if err != nil {
			return
		}
		go func() { io.Copy(port, client); port.Close() }()
		for size := uint32(0); binary.Read(port, binary.BigEndian, &size) == nil; {
			frame, _ := io.ReadAll(io.LimitReader(port, int64(size)))
			if !strings.HasPrefix(string(frame), "\xff\xff\xff\xff") || !strings.HasSuffix(string(frame), path) {
				client.Write(append(binary.BigEndian.AppendUint32(nil, size), frame...))
			}
		}
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go carry(client)
		}
	}()
	return l.Addr().String()
}

// Another client simulates a faulty broker by tampering with the workload's znodes and topics.
func TestFaultsOfSessionsAndTablesAreFound(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		const root = "/verify-1"
		c := harness.Start(t, harness.Options{})
		load, err := verify.Start(t.Context(), t.Context(), verify.Options{Seed: 1, Brokers: c.Brokers(), ZooKeeper: withoutEvents(c.Node(1), root), Patience: 15 * time.Second,
			Rate: 50, Client: harness.ClientOptions(c.Brokers()), Dial: harness.Dial})
		if err != nil {
			t.Fatal(err)
		}
		tamperer := fixture.DialZK(t, c.ZooKeeper())
		admin, deleted := kadm.NewClient(harness.Client(t, c.Brokers())), 0
		testtool.Eventually(t, harness.StartLimit, func() error {
			names, _, _ := tamperer.Children(root)
			for _, name := range names {
				if strings.HasPrefix(name, "ephemeral-") && tamperer.Delete(root+"/"+name, 0) == nil {
					deleted++
				}
			}
			if deleted < 10 || load.Numbers().Faults <= deleted {
				return errors.New("the clients have not met all faults yet")
			}
			return nil
		})
		_, err = tamperer.Create(root+"/ephemeral-of-nobody", nil, 0, zk.WorldACL(zk.PermAll))
		_, err2 := admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("delete")}}, "verify-1-table")
		if err := errors.Join(err, err2); err != nil {
			t.Fatal(err)
		}
		testtool.Eventually(t, harness.StartLimit, func() error {
			ends, _ := admin.ListEndOffsets(t.Context(), "verify-1-table")
			if ends["verify-1-table"][0].Offset < 20 {
				return errors.New("too few records to lose")
			}
			done, err := admin.DeleteRecords(t.Context(), ends.Offsets())
			return errors.Join(err, done.Error())
		})
		testtool.Eventually(t, harness.StartLimit, func() error { // the first two are kept, and the third is deleted
			if there, err := admin.ListTopics(t.Context()); err != nil || !there.Has("verify-1-topic-4") {
				return fmt.Errorf("too few topics were made: %v", err)
			}
			return nil
		})
		_, err = admin.DeleteTopic(t.Context(), "verify-1-topic-0")
		_, err2 = admin.CreateTopic(t.Context(), 1, 1, nil, "verify-1-topic-2")
		_, err3 := admin.CreatePartitions(t.Context(), 1, "verify-1-topic-1")
		if err := errors.Join(err, err2, err3); err != nil {
			t.Fatal(err)
		}
		v, err := load.Finish(t.Context())
		for _, rule := range []string{"change before its event", "ephemeral lost", "ephemeral stays", "lost", "topic lost", "topic came back", "wrong partitions"} {
			if !slices.ContainsFunc(v.Faults, func(f check.Fault) bool { return f.Rule == rule }) {
				t.Errorf("%q is not found: %v\n%v", rule, err, v)
			}
		}
	})
}
