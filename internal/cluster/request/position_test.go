package request

import (
	"testing"
	"time"
)

func TestTimeSpellings(t *testing.T) {
	now := time.Date(2026, 2, 2, 0, 0, 0, 0, time.FixedZone("", 3600))
	for _, text := range []string{"2d", "48h", "2026-01-31", "@2026-01-31", "2026-01-31 00:00", "2026-01-31T00:00:00.000", "2026-01-30T23:00:00Z", "@1769814000000"} {
		if got, ok := ParseTime(text, now); !ok || got != 1769814000000 {
			t.Errorf("%s: %d, %t", text, got, ok)
		}
	}
}
