package switchover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/peer"
)

// The agent connects the state machine of protocol.go to a host. It stores each phase in the AgentDir, runs
// the work of that phase in the background, enforces the deadlines, and exchanges states with other hosts.
//
// Invariants:
//   - A phase is stored before its work begins and before another host sees it. Only an abort is exempt,
//     because a restarted agent arrives at it again.
//   - The work of two phases never overlaps.
//   - A participant that has voted is in doubt, and no deadline or error ends its wait for the decision.

const (
	pauseInterval = 10 * time.Millisecond // the polling interval while clients wait
	callTimeout   = 2 * time.Second
	retryInterval = time.Second // of the work that follows the decision
	// farewellWait is how long a participant that has finished tries to report that.
	farewellWait = 5 * time.Second
)

var phaseText = map[Phase]string{
	Joining:    "waiting for the other hosts",
	CatchingUp: "all hosts have joined; importing the newest records",
	Ready:      "ready to pause",
	Pausing:    "pausing the clients",
	Voted:      "the node is ready to serve",
	Committing: "DECIDED: commit",
	Committed:  "switched to barnabas",
	Aborting:   "DECIDED: abort",
	Aborted:    "returned to Kafka",
}

// rollbackText has the phases that read differently in a rollback.
var rollbackText = map[Phase]string{
	CatchingUp: "all hosts have joined; exporting the logs",
	Pausing:    "stopping the node",
	Voted:      "the export is complete",
	Committed:  "returned to Kafka",
	Aborted:    "staying on barnabas",
}

func (j *Job) describe(p Phase) string {
	if j.Rollback != nil && rollbackText[p] != "" {
		return rollbackText[p]
	}
	return phaseText[p]
}

// method differs by direction, so that the agents of a switch and a rollback never meet.
func (j *Job) method() string { return "migrate." + j.subcommand() }

// agent drives the machine of one host.
//
// Invariants:
//   - Only the goroutine of run uses machine and the fields after events. Others pass it events through inLoop.
//   - machine.Phase differs from stored.Phase only between a change and the call of enter, and run handles
//     no event in between.
type agent struct {
	*host
	machine *machine
	events  chan func()

	stored  Status    // as last passed to the AgentDir
	entered time.Time // into the current phase

	stopWork context.CancelFunc // cancels the work that was started last
	workDone chan struct{}      // closed when that work has ended; nil before the first

	lastRemark string // about a wait, so that it is logged once
	mayLeave   bool   // no other host needs this agent once it has finished
}

// Run is the agent. It returns nil only when the switch is over, and must otherwise be started again.
// newPort returns an unstarted port with the cluster's credentials.
func (d AgentDir) Run(ctx context.Context, newPort func(*Job) (*peer.Cluster, error)) error {
	if !exists(d.path(jobFile)) {
		return nil
	}
	lock, err := d.awaitLock(ctx)
	if err != nil {
		return err
	}
	defer lock.Close()
	if !exists(d.path(jobFile)) { // another agent has completed it
		return nil
	}
	progress, err := os.OpenFile(d.path(progressFile), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		progress = os.Stderr // a full disk must not keep Kafka frozen
	}
	a := &agent{
		host:     &host{agentDir: d, log: log.New(progress, "", log.Ltime)},
		events:   make(chan func()),
		stopWork: func() {},
	}
	if err := a.load(); err != nil {
		return err
	}
	// The work and the exchange outlive a signal, because the agent must still carry out the decision.
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	go a.connect(life, newPort)
	if err := a.run(life, ctx); err != nil {
		return err
	}
	return errors.Join(a.uninstallAgent(life), remove(d.path(jobFile)))
}

// load reads the job, and the phase at which an earlier agent has left it.
func (a *agent) load() error {
	jobErr := a.agentDir.read(jobFile, &a.Job)
	statusErr := ignore(a.agentDir.read(statusFile, &a.stored), fs.ErrNotExist)
	if err := errors.Join(jobErr, statusErr); err != nil {
		return err
	}
	a.machine = newMachine(a.stored.State, a.Brokers)
	if a.machine.Phase == "" { // no agent has stored a phase of this attempt
		a.machine.State = State{Member: a.Member, Phase: Joining}
	} else {
		// The agent or its machine crashed, and the work of the stored phase may be half done. A host that
		// is in doubt or knows the decision continues, and any other aborts.
		a.machine.fail("its agent was restarted")
	}
	a.stored.Phase = "" // so that the phase is entered again
	return nil
}

