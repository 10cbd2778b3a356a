package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

// After the decision, the agent repeats its work until it succeeds, so ensureRunning may be called many times
// for a server that does not come up. With the operator's Commands, the calls alternate between two states:
//   - Outside a grace period (graceEnd is zero), a call runs the stop command, to clear a start that hangs,
//     and then the start command. A start that exceeds startWait adds to timeouts. Beyond promptRestarts,
//     each such timeout begins a grace period, twice as long as the last.
//   - In a grace period, a call runs only the start command. The period ends at graceEnd, or when the server runs.
//
// A server runs once it has its lock or port. Whether it serves is a readiness (probe.go): silent if it does
// not respond, secured if TLS or SASL hides the answer, isolated if it lacks a quorum or controller, or else
// serving. mayServe holds for secured and serving.

const (
	// startWait is how long one attempt to start or stop a server may take. A start ends with the
	// lock or port, which Kafka takes before it recovers its logs.
	startWait = time.Minute
	// promptRestarts is how many start commands are followed by a stop after startWait. A server
	// that needs more is probably slow.
	promptRestarts = 2
	// firstGrace is how much longer the next start may take before it is stopped.
	firstGrace = 4 * time.Minute
	// quorumWait is how long a server that responds may wait for other hosts before an abort ends without them.
	quorumWait = 30 * time.Second
	// settleWait is how long a restarted Kafka must survive its first response. Some releases respond
	// before they register in ZooKeeper, which fails while their previous session lasts.
	settleWait = 3 * time.Second
)

var (
	errIsolated    = errors.New("cannot serve until the other hosts are back")
	errStartFailed = errors.New("its command has ended")
)

// Service is Kafka, ZooKeeper or the barnabas node on this host. The agent controls it with the operator's
// Commands if there are any, or else through its systemd Unit, or else by launching its Process itself.
// Only the exported fields are stored with the Job.
type Service struct {
	Name     string
	Process  process.Process // as found before the switch; of barnabas, only the Command
	Unit     string          // in systemd; empty if systemd does not run it
	Commands *Commands       // nil unless the operator has given them, which excludes a Unit
	Addrs    []string        // of the client ports
	Lock     string          // the file that it locks while it runs; ZooKeeper has none

	// Unadvertised has those Addrs of Kafka that never list a broker, and so cannot tell whether it serves.
	Unadvertised []string `json:",omitempty"`

	NoHandover bool // its sockets cannot be duplicated, so they close when it ends
	Responds   bool // probe got a response before the switch, and so can tell when it is back

	// The limits of Commands grow whenever they expire, so that a stop or start of any duration eventually completes.
	stopWait time.Duration // of the stop command that precedes a start
	grace    time.Duration // of a start that has exceeded startWait
	graceEnd time.Time     // zero unless such a start may be in progress

	timeouts int // how many starts have exceeded startWait, outside grace periods

	servesSince      time.Time // when ensureServing first got the best response that its ports give
	onlyRuns         bool      // only secured ports responded, so it is unknown whether it serves
	launchedBySwitch bool      // without a supervisor; known only while a rollback is planned
}

func (s *Service) isZooKeeper() bool { return s.Lock == "" }

func (s *Service) String() string {
	if s.Unit != "" {
		return fmt.Sprintf("%s (process %d, %s)", s.Name, s.Process.PID, s.Unit)
	}
	return fmt.Sprintf("%s (process %d)", s.Name, s.Process.PID)
}

func (s *Service) ports() (ports []int) {
	for _, addr := range s.Addrs {
		_, text, _ := net.SplitHostPort(addr) // the configuration is valid
		port, _ := strconv.Atoi(text)
		ports = append(ports, port)
	}
	return ports
}

// start launches the service. A unit that fails to start is an error. Without a unit, start calls failed
// later, when a process that it has launched ends or the operator's command fails.
func (s *Service) start(ctx context.Context, d AgentDir, failed func()) error {
	if s.Commands != nil {
		return s.Commands.start(d.LogOf(s), failed)
	}
	if s.Unit == "" {
		return s.Process.Start(d.LogOf(s), func(error) { failed() })
	}
	subcommand := "restart"
	if exists(d.noRestartFile(s)) {
		subcommand = "start"
	}
	// Kafka's unit often requires ZooKeeper's, and would be restarted with it.
	_, err := systemctl(ctx, subcommand, "--job-mode=ignore-dependencies", s.Unit)
	return err
}

// LogOf returns the file that gets the output of a service that the agent starts without systemd.
func (d AgentDir) LogOf(s *Service) string { return d.path(strings.ToLower(s.Name) + ".log") }

// logs names the places where a service reports why it does not start.
func (s *Service) logs(d AgentDir) string {
	output := d.LogOf(s)
	if s.Unit != "" {
		output = shell.Program("journalctl").With("-u", s.Unit).Code()
	}
	for _, arg := range s.Process.Args {
		dir, found := strings.CutPrefix(arg, "-Dkafka.logs.dir=") // which Kafka's scripts pass to log4j
		if found {
			return output + " and " + filepath.Join(dir, "server.log")
		}
	}
	return output
}

// noRestartFile returns the file that the operator creates to keep the agent from stopping a service before a
// start. The agent cannot tell a slow start, or the operator's own, from one that hangs.
func (d AgentDir) noRestartFile(s *Service) string {
	return d.path(strings.ToLower(s.Name) + ".no-restart")
}

