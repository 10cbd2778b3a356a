package synctest

import (
	"bytes"
	"fmt"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"unsafe"
)

// The runtime has a table that says which wait reasons count as durably blocked, and no API to change it.
// This file finds that table in the process's memory by its content, and sets the entries for mutexes. With a
// Go release whose table differs, the search fails and PrepareMutexes returns an error.

// LetTimePassUnderMutexes makes a goroutine that waits for a mutex count as durably blocked, in all
// later bubbles of the process. Otherwise a lock that is held across a slow operation stops the
// bubble's clock for ever. It is sound only if every holder of such a lock is in the same bubble.
// Call it while no bubble runs.
func LetTimePassUnderMutexes(t testing.TB) {
	t.Helper()
	if err := PrepareMutexes(); err != nil {
		t.Fatal(err)
	}
}

// PrepareMutexes is LetTimePassUnderMutexes for a TestMain.
func PrepareMutexes() error {
	if err := markMutexWaitsIdle(); err != nil {
		return fmt.Errorf("virtual time does not work with %s: %w; compare internal/testtool/synctest/mutexes.go with isIdleInSynctest in runtime/runtime2.go",
			runtime.Version(), err)
	}
	return nil
}

// idleTable is the content of runtime.isIdleInSynctest in Go 1.27, which is indexed by wait reason.
// It is a string, so that it lies in read-only memory and the search cannot find it.
const idleTable = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" +
	"\x01\x01\x01\x01" + // sleep, nil channels, empty select
	"\x00\x00\x00\x01" + // channels from outside the bubble, sync.Cond
	"\x00\x00\x00" + // Mutex.Lock, RWMutex.RLock, RWMutex.Lock
	"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" +
	"\x01\x00\x01\x01\x01\x01\x01\x01\x00" // coroutines and the bubble's own waits

const firstMutexReason, mutexReasons = 22, 3

// neighbor locates the runtime's table, because the linker sorts initialized data by size. The
// linkname directive would need a linker flag in every command that builds a cluster test.
var neighbor = [len(idleTable)]byte{0xff}

var markMutexWaitsIdle = sync.OnceValue(func() (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if fault := recover(); fault != nil {
			err = fmt.Errorf("the runtime's table of wait reasons is out of reach: %v", fault)
		}
	}()
	data := dataAround(&neighbor[0])
	if n := bytes.Count(data, []byte(idleTable)); n != 1 {
		return fmt.Errorf("found the runtime's table of wait reasons %d times", n)
	}
	table := data[bytes.Index(data, []byte(idleTable)):]
	for i := range mutexReasons {
		table[firstMutexReason+i] = 1
	}
	return nil
})

//go:nocheckptr
func dataAround(p *byte) []byte {
	const reach = 1024
	return unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(p), -reach)), 2*reach)
}
