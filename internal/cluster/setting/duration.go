package setting

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
)

var withDays = lazyregexp.New(`^([0-9.]+)d(.*)$`)

// ParseDuration reads a duration that is not negative. It is time.ParseDuration with days of 24
// hours, as in 7d or 1d12h.
func ParseDuration(text string) (time.Duration, error) {
	days, rest := "0", text
	if m := withDays.FindStringSubmatch(text); m != nil {
		days, rest = m[1], cmp.Or(m[2], "0")
	}
	hours, badDays := time.ParseDuration(days + "h")
	d, badRest := time.ParseDuration(rest)
	if badDays != nil || badRest != nil || strings.Contains(text, "-") || hours > (math.MaxInt64-d)/24 {
		return 0, fmt.Errorf("%q is not a duration such as 500ms, 30s, 5m, 2h or 7d", text)
	}
	return 24*hours + d, nil
}
