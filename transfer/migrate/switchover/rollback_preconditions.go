package switchover

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"

	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

// The operator's command runs these checks before it begins a rollback. A commit must be able to start Kafka and
// ZooKeeper, and an abort to start the node again. A supervisor is whatever starts and restarts a server: its
// systemd unit, or the program behind the operator's Commands.

// servers is what a switch has found out about a host, because a rollback cannot inspect servers that have ended.
type servers struct{ Kafka, ZooKeeper, Barnabas *Service }

// Recall makes a rollback control the servers as the switch in the directory switched did. Without that, it finds
// the units that the switch has guarded. A nonempty unit runs the node whatever the switch did.
func (j *Job) Recall(ctx context.Context, switched AgentDir, unit string) error {
	var earlier servers
	err := ignore(switched.read(serversFile, &earlier), fs.ErrNotExist)
	if err != nil {
		return fmt.Errorf("%w: run this as root, with the --state-dir of the switch", err)
	}
	recallService(j.Kafka, earlier.Kafka)
	recallService(j.ZooKeeper, earlier.ZooKeeper)
	recallService(&j.Barnabas, earlier.Barnabas)
	for _, s := range j.oldServers() {
		if !s.canStart() {
			s.Unit = j.guardedUnit(unitDir, s)
		}
	}
	return j.findNode(ctx, unit)
}

// recallService makes s controlled as earlier was, unless either is nil.
func recallService(s, earlier *Service) {
	if s == nil || earlier == nil {
		return
	}
	s.Process = earlier.Process
	s.Unit = earlier.Unit
	s.Commands = earlier.Commands
}

func (s *Service) canStart() bool { return s.Commands != nil || s.Unit != "" || s.Process.Path != "" }

// findNode determines whether the node runs, and what controls it. A nonempty unit takes precedence. Without
// commands, the unit of the running process replaces the recalled one.
func (j *Job) findNode(ctx context.Context, unit string) error {
	s := &j.Barnabas
	p, err := process.Locking(s.Lock)
	j.NodeStopped = errors.Is(err, process.ErrNone)
	if err == nil {
		// If the switch recorded only a command line for the node, it launched the node itself, without a supervisor.
		s.launchedBySwitch = s.Commands == nil && s.Unit == "" && s.canStart()
		s.Process = *p
	}
	if err == nil && unit == "" && s.Commands == nil {
		unit, err = ownUnit(ctx, p.Unit())
	}
	if unit != "" {
		s.Unit = unit
		s.Commands = nil
	}
	return ignore(err, process.ErrNone)
}

// InspectRollback fails unless the agent can stop the node, start it again, and start the old servers.
// defaultUnit is assumed to run a stopped node beside old servers with units. unsupervised is as for Inspect.
func (j *Job) InspectRollback(ctx context.Context, defaultUnit string, unsupervised bool) error {
	node := &j.Barnabas
	for _, s := range append(j.oldServers(), node) {
		if s.Commands != nil { // the operator's replace what was recalled
			s.Unit = ""
		}
	}
	hasSupervisor := node.Unit != "" || node.Commands != nil
	if j.oldUnits() != nil && !hasSupervisor && j.NodeStopped {
		node.Unit = defaultUnit
	}
	for _, s := range j.oldServers() {
		switch {
		case !s.canStart():
			return fmt.Errorf("it is unknown how %s is started: pass %s, or the --state-dir of the switch", s.Name, s.commandFlags())
		case s.Unit != "" && node.Unit == "":
			return fmt.Errorf("systemd runs %s as %s, but not barnabas: pass --unit, or %s", s.Name, s.Unit, s.commandFlags())
		}
	}
	mayHaveSupervisor := !j.NodeStopped && !node.launchedBySwitch && !unsupervised
	if !hasSupervisor && mayHaveSupervisor {
		return fmt.Errorf("%v has no systemd service of its own, so %w: "+
			"pass --node-stop and --node-start, or --no-supervisor if there is none",
			node, ErrUnknownSupervisor)
	}
	return j.checkRollback(ctx)
}

// checkRollback verifies, without starting a server, that each could be started.
func (j *Job) checkRollback(ctx context.Context) error {
	for _, s := range j.oldServers() {
		err := s.checkStart(ctx)
		if err != nil {
			return fmt.Errorf("%s cannot be started (%w): repair it, or pass working commands as %s", s.Name, err, s.commandFlags())
		}
	}
	if !j.NodeStopped {
		err := j.Barnabas.checkStart(ctx)
		if err != nil {
			return fmt.Errorf("an abort could not start the node again (%w): correct --unit, or --node-stop and --node-start", err)
		}
	}
	return j.Rollback.ZooKeeperDirs.Check()
}

// CheckPort verifies that the agent can listen.
func (j *Job) CheckPort() error {
	l, err := net.Listen("tcp", j.Listen)
	if err != nil {
		return fmt.Errorf("%w: pass another --port on every host", err)
	}
	return l.Close()
}

// IsZooKeeper reports whether the server at an address is a serving ZooKeeper, and not a barnabas node. One
// that closes the connection, as on a port with TLS, only may be.
func IsZooKeeper(ctx context.Context, addr string) (is, mayBe bool) {
	response, responded := roundTrip(ctx, addr, []byte("srvr"), 4096)
	isBarnabas := bytes.Contains(response, []byte("-barnabas"))
	lacksQuorum := bytes.Contains(response, []byte(notServing))
	mayBe = responded && !isBarnabas && !lacksQuorum
	return mayBe && bytes.Contains(response, []byte(versionLine)), mayBe
}
