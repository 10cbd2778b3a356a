package migrate

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/transfer/migrate/switchover"
	"github.com/barnabas-mq/barnabas/transfer/migrate/zkdata"
)

// This file is the operator's command in a managed rollback. It keeps its privileges, plans the agent's job and
// follows it. Whatever reads the node's data runs in a step of its own (rollback_steps.go).

// managedRollback chooses between a manual and a managed rollback, and plans the agent's job for the latter.
type managedRollback struct {
	invocation
	Config      config.Config
	ConfigError error
	ensemble    []string // the addresses in zookeeper.connect
	ZooConfig   string
	Unit        string
	Without     []id.BrokerID
}

func (h *Host) newManagedRollback() *managedRollback {
	return &managedRollback{
		invocation:  h.invocation(),
		Config:      h.Config,
		ConfigError: h.ConfigError,
		ensemble:    h.ZooKeeper.Addrs,
		ZooConfig:   h.ZooConfig,
		Unit:        h.Unit,
		Without:     h.Without,
	}
}

const manualRollback = "`barnabas migrate rollback --help` describes the manual way"

func (s *Site) rollbackAgentDir(o SwitchOptions) switchover.AgentDir {
	return s.switchAgentDir(o) + "-rollback"
}

// ReturnToKafka runs a managed rollback together with the same call on all other hosts, or follows one that has
// begun. If the operator has stopped the node and started ZooKeeper, it is Rollback.
func (h *Host) ReturnToKafka(ctx context.Context, o SwitchOptions) (*RollbackReport, error) {
	if h.record.Phase == "" {
		return h.Rollback(ctx) // which explains what is missing
	}
	agentDir := h.rollbackAgentDir(o)
	last, err := agentDir.Status()
	if errors.Is(err, fs.ErrPermission) && !o.Managed { // a manual rollback needs no root
		err = nil
	}
	// The record names the attempt until the host is adopted again.
	isCurrent := h.record.Rollback != nil && h.record.Rollback.Attempt == last.Attempt
	commitStands := last.Phase == switchover.Committed && isCurrent
	switch {
	case err != nil:
	case o.Resolve != "":
		err = forceDecision(ctx, o, agentDir, last)
	case isUnfinished(last), commitStands: // the command is repeated, perhaps after a crash of the agent
		err = agentDir.Resume(ctx)
	case h.newManagedRollback().isManual(ctx, o):
		return h.confirmedRollback(ctx, o)
	default:
		err = h.newManagedRollback().beginRollback(ctx, o, agentDir)
	}
	if err != nil {
		return nil, err
	}
	last, err = agentDir.Follow(ctx, o.Out)
	switch {
	case err != nil:
		return nil, err
	case last.Phase == switchover.Committed:
		return h.newManagedRollback().managedReport(agentDir, last)
	case !last.Paused:
		return nil, fmt.Errorf("aborted before the pause: %s", last.Reason)
	case !h.nodeRuns():
		return nil, fmt.Errorf("aborted, and the node is not running; nothing keeps it from starting: %s", last.Reason)
	}
	return nil, fmt.Errorf("aborted, and barnabas runs again after a pause of %.1f s: %s", last.Pause.Seconds(), last.Reason)
}

func (s *Site) nodeRuns() bool {
	var held locks
	defer held.release()
	file := s.disks[0].data(lockFile)
	return exists(file) && errors.Is(held.take(file, errNodeRunning), errNodeRunning)
}

// isManual reports whether the rollback is left to Rollback. A wrong guess changes nothing, because each way
// verifies its own preconditions.
func (m *managedRollback) isManual(ctx context.Context, o SwitchOptions) bool {
	switch {
	case m.record.Phase != started || m.rollingBack(): // there is nothing to export
		return true
	case o.Managed:
		return false
	case o.Manual || m.overwriteKafka || m.record.SharedEnsemble:
		return true
	// No flag has chosen. A running node means a managed rollback. It is manual if ZooKeeper runs, or on a
	// ZooKeeper host whose files are unknown, because the agent could not replace them.
	case m.nodeRuns():
		return false
	case m.hasZooKeeper(m.record.plan) && listening(ctx, m.Config.ZooKeeperListen):
		return true
	case m.ZooKeeperOnly && m.record.Server == nil:
		return true
	}
	return slices.ContainsFunc(m.ensemble, func(addr string) bool {
		_, mayBe := switchover.IsZooKeeper(ctx, addr)
		return mayBe
	})
}

