//go:build compat

package clients

import (
	"os"
	"testing"
)

func TestRecordingMatchesKafka(t *testing.T) {
	live := runScenario(t, true)
	if os.Getenv("BARNABAS_UPDATE") == "1" {
		if err := os.WriteFile(recording, []byte(live), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	compareOutcomes(t, parse(t, live), parse(t, readFile(t, recording)))
}
