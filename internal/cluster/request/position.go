// Package request parses user input and builds Kafka admin requests from it. The CLI and the web
// console share it, so that they behave alike. Place describes offsets, Rule ACLs, and Whose quota
// entities. The package sends nothing and keeps no state.
package request

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// Place is a target position in a partition: the earliest or latest offset, a time, or an explicit
// offset.
type Place struct {
	Time   int64 // timestamp for the ListOffsets request
	offset int64 // explicit offset; -1: use the result of ListOffsets
}

// Special timestamps of ListOffsets.
const (
	Latest   = -1
	Earliest = -2
)

// ParseTime returns milliseconds since 1970. It reads RFC 3339, a local date or time, milliseconds
// after @, or a duration such as 2h for that long ago.
func ParseTime(text string, now time.Time) (ms int64, ok bool) {
	layouts := []string{time.RFC3339, "2006-01-02T15:04:05", time.DateTime, "2006-01-02T15:04", "2006-01-02 15:04", time.DateOnly}
	text, marked := strings.CutPrefix(text, "@")
	if marked {
		if ms, err := strconv.ParseUint(text, 10, 63); err == nil {
			return int64(ms), true
		}
	}
	for _, layout := range layouts {
		if when, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return max(when.UnixMilli(), 0), true // negative times have other meanings in ListOffsets
		}
	}
	ago, err := setting.ParseDuration(text)
	return max(now.Add(-ago).UnixMilli(), 0), err == nil && !strings.ContainsAny(text, "+-")
}

// ParsePlace reads earliest, latest, an offset, or a time as ParseTime does.
func ParsePlace(text string, now time.Time) (Place, error) {
	if offset, err := strconv.ParseUint(text, 10, 63); err == nil {
		return Place{Earliest, int64(offset)}, nil
	}
	if ms, ok := ParseTime(text, now); ok {
		return Place{ms, -1}, nil
	}
	switch text {
	case "earliest", "smallest", "beginning":
		return Place{Earliest, -1}, nil
	case "latest", "largest", "end":
		return Place{Latest, -1}, nil
	}
	return Place{}, fmt.Errorf("%q is not earliest, latest, an offset, a time like 2026-01-31T12:00:00Z or a duration like 2h", text)
}

// Check rejects an offset beyond a partition's end that has the 13 digits of a time in
// milliseconds. Moving to the end instead would skip records.
func (p Place) Check(end int64) error {
	if p.offset > end && p.offset >= 1e12 && p.offset < 1e13 {
		return fmt.Errorf("%d is beyond the end offset %d: use @%[1]d for a time in milliseconds, or latest", p.offset, end)
	}
	return nil
}

// Above reports whether p is an explicit offset greater than offset.
func (p Place) Above(offset int64) bool { return p.offset > offset }

// In resolves p to an offset clamped to [start, end]. listed is the result of ListOffsets for
// p.Time.
func (p Place) In(start, end, listed int64) int64 {
	if p.offset >= 0 {
		listed = p.offset
	}
	return min(max(listed, start), end)
}
