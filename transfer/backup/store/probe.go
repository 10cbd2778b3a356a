package store

import (
	"context"
	"errors"
)

// ProbeKey names the object that Probe leaves in the store. Reusing one key means that a crash
// leaves no orphan, and that concurrent probes cannot disturb each other.
const ProbeKey = "conditional-write-probe"

// Probe verifies that s is writable and enforces Create's condition. It returns ErrUnconditional
// if s overwrites an existing object instead. Call it before claiming a prefix.
func Probe(ctx context.Context, s Store) error {
	for _, content := range []string{"first\n", "second\n"} {
		err := s.Create(ctx, ProbeKey, []byte(content))
		if errors.Is(err, ErrExists) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return &Error{Class: ErrUnconditional}
}