// planRollbackJob describes how the agent controls this host's servers. It also returns the job with an error
// that the operator resolves with flags alone.
func (m *managedRollback) planRollbackJob(ctx context.Context, o SwitchOptions) (*switchover.Job, error) {
	p := m.record.plan
	c := m.Config
	err := cmp.Or(m.requireNoSwitch(), m.ConfigError, m.requireStoppedEnsemble(ctx))
	if err != nil {
		return nil, err
	}
	job, err := m.newJob(p, c, o)
	if err != nil {
		return nil, err
	}
	job.Version = m.version
	job.Rollback = &switchover.Rollback{Connect: m.ensemble}
	job.Barnabas = switchover.Service{
		Name:  "barnabas",
		Lock:  absolute(m.disks[0].data(lockFile)),
		Addrs: []string{c.ZooKeeperListen},
	}
	if !m.ZooKeeperOnly {
		job.Kafka = &switchover.Service{
			Name:     "Kafka",
			Lock:     absolute(filepath.Join(m.disks[0].source, lockFile)),
			Responds: true,
		}
		job.Kafka.Addrs, job.Kafka.Unadvertised = clientPorts(c)
		job.Barnabas.Addrs = job.Kafka.Addrs
	}
	if m.hasZooKeeper(p) {
		err = m.addZooKeeper(job)
	}
	if err != nil {
		return nil, err
	}
	chosenUnit := ""
	if o.UnitChosen {
		chosenUnit = m.Unit
	}
	err = job.Recall(ctx, m.switchAgentDir(o), chosenUnit)
	if err != nil {
		return job, err
	}
	if job.Kafka != nil {
		job.Kafka.UseCommands(o.Kafka.Stop, o.Kafka.Start, job.Self)
	}
	if job.ZooKeeper != nil {
		job.ZooKeeper.UseCommands(o.ZooKeeper.Stop, o.ZooKeeper.Start, job.Self)
	}
	job.Barnabas.UseCommands(o.Node.Stop, o.Node.Start, job.Self)
	return job, job.InspectRollback(ctx, m.Unit, o.NoSupervisor)
}

// requireStoppedEnsemble fails unless ZooKeeper's files can be replaced without a loss.
func (m *managedRollback) requireStoppedEnsemble(ctx context.Context) error {
	switch {
	case m.record.SharedEnsemble:
		return errSharedEnsemble
	case m.overwriteKafka:
		return errors.New("--overwrite-kafka needs the running ZooKeeper that Kafka has used")
	}
	for _, addr := range m.ensemble {
		is, _ := switchover.IsZooKeeper(ctx, addr)
		if is {
			return fmt.Errorf("ZooKeeper is running at %s: stop it, unless its clients have written znodes that you need",
				addr)
		}
	}
	return nil
}

// addZooKeeper adds this host's ZooKeeper server to a job. job.Spare is the number of servers that may be missing.
func (m *managedRollback) addZooKeeper(job *switchover.Job) (err error) {
	server := m.record.Server
	if m.ZooConfig != "" {
		server, err = readServer(absolute(m.ZooConfig), absolute("."))
	}
	if err != nil {
		return err
	}
	if server == nil {
		return errors.New("the files of this host's ZooKeeper server are unknown: pass --zoo-cfg")
	}
	addr := cmp.Or(m.record.Derived[zooKeeperListenerKey], m.Config.ZooKeeperListen)
	job.ZooKeeper = &switchover.Service{Name: "ZooKeeper", Addrs: []string{addr}, Responds: true}
	job.Rollback.ZooKeeperDirs = zkdata.Server(server.Dirs)
	job.Server = server.ID
	job.Ensemble = slices.Concat(server.Voters, server.Observers)
	job.Spare = len(server.Voters) - server.Quorum // until allowForAbsentHosts knows how many hosts are absent
	return nil
}

// allowForAbsentHosts lets the rollback do without the ZooKeeper servers that absent hosts may have had.
func (m *managedRollback) allowForAbsentHosts(job *switchover.Job, outline rollbackOutline) {
	absent := slices.Concat(outline.RemovedServers, m.Without, m.record.Without)
	slices.Sort(absent)
	// Each absent host accounts for at most one server, and the others must still be a quorum.
	job.Spare = min(job.Spare, len(slices.Compact(absent)))
	if len(absent) == 0 {
		return
	}
	// The servers that have joined no longer show which hosts to wait for. That also applies to a coordinator without
	// a server, because it takes the highest Spare that any host reports.
	// The controller-only nodes that have replaced a ZooKeeper server are therefore awaited by their IDs.
	for _, node := range outline.Controllers {
		if node >= zooKeeperNodeBase {
			job.Brokers = append(job.Brokers, node)
		}
	}
}

