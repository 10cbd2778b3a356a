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
	_, err := h.startAfterCommit(t.Context(), scriptedKafka(h.journal, "true", "false"))
	expectError(t, err, remedy)

	t.Setenv("PATH", t.TempDir())
	_, err = h.startAfterCommit(t.Context(), &Service{Name: "Kafka", Unit: "fake.service", Lock: h.journal.path("lock")})
	if err == nil || strings.Contains(err.Error(), remedy) {
		t.Errorf("a unit has no command to correct: %v", err)
	}
}
