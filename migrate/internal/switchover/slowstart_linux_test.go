package switchover

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/migrate/internal/process"
)

// scriptedKafka returns a service that never takes its lock. Its commands run in the journal.
func scriptedKafka(j Journal, stop, start string) *Service {
	s := &Service{Name: "Kafka", Lock: j.path("lock")}
	s.UseCommands(stop, start, process.Command{Env: os.Environ(), Dir: string(j), UID: uint32(os.Geteuid())})
	return s
}

// scriptedUnit returns a service that never takes its lock, and whose unit stays in one state.
func scriptedUnit(t *testing.T, j Journal, subState string) *Service {
	writeScript(t, j.path("systemctl"), `if [ "$1" = show ]; then echo SubState=`+subState+`; else echo "$1" >>"${0%/*}/calls"; fi`)
	t.Setenv("PATH", string(j))
	return &Service{Unit: "fake.service", Lock: j.path("lock")}
}

// expectTimedOutStart lets one attempt expire once it has requested the start, and checks the file "calls".
func expectTimedOutStart(t *testing.T, s *Service, j Journal, want string) {
	t.Helper()
	ctx, expire := context.WithCancelCause(t.Context())
	calls := make(chan string, 1)
	go func() {
		var text []byte
		_ = until(ctx, pauseInterval, func() (bool, error) {
			text, _ = os.ReadFile(j.path("calls")) // it may not exist yet
			return strings.HasSuffix(string(text), "start\n"), nil
		})
		expire(context.DeadlineExceeded)
		calls <- string(text)
	}()
	_, err := s.ensureRunning(ctx, j)
	expire(nil)
	expectError(t, err, "has not started")
	got := <-calls
	if got != want {
		t.Fatalf("got the calls %q, want %q", got, want)
	}
	must(t, os.Remove(j.path("calls")))
}

func TestSlowStartIsNotStoppedDuringItsGracePeriod(t *testing.T) {
	j := Journal(t.TempDir())
	unit := scriptedUnit(t, j, "running")
	for _, c := range []struct {
		service         *Service
		first, repeated string
	}{
		{scriptedKafka(j, "echo stop >>calls", "echo start >>calls"), "stop\nstart\n", "start\n"},
		{unit, "reset-failed\nrestart\n", "reset-failed\nstart\n"},
	} {
		for range 2 { // a start that hangs once or twice is restarted without a grace period
			expectTimedOutStart(t, c.service, j, c.first)
		}
		for _, grace := range []time.Duration{firstGrace, 2 * firstGrace} {
			expectTimedOutStart(t, c.service, j, c.first)
			expectTimedOutStart(t, c.service, j, c.repeated)
			if c.service.grace != grace {
				t.Fatalf("the grace period is %v, want %v", c.service.grace, grace)
			}
			c.service.graceEnd = c.service.graceEnd.Add(-grace)
		}
	}
}

func TestUnitWhoseDaemonHasDiedGetsNoGracePeriod(t *testing.T) {
	j := Journal(t.TempDir())
	unit := scriptedUnit(t, j, "exited")
	for range 6 {
		expectTimedOutStart(t, unit, j, "reset-failed\nrestart\n")
	}
}

func TestSlowStopCommandEventuallyCompletes(t *testing.T) {
	j := Journal(t.TempDir())
	s := scriptedKafka(j, "sleep 0.05; echo >stopped", "false")
	s.stopWait = 20 * time.Millisecond
	for range 14 {
		_, err := s.ensureRunning(t.Context(), j)
		expectError(t, err, "has not started")
		if exists(j.path("stopped")) {
			return
		}
	}
	t.Error("every stop command was killed")
}

func TestRecoveringKafkaIsNeitherStoppedNorStarted(t *testing.T) {
	h := newFakeHost(t)
	h.Kafka.UseCommands("echo >called", "echo >called", h.Self)
	must(t, h.Kafka.Process.Freeze(t.Context())) // it holds its lock and does not respond
	p, err := h.Kafka.ensureRunning(t.Context(), h.journal)
	must(t, err)
	if p.PID != h.Kafka.Process.PID || exists(h.journal.path("called")) {
		t.Error("Kafka was restarted")
	}
}