// find returns the service's current process.
func (s *Service) find(ctx context.Context) (*process.Process, error) {
	if s.isZooKeeper() {
		return process.Listening(ctx, s.Addrs[0])
	}
	return process.Locking(s.Lock)
}

// mayBeStarting reports whether a grace period is in progress.
func (s *Service) mayBeStarting() bool { return !s.graceEnd.IsZero() }

// noteTimeout begins a grace period once prompt restarts have not helped.
func (s *Service) noteTimeout() {
	s.timeouts++
	if s.timeouts > promptRestarts {
		s.grace = max(firstGrace, 2*s.grace)
		s.graceEnd = time.Now().Add(s.grace)
	}
}

// prepareStart clears a stale PID file or an exhausted start limit. Usually there is neither.
func (s *Service) prepareStart(ctx context.Context, d AgentDir) {
	if s.Unit != "" {
		_, _ = systemctl(ctx, "reset-failed", s.Unit)
	}
	if s.Commands == nil || s.mayBeStarting() || exists(d.noRestartFile(s)) {
		return
	}
	s.stopWait = cmp.Or(s.stopWait, startWait)
	err := s.Commands.stop(ctx, s.stopWait)
	if errors.Is(err, context.DeadlineExceeded) {
		s.stopWait *= 2
	}
}

// ensureRunning starts the service unless a process has its lock or port, and returns that process.
// A slow start looks like a daemon that has died, so in a grace period the start command is repeated without a stop.
func (s *Service) ensureRunning(ctx context.Context, d AgentDir) (*process.Process, error) {
	p, err := s.find(ctx)
	if err == nil || time.Now().After(s.graceEnd) {
		s.graceEnd = time.Time{}
	}
	if !errors.Is(err, process.ErrNone) {
		return p, err
	}
	s.prepareStart(ctx, d)
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	err = s.start(ctx, d, func() { fail(errStartFailed) })
	if err == nil {
		err = until(ctx, idleInterval, func() (_ bool, err error) {
			p, err = s.find(ctx)
			return err == nil, ignore(err, process.ErrNone)
		})
	}
	if err == nil {
		s.graceEnd = time.Time{}
		return p, nil
	}
	timedOut := errors.Is(context.Cause(ctx), context.DeadlineExceeded)
	startedAfterStop := s.Commands != nil && !s.mayBeStarting()
	if timedOut && startedAfterStop {
		s.noteTimeout()
	}
	err = fmt.Errorf("%w; read %s", err, s.logs(d))
	if timedOut && s.Unit != "" {
		err = fmt.Errorf("%w; %s", err, s.slowUnitRemedy(d))
	}
	return nil, fmt.Errorf("%s has not started: %w", s.Name, err)
}

func (s *Service) slowUnitRemedy(d AgentDir) string {
	file := d.noRestartFile(s)
	if exists(file) {
		return fmt.Sprintf("%s is not restarted until you remove %s", s.Unit, file)
	}
	return fmt.Sprintf("%s is restarted every minute; if it needs longer to start, create the file %s", s.Unit, file)
}

// ensureServing starts an old server if necessary, and waits until it responds. It returns errIsolated
// if only other hosts are missing.
func (s *Service) ensureServing(ctx context.Context, d AgentDir) error {
	p, err := s.ensureRunning(ctx, d)
	if err != nil || !s.Responds {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, quorumWait)
	defer cancel()
	var state readiness                                     // see probe.go
	_ = until(waiting, idleInterval, func() (bool, error) { // the switch below explains a failure
		state = s.probe(ctx)
		return state.mayServe(), p.CheckRunning()
	})
	if state.mayServe() && s.servesSince.IsZero() {
		s.servesSince = time.Now()
	}
	restarted := p.PID != s.Process.PID || p.Started != s.Process.Started
	mayYetExit := restarted && !s.isZooKeeper() // see settleWait
	if mayYetExit && state.mayServe() {
		clock.Sleep(ctx, settleWait)
		state = s.probe(ctx)
	}
	s.onlyRuns = state == secured
	switch {
	case p.CheckRunning() != nil:
		return s.errExited(d)
	case state == silent:
		return fmt.Errorf("%s runs as process %d, but does not respond at %s yet: read %s", s.Name, p.PID, s.Addrs[0], s.logs(d))
	case state == isolated:
		return fmt.Errorf("%s runs, but %w", s.Name, errIsolated)
	}
	return nil
}

func (s *Service) errExited(d AgentDir) error {
	return fmt.Errorf("%s has exited after its start: read %s", s.Name, s.logs(d))
}

// kill ends the process that holds the service's lock, and keeps its supervisor from restarting it.
// The service must have a Lock, so it cannot be ZooKeeper. Only an aborted switch calls it, for the node.
func (s *Service) kill(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	p, err := process.Locking(s.Lock)
	if err == nil {
		err = p.Kill(limited)
	}
	err = ignore(err, process.ErrNone)
	if s.Commands != nil {
		_ = s.Commands.stop(ctx, startWait) // many fail if nothing runs
	} else if err == nil && s.Unit != "" {
		_, err = systemctl(limited, "stop", s.Unit)
	}
	return err
}