// run handles events until the switch is over. The end of signaled aborts the switch if possible.
func (a *agent) run(ctx, signaled context.Context) error {
	began := time.Now()
	tick := time.NewTicker(idleInterval)
	defer tick.Stop()
	for {
		if a.machine.Phase != a.stored.Phase {
			if err := a.enter(ctx); err != nil {
				return err
			}
			continue
		}
		select {
		case event := <-a.events:
			event()
			continue
		case <-tick.C:
		}
		a.takeRequest()
		switch {
		case a.machine.Phase.Final():
			if !a.isNeeded() {
				return nil
			}
			if signaled.Err() != nil {
				return signaled.Err()
			}
		case signaled.Err() != nil:
			a.machine.fail("its agent was stopped")
		case a.pauseExpired():
			a.machine.fail(fmt.Sprintf("the pause reached --max-pause (%v)%s", a.MaxPause, a.waitsFor(" while it waited for ")))
		case a.waitApplies() && time.Since(began) > a.Wait:
			a.machine.fail(fmt.Sprintf("the hosts were not ready within --wait (%v)%s", a.Wait, a.waitsFor(": it waited for ")))
		default:
			a.machine.advance()
			a.explainWait(a.describeWait())
		}
	}
}

// pauseExpired reports whether clients have waited for longer than Job.MaxPause.
func (a *agent) pauseExpired() bool {
	return a.machine.Paused && a.machine.delaysClients() && time.Since(a.stored.PausedAt) > a.MaxPause
}

// waitApplies reports whether Job.Wait limits the current phase. A rollback may export for hours.
func (a *agent) waitApplies() bool {
	if a.Rollback != nil {
		return a.machine.Phase == Joining
	}
	return !a.machine.Paused
}

// isNeeded reports whether another host may still depend on an agent that has finished.
func (a *agent) isNeeded() bool {
	switch {
	case a.mayLeave:
		return false // it has reported the outcome, or a new attempt has dismissed it
	case a.machine.coordinates():
		return a.machine.awaited() != nil // a host in doubt stays paused until it learns the decision
	}
	return time.Since(a.entered) <= farewellWait // its report only lets the coordinator leave
}

// enter stores the machine's new phase and starts its work.
func (a *agent) enter(ctx context.Context) error {
	phase := a.machine.Phase
	a.stored.State = a.machine.State
	a.entered = time.Now()
	if phase == Pausing {
		a.stored.PausedAt = a.entered
	}
	if phase.aborts() { // it need not be stored first, because a restart would arrive at it too
		a.log.Print(a.describe(phase))
		a.startWork(ctx)
		err := a.agentDir.write(statusFile, a.stored)
		if err != nil {
			a.log.Print(err)
		}
		return nil
	}
	err := a.agentDir.write(statusFile, a.stored)
	if err == nil {
		a.log.Print(a.describe(phase))
		a.startWork(ctx)
		return nil
	}
	if phase.commits() {
		return err // the file may have either phase, and the next start follows it
	}
	a.machine.fail(err.Error())
	if a.machine.inDoubt() {
		return err // the agent exits before it reports a vote that a restart could forget
	}
	return nil // run enters the abort
}

// startWork cancels the work of the previous phase, and runs that of the current one after it.
func (a *agent) startWork(life context.Context) {
	s := a.machine.State
	previous := a.workDone
	done := make(chan struct{})
	copiesWhileWaiting := s.Phase == Ready && a.Kafka != nil
	if !s.Phase.hasWork() && !copiesWhileWaiting {
		return
	}
	a.stopWork()
	ctx, cancel := context.WithCancel(life)
	a.stopWork = cancel
	a.workDone = done
	go func() {
		if previous != nil {
			<-previous
		}
		err := a.workWithRetries(ctx, s)
		// These are copied first, because the next phase's work may change them once done is closed.
		resumedAt := a.resumedAt
		onlyRuns := a.onlyRuns()
		close(done)
		a.inLoop(life, func() {
			if err != nil {
				a.machine.fail(err.Error())
				return
			}
			a.machine.done(s.Phase)
			a.stored.OnlyRuns = onlyRuns
			if !resumedAt.IsZero() {
				a.stored.Pause = resumedAt.Sub(a.stored.PausedAt)
			}
		})
	}()
}

// workWithRetries repeats the work that follows the decision until it succeeds or ctx ends, because a decision
// cannot be taken back. Earlier work gets one try.
func (a *agent) workWithRetries(ctx context.Context, s State) error {
	err := a.work(ctx, s)
	for err != nil && s.Phase.decided() {
		if !clock.Sleep(ctx, retryInterval) {
			break
		}
		a.log.Print("retrying: ", err)
		err = a.work(ctx, s)
	}
	return err
}

// inLoop runs an event in the goroutine of run, and reports whether it has.
func (a *agent) inLoop(ctx context.Context, event func()) bool {
	done := make(chan struct{})
	select {
	case a.events <- func() { event(); close(done) }:
		<-done
		return true
	case <-ctx.Done():
		return false
	}
}

