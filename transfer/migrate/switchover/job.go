package switchover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

// This file connects the operator's command to the agent, the background process that carries out a switch or a
// rollback on one host (agent.go). The command writes a Job into an AgentDir, starts the agent, and follows its Status.

// Job is everything that an agent needs, so that it works whatever happens to the configuration. It is stored
// once for each attempt.
type Job struct {
	Member
	Brokers []id.BrokerID // the nodes to wait for, the coordinator first
	// The agent binds Listen. Participants serve nothing there, and connect to Coordinator.
	Listen, Coordinator string
	// These authenticate the agents to each other.
	ClusterID, Secret, Certificate string

	Wait     time.Duration // from the agent's start until the pause, or in a rollback until all have joined
	MaxPause time.Duration // from then until the decision

	Kafka, ZooKeeper *Service        // nil if the host has none
	Barnabas         Service         // the node
	ControlFiles     ControlFiles    `json:"Gate"`
	Self             process.Command // this program, with the flags that its `migrate` subcommands get as Args

	Rollback *Rollback `json:",omitempty"` // nil in a switch
}

// isCoordinator reports whether this host decides the outcome.
func (j *Job) isCoordinator() bool { return j.Node == j.Brokers[0] }

// subcommand returns the subcommand of `barnabas migrate` that has created the job.
func (j *Job) subcommand() string {
	if j.Rollback != nil {
		return "rollback"
	}
	return "switch"
}

// Status is the content of an AgentDir.
type Status struct {
	State
	PausedAt time.Time     // when Pausing was entered
	Pause    time.Duration // until either system served again; known once the Phase is Final
	OnlyRuns bool          // the old server is back, but its ports are secured, so it is unknown whether it serves
}

// unfinished reports whether an attempt has begun and not ended.
func (s Status) unfinished() bool { return s.Phase != "" && !s.Phase.Final() }

// Request is an operator's instruction to a running agent.
type Request string

// The requests. ForceCommit and ForceAbort carry the operator's --resolve, which stands in for the decision of
// a lost coordinator. Neither changes a decision that this host knows.
const (
	Cancel      Request = "cancel"  // abort, if this host still may
	ForceCommit Request = "commit"  // commit, if this host has voted and is in doubt
	ForceAbort  Request = "abort"   // abort, even if this host has voted
	dismiss     Request = "dismiss" // stop serving the decision to absent hosts
)

// AgentDir is the directory through which a command and its agent communicate. The agent executes what
// it finds there, so unlike the migration's other files it is out of the reach of Kafka's user.
type AgentDir string

const (
	jobFile      = "job.json" // exists until the agent has ended
	statusFile   = "status.json"
	requestFile  = "request.json"
	progressFile = "progress.log"
	lockFile     = ".lock" // held by the agent

	serversFile  = "servers.json"  // how a switch has found the servers; it remains for a rollback
	stoppingFile = "stopping.json" // the node's process, from just before a rollback stops it
	exportFile   = "export.json"   // the Export of a rollback, without the snapshot's data
)

// idleInterval is the polling interval outside the pause.
const idleInterval = 100 * time.Millisecond

func (d AgentDir) path(name string) string { return filepath.Join(string(d), name) }

func (d AgentDir) read(name string, v any) error {
	data, err := vfs.ReadFile(vfs.OS(), d.path(name))
	if err != nil {
		return err
	}
	return json.Unmarshal(data, v)
}

func (d AgentDir) write(name string, v any) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return vfs.WriteSecret(vfs.OS(), d.path(name), data)
}

// Open creates the directory, or checks that no other user controls it.
func (d AgentDir) Open() error {
	if err := vfs.EnsureDir(vfs.OS(), string(d)); err != nil {
		return fmt.Errorf("%w: run this as root, or pass --state-dir", err)
	}
	for _, dir := range []string{filepath.Dir(string(d)), string(d)} {
		if owner := platform.Owner(dir); owner != 0 && owner != os.Geteuid() {
			return fmt.Errorf("%s belongs to user %d: pass a --state-dir that only this user can change", dir, owner)
		}
	}
	return os.Chmod(string(d), 0o700)
}

// Status returns the state of the last attempt. Its Phase is empty if there was none.
func (d AgentDir) Status() (s Status, err error) {
	hasAgent := exists(d.path(jobFile))
	err = ignore(d.read(statusFile, &s), fs.ErrNotExist)
	switch {
	case hasAgent && s.Phase == "": // the agent has not stored its first phase yet
		s.Phase = Joining
	case !hasAgent && s.unfinished(): // only an abort can end without being stored
		s.Phase = Aborted
		s.Reason = "the state could not be stored in " + string(d)
	}
	return s, err
}

// Ask passes a request to the agent.
func (d AgentDir) Ask(r Request) error { return d.write(requestFile, r) }

