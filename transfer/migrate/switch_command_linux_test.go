package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
	"github.com/barnabas-mq/barnabas/transfer/migrate/zkdata"
)

// These tests run the operator's commands Switch and ReturnToKafka up to the agent's start, and after its end.

var errDeclined = errors.New("declined")

// decliningOptions returns the options of an operator who declines, and the output of the command.
func decliningOptions(t *testing.T) (SwitchOptions, *strings.Builder) {
	t.Setenv(failingArgument, "none")
	out := new(strings.Builder)
	o := SwitchOptions{StateDir: t.TempDir(), MaxPause: time.Minute, Out: out, Confirm: func(string) error { return errDeclined }}
	o.Kafka.Stop = ": stop kafka"
	o.Kafka.Start = ": start kafka"
	return o, out
}

// besideKafka returns a prepared broker. This process stands for its Kafka, until stop is called.
func besideKafka(t *testing.T) (h *Host, stop func()) {
	h = hostIn(t, prepared)
	h.record.Peers = map[id.BrokerID]string{0: "127.0.0.1:1"}
	h.AdoptedConfig = func() (config.Config, error) { return config.Config{}, nil }
	h.Overrides = settingsOf("a=${env:" + failingArgument + "}") // so that the node gets the variable
	noError(t, h.enter(prepared))
	var kafka locks
	t.Cleanup(kafka.release)
	noError(t, h.lockKafka(&kafka))
	return h, kafka.release
}

func TestSwitchAsksNothingUnlessItsPreconditionsHold(t *testing.T) {
	type attempt struct {
		*Host
		options   *SwitchOptions
		stopKafka func()
	}
	for refusal, change := range map[string]func(attempt){
		"other Kafka clusters":     func(a attempt) { a.record.SharedEnsemble = true },
		"needs every broker":       func(a attempt) { a.record.Without = []id.BrokerID{2} },
		"identify the running":     func(a attempt) { a.stopKafka() },
		"unknown supervisor":       func(a attempt) { a.options.Kafka.Start = "" },
		"an abort could not start": func(a attempt) { a.options.Kafka.Start = "./missing" },
		"no ZooKeeper server":      func(a attempt) { a.options.ZooKeeper.Start = ":" },
		"has no broker":            func(a attempt) { a.ZooKeeperOnly = true },
		"bad certificate": func(a attempt) {
			a.AdoptedConfig = func() (config.Config, error) { return config.Config{}, errors.New("bad certificate") }
		},
		"cannot identify ZooKeeper": func(a attempt) {
			addr := openPort(t).String()
			a.record.Derived = map[string]string{zooKeeperListenerKey: addr}
			a.AdoptedConfig = func() (config.Config, error) { return config.Config{ZooKeeperListen: addr}, nil }
		},
		"not a directory": func(a attempt) { a.options.StateDir = a.file(stampFile) },
		"invalid character": func(a attempt) {
			putFile(t, "corrupt", string(a.switchAgentDir(*a.options)), "status.json")
		},
		"neither log.dirs nor dataDir": func(a attempt) { a.disks = nil },
	} {
		t.Run(refusal, func(t *testing.T) {
			h, stopKafka := besideKafka(t)
			o, out := decliningOptions(t)
			change(attempt{h, &o, stopKafka})
			if refusal == "unknown supervisor" {
				answerSystemctl(t, "MainPID=0") // the test itself may run in a unit
			}
			expectRefusal(t, h, func(ctx context.Context) (*SwitchReport, error) { return h.Switch(ctx, o) }, refusal)
			expectEqual(t, out.String(), "")
		})
	}
}

// answerSystemctl replaces systemctl by a script with one response.
func answerSystemctl(t *testing.T, response string) {
	bin := t.TempDir()
	noError(t, os.WriteFile(filepath.Join(bin, "systemctl"), []byte("#!/bin/sh\necho "+response+"\n"), 0o700))
	t.Setenv("PATH", bin)
}

func TestSwitchSaysWhatItWillDo(t *testing.T) {
	h, _ := besideKafka(t)
	dir := t.TempDir()
	putFile(t, "dataDir="+dir, dir, "zoo.cfg")
	addr := startStandIn(t, zooKeeperStandIn, filepath.Join(dir, "zoo.cfg"))
	h.record.Derived = map[string]string{zooKeeperListenerKey: addr}
	h.AdoptedConfig = func() (config.Config, error) { return config.Config{ZooKeeperListen: addr}, nil }
	o, out := decliningOptions(t)
	o.ZooKeeper = struct{ Stop, Start string }{": stop zk", ": start zk"}
	o.Node = struct{ Stop, Start string }{": stop node", ": start node"}
	_, err := h.Switch(t.Context(), o)
	expectEqual(t, err, errDeclined)
	expectMentions(t, out, "with `: stop zk` and hold its port", "start barnabas with `: start node`",
		"within 1m0s, kill Kafka and serve the waiting clients, then run `: stop kafka`", "a reboot starts barnabas and not ZooKeeper")
}

