//go:build !chaos

package clock

import "time"

// struck is for builds whose clock can be wrong.
func struck(t time.Time) time.Time { return t }
