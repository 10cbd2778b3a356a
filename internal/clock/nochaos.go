//go:build !chaos

package clock

import "time"

// withSkew injects clock skew in chaos builds, and does nothing in this one.
func withSkew(t time.Time) time.Time { return t }
