package request

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// scale is a unit in which people state an amount. size is in milliseconds or bytes.
type scale struct {
	size             int64
	singular, plural string
}

const dayMs = 24 * 3600_000

// scales are ordered from the largest to the smallest.
var scales = map[setting.Unit][]scale{
	setting.Milliseconds: {
		{dayMs, "day", "days"}, {3600_000, "hour", "hours"}, {60_000, "minute", "minutes"},
		{1000, "second", "seconds"}, {1, "millisecond", "milliseconds"},
	},
	setting.Bytes: {{1 << 40, "TiB", "TiB"}, {1 << 30, "GiB", "GiB"}, {1 << 20, "MiB", "MiB"}, {1 << 10, "KiB", "KiB"}, {1, "byte", "bytes"}},
}

// Amount formats milliseconds or bytes in the largest unit that fits, as in "7 days" or "about 1.3 GiB".
func Amount(n int64, unit setting.Unit) string {
	all := scales[unit]
	s := all[slices.IndexFunc(all, func(s scale) bool { return n >= s.size || s.size == 1 })]
	switch {
	case n == s.size:
		return "1 " + s.singular
	case n%s.size == 0:
		return fmt.Sprintf("%d %s", n/s.size, s.plural)
	}
	return fmt.Sprintf("about %.1f %s", float64(n)/float64(s.size), s.plural)
}

// WithUnit returns a setting's value, followed by what it amounts to if the key names a unit.
func WithUnit(key, value string) string {
	n, err := strconv.ParseInt(value, 10, 64)
	unit := setting.UnitOf(key)
	isRetention := isKeyOf(setting.RetentionMs, key) || isKeyOf(setting.RetentionBytes, key)
	switch {
	case err != nil || unit == "":
		return value
	case n == math.MaxInt64, n < 0 && isRetention:
		return value + " (no limit)"
	case n < 0: // its meaning depends on the setting
		return value
	}
	return value + " (" + Amount(n, unit) + ")"
}

// isKeyOf reports whether key names a topic setting or its broker default.
func isKeyOf(d *setting.Definition, key string) bool { return key == d.Name || key == d.Broker }

// ParseConfigValue converts a value with a unit, such as 7d or 10GiB, to the number that its key expects. It
// returns any other text unchanged, for the broker to validate.
func ParseConfigValue(key, text string) string {
	if _, err := strconv.ParseInt(text, 10, 64); err == nil {
		return text
	}
	switch setting.UnitOf(key) {
	case setting.Milliseconds:
		if d, err := setting.ParseDuration(text); err == nil && d%time.Millisecond == 0 {
			return strconv.FormatInt(d.Milliseconds(), 10)
		}
	case setting.Bytes:
		if n, err := ParseByteRate(text); err == nil {
			return strconv.FormatInt(n, 10)
		}
	}
	return text
}

// UnitMistake warns of a retention time below one second, which was probably meant in days. Otherwise it returns "".
func UnitMistake(key, value string) string {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || !isKeyOf(setting.RetentionMs, key) || n <= 0 || n >= 1000 {
		return ""
	}
	return fmt.Sprintf("%s is in milliseconds: for %s, use %d", key, Amount(n*dayMs, setting.Milliseconds), n*dayMs)
}
