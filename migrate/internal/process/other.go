//go:build !linux

package process

import (
	"context"
	"errors"
)

var errNotLinux = errors.New("processes can be inspected only on Linux")

// Listening is not supported.
func Listening(context.Context, string) (*Process, error) { return nil, errNotLinux }
