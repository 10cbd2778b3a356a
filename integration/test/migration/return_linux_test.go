//go:build compat

package migration

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

func (c *cluster) declareExpiring() {
	c.declare("expiring", c.spread(1), object{"segment.bytes": smallSegments, "retention.bytes": "30000"})
}

// returnToKafka runs a managed rollback. While the other hosts wait for the last, the cluster creates a topic,
// compacts, deletes segments and opens a transaction.
func (s *scenario) returnToKafka() {
	client := s.modernClient()
	defer client.Close()
	s.fill(client, "expiring", "early", 10)
	s.run(s.Brokers[:1], "rollback", "--dry-run")
	s.say("Rolling back, while barnabas gets a new topic and new records")
	last := s.Brokers[len(s.Brokers)-1]
	commands := s.beginRollback(nil)
	s.holdExporter(last, commands[len(s.Brokers)-1])
	s.awaitOutput(commands[0], "ready to pause")
	s.changeMetadata()
	s.fill(client, "compacted", "late", 20)
	s.fill(client, "expiring", "late", 60) // these alone are far above retention.bytes, in every message format
	start := s.awaitDeletion(client, "expiring")
	var open *kgo.Client
	if s.hasTransactions() {
		open = s.openTransaction("back", kgo.MaxVersions(kversion.V1_1_0()))
	}
	s.awaitCompaction()
	s.remember()
	checkSession := s.holdLock()

	s.signal(syscall.SIGCONT, "--step export")
	s.awaitOutput(commands[0], "stopping the node")
	s.signalLibrdkafka(syscall.SIGSTOP) // see rollBack
	s.expectCommit(commands)
	s.signalLibrdkafka(syscall.SIGCONT)
	checkSession()
	s.say("Restarting only franz-go, as the dry run asks")
	s.restartFranz()
	s.verify("Kafka")
	for at := range s.read("expiring") {
		if at.offset < start {
			s.t.Fatalf("Kafka serves offset %d, but barnabas had deleted those below %d", at.offset, start)
		}
	}
	if open != nil {
		s.must(open.EndTransaction(s.context(), kgo.TryCommit))
		s.eventually(func() error {
			if n := len(s.read("pending")); n != 120 {
				return fmt.Errorf("%d records are visible, want the 120 of two committed transactions", n)
			}
			return nil
		})
	}
}

// beginRollback gives the first broker more flags.
func (s *scenario) beginRollback(firstFlags []string) (commands []*testtool.Process) {
	for _, h := range s.Hosts {
		commands = append(commands, s.startRollback(h, firstFlags...))
		firstFlags = nil
	}
	return commands
}

func (s *scenario) startRollback(h *reference.Host, flags ...string) *testtool.Process {
	cmd := s.command(h, "rollback", slices.Concat(s.rollbackFlags(), []string{patient}, flags)...)
	return s.Start(h.Dir, fmt.Sprint("rollback-", time.Now().UnixMilli()), cmd)
}

// holdExporter stops a host's exporter as soon as it runs.
func (s *scenario) holdExporter(h *reference.Host, command *testtool.Process) {
	exporter := "--step export --config " + h.Config
	for ; s.processes(exporter) == nil; time.Sleep(time.Millisecond) {
		if !command.Alive() {
			s.t.Fatalf("no export has started:\n%s", command.Tail(20))
		}
	}
	s.signal(syscall.SIGSTOP, exporter)
}

func (s *scenario) expectCommit(commands []*testtool.Process) {
	s.t.Helper()
	for _, p := range commands {
		err := p.WaitFor(timeout)
		if out := p.Tail(100); err != nil || strings.Contains(out, "exporting a replica again") {
			s.t.Fatalf("%s: %v\n%s", p.Log, err, out)
		}
	}
	if *demo {
		text := "\n$ barnabas migrate rollback --config server.properties\n" + commands[0].Tail(100)
		fmt.Println(strings.NewReplacer("\n", "\n        ", s.Dir+"/", "").Replace(text))
	}
}

// awaitDeletion returns the log start offset of a partition once retention has raised it.
func (s *scenario) awaitDeletion(client *kgo.Client, topic string) (start int64) {
	s.eventually(func() error {
		starts, err := kadm.NewClient(client).ListStartOffsets(s.context(), topic)
		if first, _ := starts.Lookup(topic, 0); err == nil && first.Offset > 100 {
			start = first.Offset
			return nil
		}
		return fmt.Errorf("retention has not deleted the early records: %v, %v", starts, err)
	})
	return start
}

func (s *scenario) awaitCompaction() {
	s.eventually(func() error {
		if n := len(s.read("compacted")); n > 120 {
			return fmt.Errorf("the compacted topic still has %d records", n)
		}
		return nil
	})
}

// TestRollbackSurvivesKills kills agents, exporters, nodes and whole hosts in each phase.
func TestRollbackSurvivesKills(t *testing.T) {
	if !isolate(t) {
		return
	}
	s := &scenario{binary: harness.Binary(t, false), began: time.Now()}
	s.clients = newCluster(t, reference.Layout{Release: "1.1.1", Brokers: 3, ZooKeepers: 3}, false,
		"log.flush.start.offset.checkpoint.interval.ms=1000").declareClients()
	s.declareHistory()
	s.startKafka()
	s.seedHistory()
	s.prepare()
	s.run(s.Hosts, "switch", "--yes", "--skip-rehearsal", patient)
	s.startLegacy()
	s.startFranz()
	s.awaitProgress()
	s.remember()
	checkSession := s.holdLock()
	s.abortDuringTheExport()
	s.abortDuringThePause()
	s.verify("barnabas")
	s.commitDespiteKills()
	checkSession()
	s.restartFranz()
	s.verify("Kafka")
}