// checkZooKeeperFiles reports what the replacement of a server's files needs and sets aside.
func (m *managedRollback) checkZooKeeperFiles(job *switchover.Job, findings *Findings) {
	const firstLog = 64 << 20 // which ZooKeeper preallocates
	server := job.Rollback.ZooKeeperDirs
	if server == nil || server.Check() != nil { // that failure has been reported
		return
	}
	tree, err := (&zooKeeperServer{Dirs: server}).readTree()
	if err != nil {
		return // they are only set aside
	}
	needed := int64(firstLog)
	var written []string
	adopted, err := os.Stat(m.file(stampFile)) // it is written when Kafka and ZooKeeper have stopped
	if err != nil {
		return // the export reports that
	}
	for _, path := range slices.Sorted(maps.Keys(tree.Nodes)) {
		n := tree.Nodes[path]
		needed += int64(len(path) + len(n.Data))
		isClientData := !n.Ephemeral && !strings.HasPrefix(path, "/zookeeper")
		if isClientData && n.Mtime > adopted.ModTime().UnixMilli() {
			written = append(written, path)
		}
	}
	if len(written) > 0 {
		findings.warn("a manual rollback merges them",
			"clients have written to ZooKeeper since the adoption, and these changes will be set aside with its files: %s",
			display.Abbreviate(written))
	}
	free := server.Free()
	if free >= 0 && free < needed {
		findings.block("free some space", "ZooKeeper needs about %s in %s, and %s are available",
			FormatBytes(needed), server[0], FormatBytes(free))
	}
}

// rollbackOutline is the output of switchover.StepPlan.
type rollbackOutline struct {
	Report         *RollbackReport
	Brokers        map[id.BrokerID]string
	Controllers    []id.BrokerID
	RemovedServers []id.BrokerID
}

// beginRollback plans the job, has the operator confirm it, and starts the agent.
func (m *managedRollback) beginRollback(ctx context.Context, o SwitchOptions, agentDir switchover.AgentDir) error {
	job, err := m.planRollbackJob(ctx, o)
	if err != nil {
		return fmt.Errorf("%w. Nothing was changed; %s", err, manualRollback)
	}
	var output bytes.Buffer
	err = job.Migrate(ctx, &output, o.Out, "rollback", "--step", planStep(o))
	if err != nil {
		return cmp.Or(ctx.Err(), errors.New("this host is not ready to roll back, and nothing was changed"))
	}
	var outline rollbackOutline
	err = json.Unmarshal(output.Bytes(), &outline)
	if err != nil {
		return err
	}
	report := outline.Report
	m.checkZooKeeperFiles(job, &report.Findings)
	err = report.Findings.Err()
	if err != nil {
		return fmt.Errorf("%w. Nothing was changed", err)
	}
	connectAgents(job, outline.Brokers, m.Config, o.Port)
	m.allowForAbsentHosts(job, outline)
	fmt.Fprint(o.Out, report.details(), describeRollback(job))
	err = o.Confirm("The rollback continues if this terminal is closed. Ctrl-C aborts it until the decision.")
	if err == nil {
		err = errors.Join(agentDir.Open(), m.switchAgentDir(o).FreePort(ctx))
	}
	if err != nil {
		return err
	}
	return agentDir.Begin(ctx, job)
}

func describeRollback(job *switchover.Job) string {
	steps := []string{"export the logs"}
	if !job.NodeStopped {
		steps = []string{
			"export the logs while barnabas serves",
			"when all hosts have caught up, stop " + job.Barnabas.String() + ", which closes its ports",
		}
	}
	if job.ZooKeeper != nil {
		steps = append(steps, "set ZooKeeper's files aside within "+strings.Join(job.Rollback.ZooKeeperDirs, " and ")+
			", and give it barnabas's znodes and sessions")
	}
	for _, s := range []*switchover.Service{job.ZooKeeper, job.Kafka} {
		switch {
		case s == nil:
		case s.Commands != nil:
			steps = append(steps, fmt.Sprintf("start %s with `%s`", s.Name, s.Commands.Start))
		case s.Unit != "":
			steps = append(steps, "start and enable "+s.Unit)
		default:
			steps = append(steps, "start "+s.Name+" as it ran before the switch, without a supervisor")
		}
	}
	if !job.NodeStopped {
		steps = append(steps, fmt.Sprintf("or start barnabas again, unless all exports are complete within %v",
			job.MaxPause))
	}
	text := "\nWhen all hosts have confirmed, this one will:\n  - " + strings.Join(steps, "\n  - ") + "\n"
	if cmp.Or(job.Kafka, job.ZooKeeper).Unit == "" {
		text += "After the rollback, make sure that a reboot starts the old servers and not barnabas.\n"
	}
	return text
}

func (m *managedRollback) managedReport(agentDir switchover.AgentDir, last switchover.Status) (*RollbackReport, error) {
	export, err := agentDir.Export()
	report := new(RollbackReport)
	if err == nil {
		err = json.Unmarshal(export.Report, report)
	}
	if err != nil {
		return nil, fmt.Errorf("this host has returned to Kafka, but its report is lost: %w", err)
	}
	report.PauseSeconds = last.Pause.Seconds()
	if last.OnlyRuns {
		report.Findings.warn(securedPorts, "%s runs", m.oldSystem())
	}
	report.Next = "restart the clients that are listed above. " + m.finishAdvice()
	return report, nil
}
