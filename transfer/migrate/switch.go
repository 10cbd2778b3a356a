package migrate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"path/filepath"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
	"github.com/barnabas-mq/barnabas/transfer/compare"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
)

// This file is the operator's command in a switch. It plans the agent's job (switch_plan.go), runs the steps that
// precede the confirmation (switch_steps.go), starts the agent, and then only follows the agent's directory.

// SwitchOptions are the operator's choices for Switch and ReturnToKafka.
type SwitchOptions struct {
	MaxPause, Wait time.Duration
	Port           int // on which the coordinator's agent listens
	StateDir       string
	NoSupervisor   bool
	SkipRehearsal  bool
	Resolve        string // "commit", "abort" or ""
	// The operator's shell commands for the servers that systemd does not run.
	Kafka, ZooKeeper, Node struct{ Stop, Start string }

	// These apply to a rollback. Managed means that the operator has passed a flag which a manual one would
	// ignore, Manual the opposite, and UnitChosen that Options.Unit is more than the default.
	Managed, Manual, UnitChosen bool
	// Confirmed means that Confirm asks nothing, so a rollback reads no logs to prepare its question.
	Confirmed bool

	Flags   []string // with which other migrate commands reach the same configuration and ensemble
	Confirm func(question string) error
	Out     io.Writer // for progress
}

// SwitchReport is the result of a switch that was committed.
type SwitchReport struct {
	Node         id.BrokerID     `json:"node"`
	PauseSeconds float64         `json:"pauseSeconds"`
	Verification *compare.Report `json:"verification,omitempty"`
}

func (r *SwitchReport) String() string {
	text := fmt.Sprintf("switched node %d to barnabas after a pause of %.1f s\n", r.Node, r.PauseSeconds)
	if r.Verification != nil {
		text += r.Verification.String()
	}
	return text
}

// Switch replaces the running Kafka and ZooKeeper together with the same call on all other hosts. If a
// switch has begun, it follows that one.
func (h *Host) Switch(ctx context.Context, o SwitchOptions) (*SwitchReport, error) {
	if err := h.requireDirs(); err != nil {
		return nil, err
	}
	if h.record.Phase == "" || h.record.Phase == rolledBack {
		return nil, fmt.Errorf("this host is not prepared: run %s first", h.invocation().command("migrate prepare"))
	}
	agentDir := h.switchAgentDir(o)
	if err := agentDir.Open(); err != nil {
		return nil, err
	}
	last, err := agentDir.Status()
	commitStands := last.Phase == switchover.Committed && h.formed() // no rollback has undone it
	switch {
	case err != nil:
	case o.Resolve != "":
		err = forceDecision(ctx, o, agentDir, last)
	case isUnfinished(last), commitStands: // the command is repeated, perhaps after a crash of the agent
		err = agentDir.Resume(ctx)
	default:
		err = h.beginSwitch(ctx, o, agentDir)
	}
	if err != nil {
		return nil, err
	}
	last, err = agentDir.Follow(ctx, o.Out)
	switch {
	case err != nil:
		return nil, err
	case last.Phase == switchover.Committed:
		return &SwitchReport{Node: h.record.Node, PauseSeconds: last.Pause.Seconds()}, h.awaitServing(ctx)
	case last.Paused && last.OnlyRuns:
		return nil, fmt.Errorf("aborted, and Kafka runs again after a pause of %.1f s (%s): %s",
			last.Pause.Seconds(), securedPorts, last.Reason)
	case last.Paused:
		return nil, fmt.Errorf("aborted, and Kafka serves again after a pause of %.1f s: %s",
			last.Pause.Seconds(), last.Reason)
	}
	return nil, fmt.Errorf("aborted before the pause: %s", last.Reason)
}

// securedPorts explains switchover.Status.OnlyRuns.
const securedPorts = "this command cannot check a secured port, so check with a client that it serves"

// isUnfinished reports whether an attempt has begun and not ended.
func isUnfinished(s switchover.Status) bool { return s.Phase != "" && !s.Phase.Final() }

func (s *Site) switchAgentDir(o SwitchOptions) switchover.AgentDir {
	return switchover.AgentDir(filepath.Join(absolute(o.StateDir), fmt.Sprintf("%s-%d",
		url.PathEscape(s.record.ClusterID), s.record.Node)))
}

// forceDecision applies the operator's decision in place of a lost coordinator's.
func forceDecision(ctx context.Context, o SwitchOptions, agentDir switchover.AgentDir, last switchover.Status) error {
	if last.Phase != switchover.Voted {
		return fmt.Errorf("--resolve applies only to a host that has voted and lacks the decision, but this one's attempt is %s",
			cmp.Or(last.Phase, "not begun"))
	}
	err := o.Confirm("If any host has decided otherwise, Kafka and barnabas will both accept writes.")
	if err != nil {
		return err
	}
	return errors.Join(agentDir.Ask(switchover.Request(o.Resolve)), agentDir.Resume(ctx))
}

