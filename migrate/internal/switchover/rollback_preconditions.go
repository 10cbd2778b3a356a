package switchover

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"

	"github.com/barnabas-mq/barnabas/migrate/internal/process"
)

// servers is what a switch has found out about a host, because a rollback cannot inspect servers that have ended.
type servers struct{ Kafka, ZooKeeper, Barnabas *Service }

// Recall makes a rollback control the servers as the switch in a journal did. Without that journal, it finds
// the units that the switch has fenced. A nonempty unit runs the node whatever the switch did.
func (j *Job) Recall(ctx context.Context, switched Journal, unit string) error {
	var earlier servers
	err := ignore(switched.read(serversFile, &earlier), fs.ErrNotExist)
	if err != nil {
		return fmt.Errorf("%w: run this as root, with the --state-dir of the switch", err)
	}
	for s, was := range map[*Service]*Service{j.Kafka: earlier.Kafka, j.ZooKeeper: earlier.ZooKeeper, &j.Barnabas: earlier.Barnabas} {
		if s != nil && was != nil {
			s.Process, s.Unit, s.Commands = was.Process, was.Unit, was.Commands
		}
	}
	for _, s := range j.old() {
		if fenced := j.fencedUnit(unitDir, s); !s.canStart() {
			s.Unit = fenced
		}
	}
	return j.findNode(ctx, unit)
}

func (s *Service) canStart() bool { return s.Commands != nil || s.Unit != "" || s.Process.Path != "" }

// findNode prefers what the running node reveals.
func (j *Job) findNode(ctx context.Context, unit string) error {
	s := &j.Barnabas
	p, err := process.Locking(s.Lock)
	j.NodeStopped = errors.Is(err, process.ErrNone)
	if err == nil {
		s.launchedBySwitch = s.Commands == nil && s.Unit == "" && s.canStart()
		s.Process = *p
	}
	if err == nil && unit == "" && s.Commands == nil {
		unit, err = ownUnit(ctx, p.Unit())
	}
	if unit != "" {
		s.Unit, s.Commands = unit, nil
	}
	return ignore(err, process.ErrNone)
}

// InspectRollback fails unless the agent can stop the node, start it again, and start the old servers.
// defaultUnit is assumed to run a stopped node beside old servers with units. unsupervised is as for Inspect.
func (j *Job) InspectRollback(ctx context.Context, defaultUnit string, unsupervised bool) error {
	node := &j.Barnabas
	for _, s := range append(j.old(), node) {
		if s.Commands != nil { // the operator's replace what was recalled
			s.Unit = ""
		}
	}
	hasSupervisor := node.Unit != "" || node.Commands != nil
	if j.oldUnits() != nil && !hasSupervisor && j.NodeStopped {
		node.Unit = defaultUnit
	}
	for _, s := range j.old() {
		switch {
		case !s.canStart():
			return fmt.Errorf("it is unknown how %s is started: pass %s, or the --state-dir of the switch", s.Name, s.commandFlags())
		case s.Unit != "" && node.Unit == "":
			return fmt.Errorf("systemd runs %s as %s, but not barnabas: pass --unit, or %s", s.Name, s.Unit, s.commandFlags())
		}
	}
	mayHaveSupervisor := !j.NodeStopped && !node.launchedBySwitch && !unsupervised
	if !hasSupervisor && mayHaveSupervisor {
		return fmt.Errorf("%v has no systemd service of its own, so %w: pass --node-stop and --node-start, or --no-supervisor if there is none", node, ErrUnknownSupervisor)
	}
	return j.checkRollback(ctx)
}

// checkRollback verifies, without starting a server, that each could be started.
func (j *Job) checkRollback(ctx context.Context) error {
	for _, s := range j.old() {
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
	mayBe = responded && !bytes.Contains(response, []byte("-barnabas")) && !bytes.Contains(response, []byte(notServing))
	return mayBe && bytes.Contains(response, []byte(versionLine)), mayBe
}
