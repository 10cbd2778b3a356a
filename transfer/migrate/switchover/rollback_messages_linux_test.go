package switchover

import (
	"strings"
	"testing"
)

func TestStepThatLeavesNoMessageGetsAHint(t *testing.T) {
	for output, want := range map[string]string{"": "whether it was killed", "copying\nthe disk is full\n": "): the disk is full"} {
		if err := new(Job).stepError(StepExport, errExited, output); !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", output, err)
		}
	}
}

func TestFailedStartCommandNamesItsRemedyAfterTheCommit(t *testing.T) {
	const remedy = "kafka.no-restart, which suspends the stop command, and start Kafka yourself"
	h := newFakeHost(t)
	_, err := h.startAfterCommit(t.Context(), scriptedKafka(h.agentDir, "true", "false"))
	expectError(t, err, remedy)

	t.Setenv("PATH", t.TempDir())
	_, err = h.startAfterCommit(t.Context(), &Service{Name: "Kafka", Unit: "fake.service", Lock: h.agentDir.path("lock")})
	if err == nil || strings.Contains(err.Error(), remedy) {
		t.Errorf("a unit has no command to correct: %v", err)
	}
}

func TestFailedStartNamesTheLog(t *testing.T) {
	j := AgentDir(t.TempDir())
	failing := scriptedKafka(j, "true", "false")
	_, err := failing.ensureRunning(t.Context(), j)
	expectError(t, err, "read "+j.path("kafka.log"))

	daemon := scriptedKafka(j, "true", "echo start >>calls") // it exits after the command has returned
	daemon.Process.Args = []string{"java", "-Dkafka.logs.dir=/var/log/kafka", "kafka.Kafka"}
	expectError(t, expectTimedOutStart(t, daemon, j, "start\n"), "read "+j.path("kafka.log")+" and /var/log/kafka/server.log")

	unit := scriptedUnit(t, j)
	logs := "read `journalctl -u " + unit.Unit + "`"
	expectError(t, expectTimedOutStart(t, unit, j, "reset-failed\nrestart\n"), logs)
	expectError(t, unit.errExited(j), logs)
}

func TestWaitForAHostOfARollbackNamesTheWayOut(t *testing.T) {
	a := idleAgent(t, 1, Joining)
	ofSwitch := a.describeWait()
	a.Rollback = &Rollback{}
	if ofRollback := a.describeWait(); strings.Contains(ofSwitch, "--without") || !strings.Contains(ofRollback, "--without") {
		t.Errorf("a switch says %q, and a rollback %q", ofSwitch, ofRollback)
	}
}
