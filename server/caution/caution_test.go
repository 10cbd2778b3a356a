package caution

import (
	"strings"
	"testing"
	"time"
)

func TestWarnings(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	earlier, later := now.Add(-time.Hour), now.Add(time.Hour)
	for name, c := range map[string]struct{ got, want string }{
		"beyond the end":     {OutOfRange(6, 2, 5), "beyond the end"},
		"at the end":         {OutOfRange(5, 2, 5), ""},
		"before the start":   {OutOfRange(1, 2, 5), "before the start"},
		"a record was found": {NoRecordSince(later, now, 4, 2, 5), ""},
		"the future":         {NoRecordSince(later, now, 5, 2, 5), "in the future"},
		"older records":      {NoRecordSince(earlier, now, 5, 2, 5), "all records are older"},
		"no records":         {NoRecordSince(earlier, now, 5, 5, 5), ""},
		"too many replicas":  {MinISR("min.insync.replicas", "5", 3), "exceeds"},
		"all replicas":       {MinISR("min.insync.replicas", "3", 3), "equals"},
		"a spare replica":    {MinISR("min.insync.replicas", "2", 3), ""},
		"a single replica":   {MinISR("min.insync.replicas", "1", 1), ""},
		"another key":        {MinISR("retention.ms", "5", 3), ""},
	} {
		if !strings.Contains(c.got, c.want) || (c.got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", name, c.got, c.want)
		}
	}
}
