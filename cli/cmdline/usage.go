// Package cmdline holds what all commands share to interpret a command line: flag values and usage
// errors.
package cmdline

import (
	"errors"
	"fmt"
)

// ErrUsage marks errors caused by an invalid command line or configuration.
var ErrUsage = errors.New("usage")

// usageError keeps the text of its cause and matches ErrUsage.
type usageError struct{ error }

func (e usageError) Is(target error) bool { return target == ErrUsage }

func (e usageError) Unwrap() error { return e.error }

// Usage marks err as ErrUsage.
func Usage(err error) error { return usageError{err} }

// Usagef formats an error and marks it as ErrUsage.
func Usagef(format string, args ...any) error { return Usage(fmt.Errorf(format, args...)) }
