package switchover

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/migrate/filefault"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
	"github.com/barnabas-mq/barnabas/transfer/migrate/zkdata"
)

// existenceTests matches the operations whose failure counts as an absent file.
var existenceTests = []string{`stat .*`}

// agentlessJob returns a job whose agent exits at once.
func agentlessJob(dir string) *Job {
	return &Job{
		Node: 1, Attempt: "new", Brokers: []id.BrokerID{1}, ControlFiles: ControlFiles{dir, dir},
		Self: process.Command{Path: "true", Env: os.Environ(), Dir: dir, UID: uint32(os.Geteuid())},
	}
}

// An agent that found the old status beside the new job would take the old attempt's decision for its own.
func TestFailedBeginNeverMixesTwoAttempts(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{Spared: existenceTests, Volatile: []string{"001/agent"}} // for its lock and its log
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		dir := t.TempDir()
		j := AgentDir(filepath.Join(dir, "agent"))
		must(t, errors.Join(j.Open(), j.write(jobFile, Job{}), j.write(statusFile, State{Phase: Committed})))
		err := fault.During(func() error { return j.Begin(t.Context(), agentlessJob(dir)) })
		var stored Job
		must(t, ignore(j.read(jobFile, &stored), os.ErrNotExist))
		isNew := stored.Attempt == "new"
		if err == nil && !isNew {
			t.Fatal("the job was not stored")
		}
		if isNew && (exists(j.path(statusFile)) || !exists(j.path(serversFile))) {
			t.Error("the new job has the old status, or a rollback could not recall its servers")
		}
	})
}

func TestOnlyASwitchStoresItsServers(t *testing.T) {
	dir := t.TempDir()
	job := agentlessJob(dir)
	job.Rollback = &Rollback{}
	must(t, AgentDir(dir).Begin(t.Context(), job))
	if exists(AgentDir(dir).path(serversFile)) {
		t.Error("a rollback has stored its own view of the servers")
	}
}

func TestFinishedAttemptIsFollowedAndDismissedOrTheFailureReported(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{Spared: append([]string{`read .*/progress.log`}, existenceTests...), Volatile: []string{"001(/agent)?"}}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		j := AgentDir(filepath.Join(t.TempDir(), "agent"))
		must(t, errors.Join(j.Open(), j.write(jobFile, Job{}), j.write(statusFile, State{Phase: Committed})))
		var status Status
		err := fault.During(func() (err error) {
			status, err = j.Follow(t.Context(), io.Discard)
			if err != nil {
				return err
			}
			return j.FreePort(t.Context())
		})
		var request Request
		_ = j.read(requestFile, &request) // the comparison fails too
		if err == nil && (status.Phase != Committed || request != dismiss) {
			t.Errorf("got %+v, and the request %q", status, request)
		}
	})
}

func TestOnlyAFinishedAgentIsDismissed(t *testing.T) {
	for phase, hasAgent := range map[Phase]bool{Voted: true, Committed: false} {
		j := AgentDir(t.TempDir())
		must(t, j.write(statusFile, State{Phase: phase}))
		if hasAgent {
			must(t, j.write(jobFile, Job{}))
		}
		must(t, j.FreePort(t.Context()))
		if exists(j.path(requestFile)) {
			t.Errorf("%s: the agent was dismissed", phase)
		}
	}
}

// The agent of a host that has voted must neither abort nor forget its job because a file is unreadable.
func TestAgentKeepsItsJobUnlessItHasCompletedTheCommit(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{
		Spared:    append([]string{`\w+ .*/request.json`}, existenceTests...),
		Tolerated: []string{`\w+ .*/progress.log`},
		Volatile:  []string{`001/progress.log`},
	}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		dir := t.TempDir()
		j := AgentDir(dir)
		job := agentlessJob(dir)
		must(t, errors.Join(j.write(jobFile, job), j.write(statusFile, State{Member: job.Member, Phase: Committed})))
		err := fault.During(func() error {
			return j.Run(t.Context(), func(*Job) (*peer.Cluster, error) { return nil, errors.New("port in use") })
		})
		status, statusErr := j.Status()
		if status.Phase != Committed || (err == nil && exists(j.path(jobFile))) {
			t.Errorf("after %v, the status is %+v, %v", err, status, statusErr)
		}
	})
}

// stoppedHost returns a host whose node has stopped. Its exporter is a script.
func stoppedHost(t *testing.T) *host {
	h := idleAgent(t, 1, Joining).host
	h.NodeStopped = true
	h.MaxPause = time.Minute
	h.Self = agentlessJob(h.ControlFiles.Work).Self
	h.Self.Path = filepath.Join(h.Self.Dir, "step")
	writeScript(t, h.Self.Path, exportScript)
	h.Barnabas.Lock = h.agentDir.path("node.lock")
	h.ZooKeeper = &Service{Name: "ZooKeeper", Addrs: []string{"no address"}}
	h.ZooKeeper.UseCommands(":", ":", h.Self)
	h.Rollback = &Rollback{ZooKeeperDirs: zkdata.Server{t.TempDir()}}
	must(t, os.Mkdir(filepath.Join(h.Rollback.ZooKeeperDirs[0], "version-2"), 0o755))
	t.Cleanup(h.stopExporter)
	return h
}

