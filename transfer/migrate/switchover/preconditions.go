package switchover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

// The operator's command runs these checks before it begins a switch, and the agent repeats checkStarts before
// it catches up. An abort must be able to bring back every server that the pause stops.

// TrialVariable is the environment variable that makes `barnabas server` exit once it has read the
// configuration that it will have after the adoption.
const TrialVariable = "TRY_BARNABAS_LAUNCH"

// ErrUnknownSupervisor is the refusal that the operator resolves with flags alone.
var ErrUnknownSupervisor = errors.New("an unknown supervisor may restart it")

// Inspect determines how each server is controlled. It fails unless the agent can stop the old servers,
// start them again and execute the node. unsupervised is the operator's word that nothing restarts a
// server that has neither a unit nor commands. ErrUnknownSupervisor implies that nothing else is wrong.
func (j *Job) Inspect(ctx context.Context, unsupervised bool) error {
	for _, s := range j.oldServers() {
		err := s.inspect(ctx)
		if err != nil {
			return err
		}
		if s.Unit != "" && j.Barnabas.Unit == "" {
			return fmt.Errorf("systemd runs %v, so it must run barnabas too: install its unit, and leave out --unit= and --node-start", s)
		}
	}
	err := j.checkStarts(ctx)
	if err != nil {
		return err
	}
	for _, s := range j.oldServers() {
		supervisorKnown := s.Unit != "" || s.Commands != nil
		if !supervisorKnown && !unsupervised {
			return fmt.Errorf("%v has no systemd service of its own, so %w: "+
				"pass %s to `migrate switch`, or --no-supervisor if there is none",
				s, ErrUnknownSupervisor, s.commandFlags())
		}
	}
	return nil
}

func (s *Service) commandFlags() string {
	return fmt.Sprintf("--%s-stop and --%[1]s-start", strings.ToLower(s.Name))
}

// inspect verifies that the agent can signal a running old server and take over its ports. It fills in
// NoHandover, Responds and Unit.
func (s *Service) inspect(ctx context.Context) error {
	for _, addr := range s.Addrs {
		owner, err := process.Listening(ctx, addr)
		if err != nil {
			return err
		}
		if owner.PID != s.Process.PID {
			return fmt.Errorf("%s belongs to process %d, not to %v", addr, owner.PID, s)
		}
	}
	err := s.Process.CheckRunning()
	if err != nil {
		return fmt.Errorf("cannot signal %v (%w): run this as root", s, err)
	}
	sockets, err := s.Process.Listeners(s.ports())
	sockets.Close()
	s.NoHandover = errors.Is(err, process.ErrNoHandover)
	if err != nil && !s.NoHandover {
		return fmt.Errorf("cannot take over the ports of %s: %w", s.Name, err)
	}
	s.Responds = s.probe(ctx) != silent
	if s.Commands == nil {
		s.Unit, err = ownUnit(ctx, s.Process.Unit())
		if err != nil {
			return err
		}
	}
	if s.Unit == "" {
		return nil
	}
	return requireNoReaction(ctx, s)
}

// checkStart verifies that a server which has run before could be started again.
func (s *Service) checkStart(ctx context.Context) error {
	switch {
	case s.Commands != nil:
		return s.Commands.check(ctx)
	case s.Unit != "":
		return checkUnit(ctx, s.Unit)
	}
	return s.Process.CheckRestart(ctx)
}

// checkStarts verifies, without starting a server, that each could be started.
func (j *Job) checkStarts(ctx context.Context) error {
	for _, s := range j.oldServers() {
		err := s.checkStart(ctx)
		if err != nil {
			return fmt.Errorf("an abort could not start %v again (%w): repair and restart it, or pass working commands as %s",
				s, err, s.commandFlags())
		}
	}
	var err error
	var remedy string
	node := &j.Barnabas
	switch {
	case node.Commands != nil:
		err = node.Commands.check(ctx)
		remedy = "correct --node-stop and --node-start"
	case node.Unit != "":
		err = checkUnit(ctx, node.Unit)
		remedy = "install it, or pass --unit= to start the node without systemd"
	default:
		err = node.Process.Check(ctx)
		remedy = "install barnabas where that user can run it"
	}
	if err != nil {
		return fmt.Errorf("the node cannot be launched (%w): %s", err, remedy)
	}
	return nil
}

// TryNode launches the node as the pause will, up to the point where it has read its configuration. The
// operator's own start command cannot be tried, because its supervisor would keep restarting the node.
func (j *Job) TryNode(ctx context.Context) error {
	if j.Barnabas.Commands != nil {
		return nil
	}
	if j.Barnabas.Unit != "" {
		return tryUnit(ctx, j.Barnabas.Unit)
	}
	trial := j.Barnabas.Process.Command
	trial.Args = append([]string{"barnabas-trial"}, trial.Args[1:]...) // so that nobody takes it for a running node
	trial.Env = append(slices.Clone(trial.Env), TrialVariable+"=1")
	err := trial.Run(ctx)
	if err != nil {
		return fmt.Errorf("the node cannot be launched as user %d in %s (%w): "+
			"let that user read the configuration and every file that it names",
			trial.UID, trial.Dir, err)
	}
	return nil
}
