package main

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
)

// standaloneT implements testing.TB outside `go test`, so that this program can use the test
// harness.
type standaloneT struct {
	testing.TB // nil; only the methods defined below may be called

	exit sync.Mutex // serializes end and abort

	mu       sync.Mutex
	cleanups []func()
	faults   []audit.Finding
	failed   bool
	ending   bool
	aborted  bool   // later failures are ignored
	epilogue string // output during cleanup: after a failure, the tails of the nodes' logs
}

// fatalError is what Fatal panics with.
type fatalError struct{ why string }

func (*standaloneT) Helper()      {}
func (*standaloneT) Name() string { return "chaos" }

func (s *standaloneT) Cleanup(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cleanups = append(s.cleanups, f)
}

func (s *standaloneT) TempDir() string {
	dir, err := os.MkdirTemp("", "chaos-")
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// abort cleans up in the middle of a run. A later call of end blocks forever, so the program must
// exit.
func (s *standaloneT) abort() {
	s.exit.Lock()
	s.mu.Lock()
	s.aborted = true
	s.mu.Unlock()
	s.cleanUp()
}

func (s *standaloneT) end() {
	s.exit.Lock()
	defer s.exit.Unlock()
	s.cleanUp()
}

// cleanUp runs the registered cleanups in reverse order.
func (s *standaloneT) cleanUp() {
	for {
		s.mu.Lock()
		s.ending = true
		n := len(s.cleanups)
		if n == 0 {
			s.mu.Unlock()
			return
		}
		last := s.cleanups[n-1]
		s.cleanups = s.cleanups[:n-1]
		s.mu.Unlock()
		last()
	}
}

// fail marks the run as failed, which preserves the cluster's directory.
func (s *standaloneT) fail(why string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.aborted {
		return
	}
	s.failed = true
	if why != "" {
		s.faults = append(s.faults, audit.Finding{At: time.Now(), What: strings.TrimSpace(why)})
	}
}

// try calls f, and reports whether it returned. It records a call of Fatal, with the prefix.
func (s *standaloneT) try(prefix string, f func()) (returned bool) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case fatalError:
			s.fail(prefix + p.why)
		default:
			panic(p)
		}
	}()
	f()
	return true
}

func (s *standaloneT) Failed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

func (s *standaloneT) log(line string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ending {
		s.epilogue += line
	} else {
		fmt.Print(line)
	}
}

func (s *standaloneT) Log(args ...any)                { s.log(fmt.Sprintln(args...)) }
func (s *standaloneT) Logf(format string, a ...any)   { s.log(fmt.Sprintf(format+"\n", a...)) }
func (s *standaloneT) Error(args ...any)              { s.fail(fmt.Sprintln(args...)) }
func (s *standaloneT) Errorf(format string, a ...any) { s.fail(fmt.Sprintf(format, a...)) }
func (s *standaloneT) Skipf(format string, a ...any)  { s.Fatalf(format, a...) }
func (s *standaloneT) Fatal(args ...any)              { panic(fatalError{fmt.Sprint(args...)}) }
func (s *standaloneT) Fatalf(format string, a ...any) { panic(fatalError{fmt.Sprintf(format, a...)}) }