// takeRequest applies the operator's Request, if the AgentDir has one.
func (a *agent) takeRequest() {
	var r Request
	if a.agentDir.read(requestFile, &r) != nil {
		return
	}
	_ = os.Remove(a.agentDir.path(requestFile)) // a repetition is harmless
	switch r {
	case Cancel:
		a.machine.fail("the command was interrupted")
	case ForceCommit, ForceAbort:
		a.machine.resolve(r == ForceCommit)
	case dismiss:
		a.mayLeave = a.machine.Phase.Final()
	}
}

// waitsFor names the hosts for which an idle coordinator waits, after a prefix, or returns "".
func (a *agent) waitsFor(prefix string) string {
	names := a.machine.awaited()
	isIdleCoordinator := a.machine.coordinates() && !a.machine.Phase.hasWork()
	if isIdleCoordinator && names != nil {
		return prefix + strings.Join(names, ", ")
	}
	return ""
}

// describeWait returns "" unless this is an idle coordinator.
func (a *agent) describeWait() string {
	remark := a.waitsFor("waiting for ")
	if remark != "" && a.Rollback != nil && a.machine.Phase == Joining {
		remark += ". If a host cannot take part, press Ctrl-C and follow its dry run, or pass --without ID if it is lost"
	}
	return remark
}

// explainWait logs a new remark, unless the phase has only just begun.
func (a *agent) explainWait(remark string) {
	if remark != "" && remark != a.lastRemark && time.Since(a.entered) > callTimeout {
		a.lastRemark = remark
		a.log.Print(remark)
	}
}

// connect exchanges states with the other hosts until ctx ends.
func (a *agent) connect(ctx context.Context, newPort func(*Job) (*peer.Cluster, error)) {
	for {
		port, err := newPort(&a.Job)
		if err == nil {
			err = a.exchange(ctx, port)
			port.Stop()
		}
		if err == nil { // ctx has ended
			return
		}
		// The failure aborts the switch if it still can. Either way, the hosts must exchange the outcome.
		running := a.inLoop(ctx, func() { a.machine.fail(err.Error()) })
		if !running || !clock.Sleep(ctx, retryInterval) {
			return
		}
	}
}

// exchange starts the port, and uses it in this host's role until ctx ends.
func (a *agent) exchange(ctx context.Context, port *peer.Cluster) error {
	if a.isCoordinator() {
		return a.serve(ctx, port)
	}
	if err := port.Start(); err != nil {
		return err
	}
	a.poll(ctx, port)
	return nil
}

// serve responds to each participant's state with the coordinator's, until ctx ends.
func (a *agent) serve(ctx context.Context, port *peer.Cluster) error {
	port.HandleLate(a.method(), func(_ context.Context, _ peer.Peer, payload []byte) ([]byte, error) {
		var report, own State
		if err := json.Unmarshal(payload, &report); err != nil {
			return nil, err
		}
		// These are two events, so that run stores a new phase before the response reveals it.
		received := a.inLoop(ctx, func() { a.machine.receive(report) })
		stored := received && a.inLoop(ctx, func() { own = a.machine.State })
		if !stored {
			return nil, ctx.Err()
		}
		return json.Marshal(own)
	})
	if err := port.Start(); err != nil {
		return fmt.Errorf("%w: pass another --port on every host", err)
	}
	<-ctx.Done()
	return nil
}

// poll reports a participant's state to the coordinator and follows its responses, until ctx ends.
func (a *agent) poll(ctx context.Context, port *peer.Cluster) {
	for {
		var own State
		running := a.inLoop(ctx, func() { own = a.machine.State })
		if !running {
			return
		}
		var response State
		request, _ := json.Marshal(own) // only strings and numbers
		limited, cancel := context.WithTimeout(ctx, callTimeout)
		reply, err := port.Call(limited, peer.ToAddr(a.Coordinator), a.method(), request)
		cancel()
		if err == nil {
			err = json.Unmarshal(reply, &response)
		}
		a.inLoop(ctx, func() {
			switch {
			case err == nil:
				a.machine.follow(response)
				a.mayLeave = a.mayLeave || own.Phase.decided()
			case a.machine.inDoubt():
				a.explainWait(fmt.Sprintf("CLIENTS ARE PAUSED until broker %d at %s reports its decision. "+
					"If it is lost, see --resolve in %s",
					a.Brokers[0], a.Coordinator, shell.Barnabas("migrate", a.subcommand()).Flag("--help").Code()))
			case !a.machine.Phase.decided():
				a.explainWait(fmt.Sprintf("cannot reach broker %d at %s (%v): run the command there, and open that port",
					a.Brokers[0], a.Coordinator, err))
			}
		})
		// A ready host must join the pause promptly, because other hosts' clients may be waiting already.
		awaitsDecision := own.Paused && !own.Phase.decided()
		if own.Phase == Ready || awaitsDecision {
			time.Sleep(pauseInterval)
		} else {
			time.Sleep(idleInterval)
		}
	}
}
