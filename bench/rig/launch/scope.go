package launch

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

// scope is the testing.TB of one cluster. The harness ties processes, ports and directories to it.
type scope struct {
	testing.TB // nil; only the methods defined below may be called

	mu       sync.Mutex
	cleanups []func()
	messages []error // not yet returned; the harness logs only to explain failures and kept data
	failed   bool
}

var _ reference.Benchmark = (*scope)(nil)

// aborted is the panic with which Fatal returns to run.
type aborted struct{}

// run calls f, and returns the pending messages if the scope has failed.
func (s *scope) run(f func()) (err error) {
	defer func() {
		if r := recover(); r != nil && r != (aborted{}) {
			panic(r)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.failed {
			err, s.messages = errors.Join(s.messages...), nil
		}
	}()
	f()
	return nil
}

// close runs the cleanups in reverse order. It must not overlap with run.
func (s *scope) close() (err error) {
	for _, cleanup := range slices.Backward(s.cleanups) {
		err = errors.Join(err, s.run(cleanup))
	}
	s.cleanups = nil
	return err
}

func (s *scope) record(failure bool, message error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = s.failed || failure
	s.messages = append(s.messages, message)
}

func (s *scope) Cleanup(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cleanups = append(s.cleanups, f)
}

func (s *scope) Failed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

func (s *scope) Fatalf(format string, a ...any) {
	s.Errorf(format, a...)
	panic(aborted{})
}

func (*scope) IsBenchmark()                     {}
func (*scope) Helper()                          {}
func (*scope) Name() string                     { return "bench" }
func (s *scope) Logf(format string, a ...any)   { s.record(false, fmt.Errorf(format, a...)) }
func (s *scope) Errorf(format string, a ...any) { s.record(true, fmt.Errorf(format, a...)) }
func (s *scope) Skipf(format string, a ...any)  { s.Fatalf(format, a...) }
func (s *scope) Fatal(a ...any)                 { s.Fatalf("%s", fmt.Sprint(a...)) }