// beginSwitch imports, rehearses, has the operator confirm the job, and starts the agent. Kafka serves throughout.
func (h *Host) beginSwitch(ctx context.Context, o SwitchOptions, agentDir switchover.AgentDir) error {
	inv := h.invocation()
	if err := cmp.Or(inv.requireNoSwitch(), inv.mayImport(), h.ConfigError); err != nil {
		return err
	}
	job, err := h.planSwitch(ctx, o)
	if err != nil {
		return fmt.Errorf("%w. Nothing was changed; `barnabas migrate --help` lists the manual steps", err)
	}
	var prediction bytes.Buffer
	limit := "--max-pause=" + o.MaxPause.String()
	fmt.Fprintln(o.Out, "importing what is new")
	err = job.Migrate(ctx, &prediction, o.Out, "switch", "--step", switchover.StepEstimate, limit)
	if err == nil && !o.SkipRehearsal {
		err = job.Migrate(ctx, o.Out, o.Out, "switch", "--step", switchover.StepRehearse, "--unit="+h.Unit)
	}
	if err != nil {
		return cmp.Or(ctx.Err(), errors.New("this host is not ready to switch, and Kafka keeps serving"))
	}
	err = h.load() // the import has stored what the servers run with now
	// The trial of a unit is optional, because it leaves out the unit's other commands.
	skipsTrial := h.Unit != "" && o.SkipRehearsal
	if err == nil && !skipsTrial {
		err = job.TryNode(ctx)
	}
	if err != nil {
		return fmt.Errorf("%w. Kafka keeps serving", err)
	}
	job.Self.Args = append(job.Self.Args, limit)
	fmt.Fprint(o.Out, h.configuration().takeoverReport(h.record.plan).String(),
		describeSwitch(job, agentDir), prediction.String())
	if err := o.Confirm("The switch continues if this terminal is closed. Ctrl-C aborts it until the decision."); err != nil {
		return err
	}
	err = h.rollbackAgentDir(o).FreePort(ctx)
	if err != nil {
		return err
	}
	return agentDir.Begin(ctx, job)
}

// awaitServing gives a node that had to be started again the time to open its ports.
func (h *Host) awaitServing(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), peerWait)
	defer cancel()
	addr := h.Config.ZooKeeperListen
	if !h.ZooKeeperOnly && h.ConfigError == nil {
		addr = h.Config.Listeners[0].Address()
	}
	for {
		err := h.load() // the node clears Provisional when it has seen the commit
		hasSeenCommit := err == nil && !h.record.Provisional
		if hasSeenCommit && listening(ctx, addr) {
			return nil
		}
		if !clock.Sleep(ctx, pollInterval) {
			return fmt.Errorf("the switch is committed, but the node does not serve %s yet: read its log, and do not start Kafka",
				addr)
		}
	}
}

// RunSwitchAgent runs the agent that Switch has installed.
func RunSwitchAgent(ctx context.Context, agentDir string) error {
	return switchover.AgentDir(agentDir).Run(ctx, func(job *switchover.Job) (*peer.Cluster, error) {
		p := plan{Node: job.Node, ClusterID: job.ClusterID}
		c := config.Config{ClusterListen: job.Listen, Secret: job.Secret, Certificate: job.Certificate}
		return commandPort(p, c)
	})
}

func (s *Site) controlFiles() switchover.ControlFiles {
	return switchover.ControlFiles{Source: absolute(s.disks[0].source), Work: absolute(s.disks[0].work())}
}

// Switching reports whether the node in these directories is part of a switch in progress, which holds
// its client ports.
func Switching(dataDirs []string) bool {
	if len(dataDirs) == 0 {
		return false
	}
	home := filepath.Dir(dataDirs[0])
	return homeName.MatchString(filepath.Base(home)) && switchover.ControlFiles{Source: filepath.Dir(home)}.InProgress()
}

// AwaitSwitch returns when the node may serve, with the listening sockets that it inherits from Kafka and
// ZooKeeper. The switch commits only after ready has returned true.
func (n *Node) AwaitSwitch(ctx context.Context, ready func() bool) ([]net.Listener, error) {
	s := n.site
	if !s.record.Provisional {
		return nil, nil
	}
	listeners, err := s.controlFiles().Await(ctx, ready)
	if err != nil {
		return nil, err
	}
	s.record.Provisional = false
	return listeners, cmp.Or(s.enter(started), n.excludeKafka())
}