func TestDescriptionOfASwitchFollowsTheSupervisors(t *testing.T) {
	job := &switchover.Job{
		Kafka:     &switchover.Service{Name: "Kafka", NoHandover: true},
		ZooKeeper: &switchover.Service{Name: "ZooKeeper", Unit: "zk.service"},
		Barnabas:  switchover.Service{Name: "barnabas", Unit: "node.service"},
	}
	expectEqual(t, describeSwitch(job, "/state"), `
When all hosts have confirmed, this one will:
  - freeze Kafka (process 0)
  - kill ZooKeeper (process 0, zk.service) and hold its port
  - start node.service
  - if all nodes are ready within 0s, kill Kafka and serve the waiting clients, then enable the new unit and disable the old ones
  - otherwise, return to Kafka and ZooKeeper
`+noHandoverWarning+".\n")
}

func TestLowestBrokerCoordinatesTheAgents(t *testing.T) {
	brokers := map[id.BrokerID]string{3: "three:9094", 2: "two:9094"}
	for node, listen := range map[id.BrokerID]string{2: "192.0.2.1:7", 3: "localhost:0"} {
		job := &switchover.Job{Node: node}
		connectAgents(job, brokers, config.Config{ClusterListen: "192.0.2.1:9094", Certificate: "node.pem"}, 7)
		expectEqual(t, []string{job.Coordinator, job.Listen, job.Certificate}, []string{"two:7", listen, absolute("node.pem")})
	}
}

// endedAttempt makes an AgentDir look as if its agent had ended with this status. A job that remains belongs to an
// agent that runs until the command has begun to follow it.
func endedAttempt(t *testing.T, agentDir switchover.AgentDir, o *SwitchOptions, status string) {
	dir := string(agentDir)
	putFile(t, `{"Phase":"voted"}`, dir, "status.json")
	putFile(t, "{}", dir, "job.json")
	putFile(t, "progress\n", dir, "progress.log")
	var agent locks
	t.Cleanup(agent.release)
	noError(t, agent.take(filepath.Join(dir, lockFile), nil))
	o.Out = writerFunc(func() { putFile(t, status, dir, "status.json") })
}

type writerFunc func()

func (f writerFunc) Write(p []byte) (int, error) {
	f()
	return len(p), nil
}

func TestSwitchFollowsAnUnfinishedAttemptToItsOutcome(t *testing.T) {
	t.Parallel()
	for status, want := range map[string]string{
		`{"Phase":"aborted","Reason":"why"}`:                                  "aborted before the pause: why",
		`{"Phase":"aborted","Reason":"why","Paused":true,"Pause":2000000000}`: "Kafka serves again after a pause of 2.0 s: why",
		`{"Phase":"aborted","Reason":"why","Paused":true,"OnlyRuns":true}`:    "Kafka runs again",
		`{"Phase":"committed","Pause":2000000000}`:                            "switched node 0 to barnabas after a pause of 2.0 s",
		`corrupt`: "invalid character",
	} {
		h := hostIn(t, prepared)
		h.ZooKeeperOnly = true
		h.Config.ZooKeeperListen = openPort(t).String() // the node serves
		o := SwitchOptions{StateDir: t.TempDir()}
		endedAttempt(t, h.switchAgentDir(o), &o, status)
		report, err := h.Switch(t.Context(), o)
		if got := fmt.Sprint(err, report); !strings.Contains(got, want) {
			t.Errorf("%s: got %s", status, got)
		}
	}
}

