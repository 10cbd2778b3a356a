package platform

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// startWithSlack gives all threads a slack, and the process that many processors, for the rest of a test.
func startWithSlack(t *testing.T, slack time.Duration, processors int) {
	err := setAllTimerSlacks(slack)
	if err != nil {
		t.Skipf("cannot set the timer slack of all threads, as in a build with cgo: %v", err)
	}
	before := runtime.GOMAXPROCS(processors)
	t.Cleanup(func() {
		runtime.GOMAXPROCS(before)
		monitorIsSlow.Store(false)
	})
}

func wantOwnSlack(t *testing.T, want time.Duration) {
	t.Helper()
	got, err := timerSlack()
	if err != nil || got != want {
		t.Errorf("the thread has a slack of %v, %v; want %v", got, err, want)
	}
}

func TestRaiseLeavesTheMonitorAloneAfterAChosenSlackOrWithOneProcessor(t *testing.T) {
	for _, c := range []struct {
		before, want time.Duration
		processors   int
	}{{defaultTimerSlack, workerTimerSlack, 1}, {time.Microsecond, time.Microsecond, 2}, {time.Millisecond, time.Millisecond, 2}} {
		startWithSlack(t, c.before, c.processors)
		err := RaiseTimerSlack()
		if err != nil || monitorIsSlow.Load() {
			t.Fatalf("%+v: the monitor is slow: %t, %v", c, monitorIsSlow.Load(), err)
		}
		// The runtime aborts if the threads return different values.
		got, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_GET_TIMERSLACK, 0, 0)
		if errno != 0 || time.Duration(got) != c.want {
			t.Errorf("%+v: the slack became %v (errno %d)", c, time.Duration(got), errno)
		}
	}
}

func TestRaiseGivesOnlyWorkersTheShorterSlack(t *testing.T) {
	startWithSlack(t, defaultTimerSlack, 2)
	runtime.LockOSThread() // like the monitor, this thread then runs no other goroutine
	defer runtime.UnlockOSThread()
	err := RaiseTimerSlack()
	wantOwnSlack(t, monitorTimerSlack)
	if err != nil || !monitorIsSlow.Load() {
		t.Fatalf("the monitor is slow: %t, %v", monitorIsSlow.Load(), err)
	}
	// The runtime may have started a few further threads meanwhile, so not all of them are certain.
	var mu sync.Mutex
	threads := map[time.Duration]int{}
	onWorkers(2+spareThreads, func() {
		slack, _ := timerSlack() // an error counts as a wrong slack
		mu.Lock()
		defer mu.Unlock()
		threads[slack]++
	})
	if threads[workerTimerSlack] == 0 || threads[defaultTimerSlack] > 0 {
		t.Errorf("the numbers of threads by slack are %v", threads)
	}
}

// It needs a process of its own: the filtered thread may outlive the test, and would make calls on all threads abort.
func TestRefusedSlackChangesNothing(t *testing.T) {
	const inChild = "PLATFORM_TEST_IN_CHILD"
	if os.Getenv(inChild) == "" {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), inChild+"=1")
		out, err := child.CombinedOutput()
		if err != nil {
			t.Fatalf("%v:\n%s", err, out)
		}
		return
	}
	startWithSlack(t, defaultTimerSlack, 2)
	without(t, []uint32{unix.SYS_PRCTL}, func() {
		err := RaiseTimerSlack()
		if !errors.Is(err, unix.ENOSYS) || monitorIsSlow.Load() {
			t.Errorf("the monitor is slow: %t, %v", monitorIsSlow.Load(), err)
		}
	})
	wantOwnSlack(t, defaultTimerSlack)
}

// An embedded node has not raised the slack, and must not change the threads of its host.
func TestSyncResetsAnInheritedSlackOnlyBesideASlowMonitor(t *testing.T) {
	for isSlow, want := range map[bool]time.Duration{false: monitorTimerSlack, true: workerTimerSlack} {
		startWithSlack(t, monitorTimerSlack, 2)
		monitorIsSlow.Store(isSlow)
		runtime.LockOSThread()
		err := syncCall(unix.SYS_FDATASYNC, ^uintptr(0))
		wantOwnSlack(t, want)
		runtime.UnlockOSThread()
		if !errors.Is(err, unix.EBADF) {
			t.Errorf("the sync of no file returned %v", err)
		}
	}
}