// Begin starts the agent of a new attempt.
func (d AgentDir) Begin(ctx context.Context, job *Job) error {
	last, err := d.Status()
	if err != nil || last.unfinished() {
		refusal := fmt.Errorf("another %s has begun on this host: run the command again to follow it", job.subcommand())
		return errors.Join(refusal, err)
	}
	lock, err := d.dismissAgent(ctx)
	if err != nil {
		return err
	}
	_ = job.systemd(ctx, "stop", job.agentUnit()) // the last agent may still be exiting; usually there is no such unit
	err = d.clear(job)
	if err == nil && job.Rollback == nil {
		err = d.write(serversFile, servers{job.Kafka, job.ZooKeeper, &job.Barnabas})
	}
	if err == nil {
		err = d.write(jobFile, job)
	}
	err = errors.Join(err, lock.Close())
	if err != nil {
		return err
	}
	if err := d.Resume(context.WithoutCancel(ctx)); err != nil {
		return errors.Join(err, d.Ask(Cancel)) // in case the agent starts later
	}
	return nil
}

// dismissAgent ends an agent that has finished, and returns its lock.
func (d AgentDir) dismissAgent(ctx context.Context) (io.Closer, error) {
	err := d.Ask(dismiss)
	if err != nil {
		return nil, err
	}
	return d.awaitLock(ctx)
}

// FreePort ends an agent that only keeps serving the outcome of an attempt, whose port the other direction needs.
func (d AgentDir) FreePort(ctx context.Context) error {
	s, err := d.Status()
	if err != nil || !s.Phase.Final() || !exists(d.path(jobFile)) {
		return err
	}
	lock, err := d.dismissAgent(ctx)
	if err != nil {
		return err
	}
	return lock.Close()
}

// clear removes the files of the previous attempt.
func (d AgentDir) clear(job *Job) error {
	files := []string{
		d.path(jobFile),
		d.path(statusFile),
		d.path(requestFile),
		d.path(progressFile),
		d.path(stoppingFile),
		d.path(exportFile),
	}
	for _, s := range append(job.oldServers(), &job.Barnabas) {
		files = append(files, d.noRestartFile(s))
	}
	return remove(files...)
}

// awaitLock returns when no agent runs, and keeps any from starting.
func (d AgentDir) awaitLock(ctx context.Context) (lock io.Closer, err error) {
	err = until(ctx, idleInterval, func() (_ bool, err error) {
		lock, err = vfs.OS().Lock(d.path(lockFile))
		return err == nil, ignore(err, vfs.ErrLocked)
	})
	return lock, err
}

// Resume starts the agent if it has work and is not running.
func (d AgentDir) Resume(ctx context.Context) error {
	var job Job
	if err := d.read(jobFile, &job); err != nil {
		return ignore(err, fs.ErrNotExist)
	}
	lock, err := vfs.OS().Lock(d.path(lockFile))
	if err != nil {
		return ignore(err, vfs.ErrLocked)
	}
	return errors.Join(lock.Close(), job.installAgent(ctx, d))
}

// Follow copies the agent's progress to out until it has finished, and restarts an agent that has lost its
// supervisor. The end of ctx cancels the switch.
func (d AgentDir) Follow(ctx context.Context, out io.Writer) (Status, error) {
	progress, err := os.OpenFile(d.path(progressFile), os.O_CREATE|os.O_RDONLY, 0o600)
	if err != nil {
		return Status{}, err
	}
	defer progress.Close()
	stopWatching := context.AfterFunc(ctx, func() { _ = d.Ask(Cancel) }) // the deadlines apply anyway
	defer stopWatching()
	for checked := time.Now(); ; time.Sleep(idleInterval) {
		s, err := d.Status()
		_, _ = io.Copy(out, progress) // the terminal may be gone
		if err == nil && s.Phase == "" {
			err = fmt.Errorf("the state could not be stored in %s", d)
		}
		if err != nil || s.Phase.Final() {
			return s, err
		}
		if time.Since(checked) > callTimeout {
			err = d.Resume(context.WithoutCancel(ctx))
			checked = time.Now()
		}
		if err != nil {
			fmt.Fprintln(out, "the agent is not running, and cannot be started:", err)
		}
	}
}

// until polls a condition until it holds or fails, or ctx ends.
func until(ctx context.Context, interval time.Duration, condition func() (bool, error)) error {
	for {
		if done, err := condition(); done || err != nil {
			return err
		}
		if !clock.Sleep(ctx, interval) {
			return context.Cause(ctx)
		}
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// remove durably deletes the files and empty directories that exist.
func remove(paths ...string) error {
	for _, path := range paths {
		err := os.Remove(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		err = errors.Join(err, vfs.OS().SyncDir(filepath.Dir(path)))
		if err != nil {
			return err
		}
	}
	return nil
}

// ignore returns nil in place of the expected error.
func ignore(err, expected error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}
