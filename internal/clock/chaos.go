//go:build chaos

package clock

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/faultinject"
)

// withSkew adds the injected skew to a wall clock reading. Boot time is never skewed.
func withSkew(t time.Time) time.Time { return t.Add(faultinject.Now().Clock) }
