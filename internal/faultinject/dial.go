//go:build !chaos

package faultinject

import "syscall"

// Control is a net.Dialer.Control that injects refused connections in chaos builds. In this build
// it allows every connection.
func Control(_, _ string, _ syscall.RawConn) error { return nil }
