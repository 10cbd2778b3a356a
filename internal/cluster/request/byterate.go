package request

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
)

var byteRate = lazyregexp.New(`^(\d{1,12}) ?(?:([KMG])(I?))?B?(?:/S)?$`)

// ParseByteRate reads bytes per second with an optional unit.
func ParseByteRate(text string) (int64, error) {
	m := byteRate.FindStringSubmatch(strings.ToUpper(text))
	if m == nil {
		return 0, fmt.Errorf("%q: use a whole number of bytes per second, such as 50MB or 1GiB", text)
	}
	n, _ := strconv.ParseInt(m[1], 10, 64)
	unit := map[string]int64{"": 1, "K": 1e3, "M": 1e6, "G": 1e9, "KI": 1 << 10, "MI": 1 << 20, "GI": 1 << 30}[m[2]+m[3]]
	// The result is capped at about 1 PiB/s, so that the product cannot overflow.
	return min(n, 1<<50/unit) * unit, nil
}
