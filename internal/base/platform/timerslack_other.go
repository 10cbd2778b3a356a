//go:build !linux

package platform

// RaiseTimerSlack does nothing, because only Linux has this setting.
func RaiseTimerSlack() error { return nil }