func TestRollbackFollowsAnUnfinishedAttemptToItsOutcome(t *testing.T) {
	t.Parallel()
	const paused = `{"Phase":"aborted","Reason":"why","Paused":true,"Pause":2000000000}`
	for _, c := range []struct {
		status, export string
		nodeRuns       bool
		want           string
	}{
		{status: `{"Phase":"aborted","Reason":"why"}`, want: "aborted before the pause: why"},
		{status: paused, want: "the node is not running"},
		{status: paused, nodeRuns: true, want: "barnabas runs again after a pause of 2.0 s: why"},
		{status: `{"Phase":"committed","Pause":2000000000}`, export: `{"Report":{"node":7}}`, want: "returned node 7 to Kafka \npause: 2.0 s until"},
		{status: `{"Phase":"committed"}`, export: "corrupt", want: "its report is lost: invalid character"},
		{status: "corrupt", want: "invalid character"},
	} {
		h := hostIn(t, started)
		var node locks
		noError(t, h.lockNode(&node))
		if !c.nodeRuns {
			node.release()
		}
		o := SwitchOptions{StateDir: t.TempDir()}
		endedAttempt(t, h.rollbackAgentDir(o), &o, c.status)
		putFile(t, c.export, string(h.rollbackAgentDir(o)), "export.json")
		report, err := h.ReturnToKafka(t.Context(), o)
		node.release()
		if got := fmt.Sprint(err, report); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestRollbackRepeatsOnlyTheReportOfItsOwnLastCommit(t *testing.T) {
	const begins = "bad setting" // the first refusal of a new attempt
	for _, c := range []struct {
		status  string
		attempt *rollbackPort
		resolve string
		want    string
	}{
		{`{"Phase":"committed","Attempt":"a"}`, &rollbackPort{Attempt: "a"}, "", "its report is lost"},
		{`{"Phase":"committed","Attempt":"a"}`, &rollbackPort{Attempt: "b"}, "", begins},
		{`{"Phase":"committed","Attempt":"a"}`, nil, "", begins},
		{`{"Phase":"aborted","Attempt":"a"}`, &rollbackPort{Attempt: "a"}, "", begins},
		{`{}`, nil, "", begins},
		{`{}`, nil, "commit", "--resolve applies only"},
		{`corrupt`, nil, "", "invalid character"},
	} {
		h := hostIn(t, started)
		h.ConfigError = errors.New(begins)
		h.record.Rollback = c.attempt
		o := SwitchOptions{StateDir: t.TempDir(), Managed: true, Resolve: c.resolve, Out: io.Discard}
		putFile(t, c.status, string(h.rollbackAgentDir(o)), "status.json")
		expectRefusal(t, h, func(ctx context.Context) (*RollbackReport, error) { return h.ReturnToKafka(ctx, o) }, c.want)
	}
}

func TestRollbackWithNothingToExportNeedsNoAgent(t *testing.T) {
	o := SwitchOptions{StateDir: t.TempDir()}
	_, err := reopenHost(t, t.TempDir()).ReturnToKafka(t.Context(), o)
	expectError(t, err, "no migration in progress")

	h := hostIn(t, prepared)
	_, err = h.ReturnToKafka(t.Context(), o)
	noError(t, err)
	expectEqual(t, h.record.Phase, rolledBack)
	expectEqual(t, listDir(t, o.StateDir), nil)
}

// withZooKeeperFiles gives a switched host the files of a stopped ZooKeeper server, and returns its dataDir.
func withZooKeeperFiles(t *testing.T, h *Host, o *SwitchOptions) string {
	dir := t.TempDir()
	noError(t, os.Mkdir(filepath.Join(dir, "version-2"), 0o755))
	h.record.Derived = map[string]string{zooKeeperListenerKey: "127.0.0.1:1"}
	h.record.Server = &zooKeeperServer{ID: 1, Dirs: []string{dir}, Voters: []int{1, 2, 3}, Quorum: 2}
	o.ZooKeeper = struct{ Stop, Start string }{": stop zk", ": start zk"}
	return dir
}

// stepOutput names the variable with the output of the stand-in for barnabas.
const stepOutput = "TEST_STEP_OUTPUT"

func TestManagedRollbackAsksNothingUnlessItsPreconditionsHold(t *testing.T) {
	type attempt struct {
		*Host
		*testing.T
		options *SwitchOptions
	}
	for refusal, change := range map[string]func(attempt){
		"other Kafka clusters": func(a attempt) { a.record.SharedEnsemble = true },
		"--overwrite-kafka":    func(a attempt) { a.OverwriteKafka = true },
		"ZooKeeper is running": func(a attempt) {
			a.ZooKeeper.Addrs = []string{respondingPort(a.T, []byte("Zookeeper version: 3.4.10")).String()}
		},
		"has no broker":          func(a attempt) { a.ZooKeeperOnly = true },
		"pass --zoo-cfg":         func(a attempt) { a.record.Server = nil },
		"has no dataDir":         func(a attempt) { a.ZooConfig = a.file("missing.cfg") },
		"use ZooKeeper's files":  func(a attempt) { a.record.Server.Dirs = []string{a.TempDir()} },
		"how ZooKeeper is":       func(a attempt) { a.options.ZooKeeper.Start = "" },
		"Kafka cannot be":        func(a attempt) { a.options.Kafka.Start = "./missing" },
		"--state-dir of the":     func(a attempt) { putFile(a.T, "corrupt", string(a.switchAgentDir(*a.options)), "servers.json") },
		"not ready to roll back": func(a attempt) { a.Setenv(failingArgument, switchover.StepPlan) },
		"invalid character":      func(a attempt) { a.Setenv(stepOutput, "corrupt") },
		"disk is full": func(a attempt) {
			var report RollbackReport
			report.Findings.block("", "disk is full")
			outline, err := json.Marshal(rollbackOutline{Report: &report})
			noError(a.T, err)
			a.Setenv(stepOutput, string(outline))
		},
	} {
		t.Run(refusal, func(t *testing.T) {
			h := hostIn(t, started)
			o, out := decliningOptions(t)
			o.Managed = true
			withZooKeeperFiles(t, h, &o)
			change(attempt{h, t, &o})
			expectRefusal(t, h, func(ctx context.Context) (*RollbackReport, error) { return h.ReturnToKafka(ctx, o) }, refusal)
			expectEqual(t, out.String(), "")
		})
	}
}

func TestManagedRollbackSaysWhatItWillDoAndSetAside(t *testing.T) {
	h := hostIn(t, started)
	o, out := decliningOptions(t)
	dir := withZooKeeperFiles(t, h, &o)
	o.Managed = true
	adoptedAt := time.UnixMilli(5000)
	noError(t, os.Chtimes(h.file(stampFile), adoptedAt, adoptedAt))
	changedAt := func(ms int64) zkclient.Node { return zkclient.Node{Mtime: ms} }
	lock := changedAt(5001)
	lock.Session = 7
	tree := &zkclient.Tree{Zxid: 1, Sessions: map[int64]int32{7: 6000}, Nodes: map[string]zkclient.Node{
		"/": {}, "/adopted": changedAt(5000), "/later": changedAt(5001), "/zookeeper": changedAt(5001), "/lock": lock,
	}}
	putFile(t, string(zkdata.Encode(tree).Data), dir, "version-2", "snapshot.1")
	t.Setenv(stepOutput, `{"Report":{},"Brokers":{"0":"127.0.0.1:1"}}`)

	_, err := h.ReturnToKafka(t.Context(), o)
	expectEqual(t, err, errDeclined)
	expectMentions(t, out, "set aside with its files: /later", `this one will:
  - export the logs
  - set ZooKeeper's files aside within `+dir+`, and give it barnabas's znodes and sessions
  - start ZooKeeper with `+"`: start zk`\n  - start Kafka with `: start kafka`"+`
After the rollback, make sure that a reboot starts the old servers`)
	for _, unchanged := range []string{"/adopted", "/zookeeper", "/lock"} {
		expectEqual(t, strings.Contains(out.String(), unchanged), false)
	}
	expectEqual(t, listDir(t, o.StateDir), nil)
}

func TestDescriptionOfARollbackFollowsTheSupervisors(t *testing.T) {
	job := &switchover.Job{Kafka: &switchover.Service{Name: "Kafka", Unit: "kafka.service"}, Barnabas: switchover.Service{Name: "barnabas"}}
	expectEqual(t, describeRollback(job), `
When all hosts have confirmed, this one will:
  - export the logs while barnabas serves
  - when all hosts have caught up, stop barnabas (process 0), which closes its ports
  - start and enable kafka.service
  - or start barnabas again, unless all exports are complete within 0s
`)
}

func TestRepeatedSwitchReportsACommitThatStands(t *testing.T) {
	h := hostIn(t, started)
	h.ZooKeeperOnly = true
	h.Config.ZooKeeperListen = openPort(t).String() // the node serves
	o := SwitchOptions{StateDir: t.TempDir(), Out: io.Discard}
	putFile(t, `{"Phase":"committed","Pause":2000000000}`, string(h.switchAgentDir(o)), "status.json")
	report, err := h.Switch(t.Context(), o)
	noError(t, err)
	expectEqual(t, report.PauseSeconds, 2)
}

func TestUnusableZooKeeperConfigurationStopsAManagedRollback(t *testing.T) {
	const ensemble = "server.1=a:1:2\nserver.2=b:1:2\n"
	for refusal, zooCfg := range map[string]string{
		"cannot read the ensemble's members": "dynamicConfigFile=/missing/zoo.cfg.dynamic\n",
		"myid file is invalid":               ensemble,
	} {
		h := hostIn(t, started)
		o, _ := decliningOptions(t)
		o.Managed = true
		dir := withZooKeeperFiles(t, h, &o)
		putFile(t, zooCfg+"dataDir="+dir, dir, "zoo.cfg")
		putFile(t, "one", dir, "myid")
		h.ZooConfig = filepath.Join(dir, "zoo.cfg")
		expectRefusal(t, h, func(ctx context.Context) (*RollbackReport, error) { return h.ReturnToKafka(ctx, o) }, refusal)
	}
}
