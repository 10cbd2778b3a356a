//go:build !linux

package timerslack

// Raise does nothing, because only Linux has this setting.
func Raise() error { return nil }
