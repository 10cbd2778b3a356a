//go:build !linux

package realdisk

import (
	"errors"
	"os"
	"syscall"
	"time"
)

// Isolate needs Linux, as Check explains.
func Isolate() error { return errors.ErrUnsupported }

func isolated() bool                         { return false }
func serverAttributes() *syscall.SysProcAttr { return nil }
func mountFUSE(string) (*os.File, error)     { return nil, errors.ErrUnsupported }
func mountLoop(_, _, _ string, _ bool) error { return errors.ErrUnsupported }
func detach(string) error                    { return errors.ErrUnsupported }
func allocate(*os.File, int64, int64) error  { return errors.ErrUnsupported }
func sleepUntil(end time.Time)               { time.Sleep(time.Until(end)) }