// awaitStacks waits until each of some functions is on the stacks of the wanted number of goroutines.
func awaitStacks(t *testing.T, want map[string]int) {
	t.Helper()
	buffer := make([]byte, 1<<20)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		stacks := string(buffer[:runtime.Stack(buffer, true)])
		found := true
		for function, count := range want {
			found = found && strings.Count(stacks, "."+function+"(") == count
		}
		if found {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("want %v in:\n%s", want, stacks)
		}
	}
}

// Calls of wait4 stand in for the syncs of a stalled disk. Each returns when the child with that process ID has ended.
func TestOnlyTheFirstOfConcurrentSyncsHoldsAProcessor(t *testing.T) {
	const syncs = 4
	for isSlow, holding := range map[bool]int{false: syncs, true: 1} {
		startWithSlack(t, defaultTimerSlack, 2)
		monitorIsSlow.Store(isSlow)
		var syncing sync.WaitGroup
		var children []*os.Process
		for range syncs {
			child := exec.Command("sleep", "600")
			err := child.Start()
			if err != nil {
				t.Fatal(err)
			}
			defer child.Process.Release()
			defer child.Process.Kill()
			children = append(children, child.Process)
			syncing.Go(func() {
				err := syncCall(unix.SYS_WAIT4, uintptr(child.Process.Pid))
				if err != nil {
					t.Error(err)
				}
			})
		}
		awaitStacks(t, map[string]int{"callHoldingProcessor": holding, "callWithoutProcessor": syncs - holding})
		debug.FreeOSMemory() // the collector scans the blocked stacks
		for _, child := range children {
			_ = child.Kill() // the wait below shows its effect
		}
		syncing.Wait()
		if runningSyncs.Load() != 0 {
			t.Errorf("%d syncs still count as running", runningSyncs.Load())
		}
	}
}

func TestSyncWithoutAProcessorReturnsItsError(t *testing.T) {
	if errno := callWithoutProcessor(unix.SYS_FDATASYNC, ^uintptr(0)); errno != unix.EBADF {
		t.Errorf("the sync of no file returned %v", errno)
	}
}

// The effects show only in timings, so this test reads the source of the Go release that runs it. If it fails, check
// whether timerslack_linux.go still helps and is still safe, and update the list.
func TestRuntimeWorksAsTheTimerSlackAssumes(t *testing.T) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		file, function, assumption string
		has                        []string
	}{
		{"runtime/proc.go", "sysmon", "the monitor polls with short sleeps, which the slack lengthens",
			[]string{"delay = 20\n", "usleep(delay)", "retake(now)", "lastpoll+10*1000*1000 < now"}},
		{"runtime/proc.go", "main", "the monitor has a thread that runs no goroutine", []string{"newm(sysmon, nil, -1)"}},
		{"runtime/proc.go", "retake", "the monitor takes a processor at the second sight of a system call",
			[]string{"int64(pd.syscalltick) != syst", "handoffp(pp)"}},
		{"runtime/os_linux.go", "syscall_runtime_doAllThreadsSyscall", "a call on all threads includes the monitor",
			[]string{"for mp := allm; mp != nil; mp = mp.alllink", "signalM(mp, sigPerThreadSyscall)"}},
		{"runtime/proc.go", "entersyscallblock", "it can be linked, and gives up the processor",
			[]string{"//go:linkname entersyscallblock\n", "func entersyscallblock() {", "handoffp(releasep())"}},
		{"runtime/proc.go", "exitsyscall", "it can be linked, and gets a processor again",
			[]string{"//go:linkname exitsyscall\n", "func exitsyscall() {", "exitsyscallTryGetP("}},
		{"syscall/syscall_linux.go", "RawSyscall6", "it runs without a processor", []string{"//go:nosplit\n", "//go:norace\n"}},
	} {
		source := sourceOf(t, filepath.Join(strings.TrimSpace(string(root)), "src", c.file), c.function)
		for _, text := range c.has {
			if !strings.Contains(source, text) {
				t.Errorf("%s in %s lacks %q, so check that %s", c.function, c.file, text, c.assumption)
			}
		}
	}
}

// sourceOf returns the text of a function with its comment, or nothing if the file lacks it.
func sourceOf(t *testing.T, path, function string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, declaration := range file.Decls {
		f, ok := declaration.(*ast.FuncDecl)
		if !ok || f.Recv != nil || f.Name.Name != function {
			continue
		}
		start := f.Pos()
		if f.Doc != nil {
			start = f.Doc.Pos()
		}
		return string(text[start-file.FileStart : f.End()-file.FileStart])
	}
	return ""
}