func TestHostVotesForARollbackOnlyWithDurableFiles(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{Spared: append([]string{`\w+ 001/steps?`, `(open|list) .*/barnabas-rollback`}, existenceTests...), Volatile: []string{"001/steps"}}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		h := stoppedHost(t)
		must(t, h.work(t.Context(), State{Phase: CatchingUp}))
		err := fault.During(func() error { return h.work(t.Context(), State{Phase: Pausing, Members: paused.Members}) })
		export, exportErr := h.agentDir.Export()
		isComplete := exportErr == nil && export.Snapshot.Zxid != 0 && h.zooKeeperFiles() == "barnabas-rollback"
		if err == nil && (!isComplete || !h.ControlFiles.RollingBack()) {
			t.Fatalf("the host votes with %+v, %v, and ZooKeeper has %q", export, exportErr, h.zooKeeperFiles())
		}
		must(t, h.work(t.Context(), State{Phase: Aborting}))
		if h.ControlFiles.RollingBack() || h.zooKeeperFiles() != "" {
			t.Errorf("after the abort the node cannot start, or ZooKeeper has %q", h.zooKeeperFiles())
		}
	})
}

func TestAbortOfARollbackReportsAnInterlockThatRemains(t *testing.T) {
	t.Parallel()
	plan := filefault.Plan{Spared: append([]string{`\w+ 001/steps?`}, existenceTests...), Tolerated: []string{`\w+ 002/.*`}, Volatile: []string{"001/steps"}}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		h := stoppedHost(t)
		must(t, createMarker(h.ControlFiles.RollbackInterlock()))
		err := fault.During(func() error { return h.work(t.Context(), State{Phase: Aborting}) })
		if err == nil && h.ControlFiles.RollingBack() {
			t.Error("the node cannot start")
		}
	})
}

func TestZooKeeperStartsOnlyWithItsSnapshot(t *testing.T) {
	for want, prepare := range map[string]func(*host){
		exportFile:   func(*host) {},
		"is missing": func(h *host) { must(t, h.agentDir.write(exportFile, Export{})) },
	} {
		h := stoppedHost(t)
		h.ZooKeeper.UseCommands(":", "echo >started", h.Self)
		prepare(h)
		expectError(t, h.work(t.Context(), State{Phase: Committing}), want)
		if exists(h.agentDir.path("started")) {
			t.Error("ZooKeeper was started with its old files")
		}
	}
}

func TestExportBeginsOnlyIfTheRollbackCouldComplete(t *testing.T) {
	for want, change := range map[string]func(*host){
		"ZooKeeper cannot be started": func(h *host) { h.ZooKeeper.Commands.Start = "./missing" },
		"could not start the node": func(h *host) {
			h.NodeStopped = false
			h.Barnabas.UseCommands(":", "./missing", h.Self)
		},
		"no such file": func(h *host) { h.Self.Path += ".missing" },
	} {
		h := stoppedHost(t)
		change(h)
		expectError(t, h.work(t.Context(), State{Phase: CatchingUp}), want)
		if h.steps() != "" {
			t.Errorf("%s: the steps were %s", want, h.steps())
		}
	}
}

func TestPauseEndsTheWatchOfTheExporterWithoutAnError(t *testing.T) {
	h := stoppedHost(t)
	must(t, h.work(t.Context(), State{Phase: CatchingUp}))
	ctx, pause := context.WithCancel(t.Context())
	pause()
	must(t, h.work(ctx, State{Phase: Ready}))
}

func TestHostWithoutZooKeeperStagesNoSnapshot(t *testing.T) {
	h := stoppedHost(t)
	h.ZooKeeper = nil
	must(t, errors.Join(h.work(t.Context(), State{Phase: CatchingUp}), h.work(t.Context(), State{Phase: Pausing})))
	must(t, h.startZooKeeper(t.Context()))
	if h.zooKeeperFiles() != "" {
		t.Errorf("ZooKeeper has %s", h.zooKeeperFiles())
	}
}

func TestKafkaIsNotStartedBeforeZooKeeperServes(t *testing.T) {
	h := stoppedHost(t)
	h.Kafka = &Service{Name: "Kafka", Lock: h.agentDir.path("kafka.lock")}
	h.Kafka.UseCommands(":", "echo >started", h.Self)
	h.Rollback.Connect = h.ZooKeeper.Addrs
	ended, end := context.WithCancel(t.Context())
	end()
	expectError(t, h.awaitOldServers(ended), "ZooKeeper does not serve yet")
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		expectError(t, h.awaitOldServers(t.Context()), "ZooKeeper does not serve yet")
		if waited := time.Since(began).Truncate(time.Second); waited != quorumWait {
			t.Errorf("it has waited for %v", waited)
		}
	})
	if exists(h.agentDir.path("started")) {
		t.Error("Kafka was started")
	}
}
