package request

import (
	"fmt"
	"strconv"
	"strings"
)

var byteUnits = map[string]float64{"": 1, "b": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30}

// ParseByteRate reads bytes per second with an optional unit, such as 50MiB or 1.5GB/s.
func ParseByteRate(text string) (int64, error) {
	rate := strings.TrimSuffix(strings.ToLower(text), "/s")
	digits := strings.TrimRight(rate, "kmgib")
	unit, known := byteUnits[rate[len(digits):]]
	n, err := strconv.ParseFloat(strings.TrimSpace(digits), 64)
	if n *= unit; err == nil && known && (n == 0 || n >= 1 && n < 1<<60) {
		return int64(n), nil
	}
	return 0, fmt.Errorf("%q is not a number of bytes per second, such as 50MiB", text)
}
