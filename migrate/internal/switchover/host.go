package switchover

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os/exec"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/migrate/internal/process"
)

// The steps that run as `migrate switch --step`, in processes of their own because they give up root.
const (
	StepEstimate = "estimate" // import what is new, and predict the pause
	StepCatchUp  = "catch-up" // the same, after testing the connections between the brokers
	StepRehearse = "rehearse" // read the import back
	StepAdopt    = "adopt"    // adopt beside the frozen Kafka
	StepRelease  = "release"  // delete what an aborted attempt has left
)

// startWait is how long a restarted server may take to open its port or lock before it is started again.
const startWait = time.Minute

// host does the work of each phase. Its methods run one at a time, and those that follow the decision
// can be repeated.
type host struct {
	Job
	journal Journal
	log     *log.Logger

	held    process.Sockets // the client ports, during the pause
	resumed time.Time       // when the pause ended
}

func (h *host) work(ctx context.Context, s State) error {
	switch {
	case s.Phase == CatchingUp:
		if err := h.step(ctx, StepCatchUp); err != nil {
			return err
		}
		return h.restrainUnits(ctx)
	case s.Phase == Pausing:
		return h.pause(ctx)
	case s.Phase == Committing:
		return h.commit(ctx)
	case s.Paused:
		return h.resume(ctx)
	}
	return h.releaseUnits(ctx)
}

// old returns the servers that barnabas replaces, in the order in which they start.
func (j *Job) old() (services []*Service) {
	for _, s := range []*Service{j.ZooKeeper, j.Kafka} {
		if s != nil {
			services = append(services, s)
		}
	}
	return services
}

// pause leaves Kafka frozen, ZooKeeper dead, their clients waiting at the ports, and the node ready to serve.
func (h *host) pause(ctx context.Context) error {
	if err := errors.Join(h.Gate.raiseFence(), h.holdPorts(), ctx.Err()); err != nil {
		return err
	}
	if k := h.Kafka; k != nil {
		if err := k.Process.Freeze(ctx); err != nil {
			return err
		}
		// After an orderly close, a producer with acks=0 would write one more batch into the void.
		if err := k.Process.ResetConnections(k.ports()); err != nil {
			return err
		}
	}
	// If it were frozen too, it would expire the sessions after an abort. A restart renews them.
	if z := h.ZooKeeper; z != nil {
		if err := z.Process.Kill(ctx); err != nil {
			return err
		}
	}
	h.log.Print("adopting the last records and znodes")
	if err := h.step(ctx, StepAdopt); err != nil {
		return err
	}
	h.log.Print("starting the node")
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	exited := func() { fail(fmt.Errorf("the node has exited: read %s", h.journal.LogOf(&h.Barnabas))) }
	if err := h.Barnabas.start(ctx, h.journal, exited); err != nil {
		return err
	}
	if err := until(ctx, pauseInterval, func() (bool, error) { return h.Gate.nodeReady(), nil }); err != nil {
		return err
	}
	if h.Kafka != nil && !h.Kafka.Process.Frozen() {
		return errors.New("another program has resumed or killed Kafka")
	}
	return nil
}

func (h *host) holdPorts() (err error) {
	for _, s := range h.old() {
		sockets, listErr := s.Process.Listeners(s.ports())
		if h.held = append(h.held, sockets...); listErr != nil {
			err = fmt.Errorf("cannot hold the ports of %s: %w", s.Name, listErr)
		}
	}
	return errors.Join(err, h.held.RaiseBacklog())
}

func (h *host) commit(ctx context.Context) error {
	// The node binds the ports that it does not receive, so these two may fail after a crash.
	if h.held == nil {
		_ = h.holdPorts()
	}
	_ = h.held.Send(h.Gate.socket())
	h.held.Close()
	for _, s := range h.old() {
		if err := s.Process.Kill(ctx); err != nil {
			return err
		}
	}
	if err := h.Gate.open(); err != nil {
		return err
	}
	h.endPause()
	if err := errors.Join(h.Barnabas.ensureRunning(ctx, h.journal), h.replaceUnits(ctx)); err != nil {
		return err
	}
	return errors.Join(h.Gate.removeFence(), h.releaseUnits(ctx))
}

// resume returns to Kafka. No failure keeps it from trying the later steps.
func (h *host) resume(ctx context.Context) (err error) {
	if h.Kafka != nil {
		err = h.Kafka.Process.Thaw()
	}
	h.held.Close()
	h.endPause()
	// Without the fence no node starts. The running one may have the port of ZooKeeper's AdminServer.
	err = errors.Join(err, h.Gate.removeFence(), h.Barnabas.kill(ctx))
	for _, s := range h.old() {
		err = errors.Join(err, s.ensureRunning(ctx, h.journal))
	}
	if err = errors.Join(err, h.releaseUnits(ctx)); err != nil {
		return err
	}
	if err := h.step(ctx, StepRelease); err != nil {
		h.log.Printf("run `barnabas migrate prepare` to release the hard links to Kafka's segments (%v)", err)
	}
	return nil
}

func (h *host) endPause() {
	if h.resumed.IsZero() {
		h.resumed = time.Now()
	}
}

// step returns the last line of a failed step's output as its error.
func (h *host) step(ctx context.Context, name string) error {
	var out bytes.Buffer
	done := make(chan error, 1)
	go func() { done <- h.Migrate(ctx, nil, io.MultiWriter(&out, h.log.Writer()), "switch", "--step", name) }()
	select {
	case <-ctx.Done(): // the killed process may wait long for its disk
		return ctx.Err()
	case err := <-done:
		if text := strings.TrimSpace(out.String()); err != nil {
			return fmt.Errorf("%s failed (%w): %s", name, err, strings.TrimPrefix(text[strings.LastIndexByte(text, '\n')+1:], "barnabas: migrate switch: "))
		}
		return nil
	}
}

// Migrate runs a subcommand of `barnabas migrate` with this host's flags.
func (j *Job) Migrate(ctx context.Context, stdout, stderr io.Writer, args ...string) error {
	cmd := exec.CommandContext(ctx, j.Self.Path, append(append([]string{"migrate"}, args...), j.Self.Args...)...)
	cmd.Env, cmd.Dir, cmd.Stdout, cmd.Stderr = append([]string{}, j.Self.Env...), j.Self.Dir, stdout, stderr
	return cmd.Run()
}
