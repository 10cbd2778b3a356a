package lint

import "testing"

func TestSettingsAreDefinedOnce(t *testing.T) { expectNoFaults(t, SettingKeys(repository(t))) }

func TestSpelledOutKeysAreReported(t *testing.T) {
	for _, c := range []struct {
		file, literal string
		faults        int
	}{
		{"partition/a.go", `"retention.ms"`, 1},
		{"node/a.go", "`log.retention.ms`", 1},
		{"node/a.go", `"log.retention.hours"`, 1},
		{"broker/a.go", `"log.cleaner.threads"`, 1},
		{"broker/a.go", `"group.share.session.timeout.ms"`, 1},
		{"broker/a.go", `"raise retention.ms"`, 0},
		{"broker/a.go", `""`, 0},
		{"broker/a_test.go", `"retention.ms"`, 0},
		{"internal/setting/a.go", `"retention.ms"`, 0},
	} {
		if got := SettingKeys(planted(t, c.file, "package a\nvar _ = "+c.literal+"\n")); len(got) != c.faults {
			t.Errorf("%s in %s: %v, want %d faults", c.literal, c.file, got, c.faults)
		}
	}
}