// expectRollbackAbort also requires that all nodes run.
func (s *scenario) expectRollbackAbort(commands []*testtool.Process, reason string) {
	s.t.Helper()
	for _, p := range commands {
		if s.awaitOutput(p, reason); p.WaitFor(timeout) == nil {
			s.t.Errorf("%s: an aborted rollback exits with 0", p.Log)
		}
	}
	if nodes := s.processes("server --config"); len(nodes) != len(s.Hosts) {
		s.t.Fatalf("only the nodes %v run after the abort", nodes)
	}
	s.awaitInSync()
	s.eventually(func() error {
		left, _ := filepath.Glob(filepath.Join(s.Brokers[0].LogDirs[0], ownDirectory+"0", "migration", "export*"))
		if left != nil {
			return fmt.Errorf("the abort has left %v", left)
		}
		return nil
	})
}

// killHost ends everything that barnabas and its rollback run on a host.
func (s *scenario) killHost(h *reference.Host) {
	s.eventually(func() (err error) {
		for pid, args := range s.commandLines() {
			if slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, h.Dir+"/") }) {
				_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
				err = fmt.Errorf("process %d is still running", pid)
			}
		}
		return err
	})
}

func (s *scenario) abortDuringTheExport() {
	other := s.Brokers[1]
	for reason, fault := range map[string]func(commands []*testtool.Process){
		"the command was interrupted": func(commands []*testtool.Process) { s.must(commands[1].Signal(syscall.SIGINT)) },
		"its agent was restarted":     func([]*testtool.Process) { s.signal(syscall.SIGKILL, "--agent "+other.Dir) },
		"export failed":               func([]*testtool.Process) { s.signal(syscall.SIGKILL, "--step export --config "+other.Config) },
	} {
		s.say("Aborting the export, because %s", reason)
		nodes := slices.Sorted(slices.Values(s.processes("server --config")))
		commands := s.beginRollback([]string{"--rate=1KiB"})
		s.awaitOutput(commands[1], "ready to pause")
		fault(commands)
		s.awaitOutput(commands[0], reason)
		s.expectRollbackAbort(commands, "staying on barnabas")
		if now := slices.Sorted(slices.Values(s.processes("server --config"))); !slices.Equal(now, nodes) {
			s.t.Fatalf("the nodes were %v and are %v", nodes, now)
		}
	}
}

// beginHeldRollback lets the coordinator's stop command wait for release, before or after it stops the node.
func (s *scenario) beginHeldRollback(stopsFirst bool) (commands []*testtool.Process, release func()) {
	h, file := s.Brokers[0], filepath.Join(s.t.TempDir(), "released")
	stop := []string{fmt.Sprintf("until [ -e %s ]; do sleep 0.1; done", file), fmt.Sprintf("kill %d || true", s.processes("server --config " + h.Config)[0])}
	if stopsFirst {
		slices.Reverse(stop)
	}
	// The quotes keep the command from looking like a node.
	commands = s.beginRollback([]string{"--node-stop", "true; " + strings.Join(stop, "; "), "--node-start", "exec " + s.binary + " 'server' --config " + h.Config})
	return commands, func() { s.must(os.WriteFile(file, nil, 0o644)) }
}

func (s *scenario) abortDuringThePause() {
	other := s.Brokers[1]
	s.say("Killing a host and another's node while the nodes stop")
	commands, release := s.beginHeldRollback(false)
	s.awaitOutput(commands[1], "the node has stopped")
	s.killHost(other)
	s.signal(syscall.SIGKILL, "server --config "+s.Brokers[0].Config)
	s.refused(other, "a rollback of", "server")
	commands[1] = s.startRollback(other)
	s.awaitOutput(commands[0], "DECIDED: abort")
	release()
	s.expectRollbackAbort(commands, "barnabas runs again")

	s.say("Killing the coordinator's host after the others have voted")
	commands, release = s.beginHeldRollback(true)
	s.awaitOutput(commands[1], "the export is complete")
	s.killHost(s.Brokers[0])
	release()
	s.awaitOutput(commands[1], "CLIENTS ARE PAUSED")
	commands[0] = s.startRollback(s.Brokers[0])
	s.expectRollbackAbort(commands, "barnabas runs again")
}

func (s *scenario) commitDespiteKills() {
	s.say("Killing a host that has voted, and then agents and steps during the commit")
	other := s.Brokers[1]
	commands, release := s.beginHeldRollback(true)
	for _, p := range commands[1:] {
		s.awaitOutput(p, "the export is complete")
	}
	s.killHost(other)
	commands[1] = s.startRollback(other)
	release()
	s.awaitOutput(commands[0], "DECIDED: commit")
	for delay := 10 * time.Millisecond; delay < time.Second; delay += delay / 2 {
		s.signal(syscall.SIGKILL, "--agent")
		s.signal(syscall.SIGKILL, "--step")
		time.Sleep(delay)
	}
	s.expectCommit(commands)
	s.run(s.Hosts, "rollback", s.rollbackFlags()...) // it only reports again
}
