package switchover

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

// scriptedKafka returns a service that never takes its lock. Its commands run in the AgentDir.
func scriptedKafka(d AgentDir, stop, start string) *Service {
	s := &Service{Name: "Kafka", Lock: d.path("lock")}
	s.UseCommands(stop, start, process.Command{Env: os.Environ(), Dir: string(d), UID: uint32(os.Geteuid())})
	return s
}

// scriptedUnit returns a service whose unit never takes its lock.
func scriptedUnit(t *testing.T, d AgentDir) *Service {
	writeScript(t, d.path("systemctl"), `[ "$1" = show ] || echo "$1" >>"${0%/*}/calls"`)
	t.Setenv("PATH", string(d))
	return &Service{Name: "Kafka", Unit: "fake.service", Lock: d.path("lock")}
}

// expectTimedOutStart lets one attempt expire once it has requested the start, and checks the file "calls".
func expectTimedOutStart(t *testing.T, s *Service, d AgentDir, want string) error {
	t.Helper()
	ctx, expire := context.WithCancelCause(t.Context())
	calls := make(chan string, 1)
	go func() {
		var text []byte
		_ = until(ctx, pauseInterval, func() (bool, error) {
			text, _ = os.ReadFile(d.path("calls")) // it may not exist yet
			return strings.HasSuffix(string(text), "start\n"), nil
		})
		expire(context.DeadlineExceeded)
		calls <- string(text)
	}()
	_, err := s.ensureRunning(ctx, d)
	expire(nil)
	expectError(t, err, "has not started")
	got := <-calls
	if got != want {
		t.Fatalf("got the calls %q, want %q", got, want)
	}
	must(t, os.Remove(d.path("calls")))
	return err
}

func TestSlowStartIsNotStoppedDuringItsGracePeriod(t *testing.T) {
	j := AgentDir(t.TempDir())
	s := scriptedKafka(j, "echo stop >>calls", "echo start >>calls")
	for range 2 { // a start that hangs once or twice is restarted without a grace period
		expectTimedOutStart(t, s, j, "stop\nstart\n")
	}
	for _, grace := range []time.Duration{firstGrace, 2 * firstGrace} {
		expectTimedOutStart(t, s, j, "stop\nstart\n")
		expectTimedOutStart(t, s, j, "start\n")
		if s.grace != grace {
			t.Fatalf("the grace period is %v, want %v", s.grace, grace)
		}
		s.graceEnd = s.graceEnd.Add(-grace)
	}
}

func TestUnitIsRestartedAfterEveryTimeout(t *testing.T) {
	j := AgentDir(t.TempDir())
	unit := scriptedUnit(t, j)
	for range 6 {
		expectTimedOutStart(t, unit, j, "reset-failed\nrestart\n")
	}
}

func TestOperatorSuspendsRestartsForOneAttempt(t *testing.T) {
	j := AgentDir(t.TempDir())
	unit := scriptedUnit(t, j)
	file := j.path("kafka.no-restart")
	err := expectTimedOutStart(t, unit, j, "reset-failed\nrestart\n")
	expectError(t, err, "create the file "+file)

	must(t, os.WriteFile(file, nil, 0o600))
	err = expectTimedOutStart(t, unit, j, "reset-failed\nstart\n")
	expectError(t, err, "until you remove "+file)

	must(t, j.clear(&Job{Kafka: unit}))
	expectTimedOutStart(t, unit, j, "reset-failed\nrestart\n")
}

func TestSlowStopCommandEventuallyCompletes(t *testing.T) {
	j := AgentDir(t.TempDir())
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
	p, err := h.Kafka.ensureRunning(t.Context(), h.agentDir)
	must(t, err)
	if p.PID != h.Kafka.Process.PID || exists(h.agentDir.path("called")) {
		t.Error("Kafka was restarted")
	}
}

func TestOperatorSuspendsTheStopCommand(t *testing.T) {
	j := AgentDir(t.TempDir())
	s := scriptedKafka(j, "echo stop >>calls", "echo start >>calls")
	must(t, os.WriteFile(j.path("kafka.no-restart"), nil, 0o600))
	expectTimedOutStart(t, s, j, "start\n")
}
