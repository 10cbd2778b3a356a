// Package firstgc postpones the first garbage collection of the program that imports it, unless GOGC is set.
//
// The initializers of all packages and a client together allocate just enough for one collection, which frees
// little and takes a quarter of the CPU time of a short command. Later collections follow the usual setting, and
// GOMEMLIMIT applies throughout. The package has few imports, so that it is initialized early.
package firstgc

import (
	"os"
	"runtime"
	"runtime/debug"
	"sync"
)

// raisedPercent lets the first collection begin at a heap of 16 MiB instead of 4 MiB.
const raisedPercent = 400

var restore = postpone()

// Restore returns to the usual setting, unless the first collection has done so. Call it before
// debug.SetGCPercent, whose value would otherwise be replaced at that collection.
func Restore() { restore() }

func postpone() (restore func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	usual := debug.SetGCPercent(raisedPercent)
	restore = sync.OnceFunc(func() { debug.SetGCPercent(usual) })
	garbage := new([64]byte) // a smaller object could share its memory with one that stays in use
	runtime.AddCleanup(garbage, func(restore func()) { restore() }, restore)
	return restore
}
