package platform

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// inTheUnit lists the functions of packages unix and syscall that we use. Check a new one against
// `systemd-analyze syscall-filter` for each of mayBeDenied, and against the default seccomp profiles of
// container runtimes.
var inTheUnit = []string{"Close", "Fadvise", "Fallocate", "FcntlFlock", "FcntlInt", "Flock", "Fsync", "Getrlimit", "IoctlGetWinsize", "Kill", "Poll",
	"PrctlRetInt", "Rmdir", "SYS_CLOCK_GETTIME", "SYS_PRCTL", "Sendfile", "Setgid", "Setgroups", "Setuid", "Stat", "Statfs", "Statx", "Syncfs", "Uname", "Write",
	"Getpeername", "Getsockname", "GetsockoptInt", "Listen", "PidfdOpen", "Recvmsg", "SYS_CONNECT", "Sendmsg", "Socket", "Mmap", "Munmap", "SyncFileRange",
	"SYS_MINCORE", "Cachestat", "Access", "CloseOnExec", "Exec", "Setrlimit", "Umask", "SYS_FDATASYNC", "SYS_FSYNC", "SYS_SYNCFS"}

// mayBeDenied lists entries of SystemCallFilter that cover none of those calls.
var mayBeDenied = strings.Fields(`@clock @cpu-emulation @debug @module @mount @obsolete @raw-io @reboot @swap
	acct bpf fanotify_init fanotify_mark open_by_handle_at perf_event_open ptrace quotactl setdomainname sethostname syslog vhangup`)

// noCallOfTheirOwn are conversions, and functions that take a SYS_ constant.
var noCallOfTheirOwn = []string{"AllThreadsSyscall", "ByteSliceToString", "Mkdev", "ParseSocketControlMessage", "ParseUnixRights", "RawSyscall", "RawSyscall6", "Syscall", "UnixRights"}

// outsideTheUnit are used only by `migrate switch`, `migrate rollback` and their agent, which has a unit without a filter.
var outsideTheUnit = []string{"PidfdGetfd", "Waitid"}

func TestSystemdUnitAllowsOurSystemCalls(t *testing.T) {
	const root = "../../.."
	unit, err := os.ReadFile(root + "/tools/dist/files/barnabas.service")
	if err != nil {
		t.Fatal(err)
	}
	allowed := slices.Concat(inTheUnit, noCallOfTheirOwn, outsideTheUnit)
	for _, filter := range regexp.MustCompile(`(?m)^SystemCallFilter=(.*)$`).FindAllStringSubmatch(string(unit), -1) {
		entries, denies := strings.CutPrefix(filter[1], "~")
		if !denies {
			t.Errorf("%s is an allow list, which stops the broker on a systemd that does not know an entry", filter[0])
		}
		for entry := range strings.FieldsSeq(entries) {
			if !slices.Contains(mayBeDenied, entry) {
				t.Errorf("the unit denies %s, which the broker may need", entry)
			}
		}
	}
	call := regexp.MustCompile(`\b(?:unix|syscall)\.(?:(SYS_\w+)|([A-Z][a-z]\w*)\()`)
	notInTheBroker := regexp.MustCompile(`^\.\./\.\./\.\./(\.|bench$|integration$|tools$|internal/testtool$|transfer/migrate/filefault$)|` +
		`_(test|darwin|windows)\.go$`)
	found := 0
	err = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch skip := notInTheBroker.MatchString(path); {
		case err != nil:
			return err
		case skip && entry.IsDir():
			return filepath.SkipDir
		case skip || filepath.Ext(path) != ".go":
			return nil
		}
		source, err := os.ReadFile(path)
		if text := string(source); strings.Contains(text, "unix.") || strings.Contains(text, "syscall.") {
			for _, match := range call.FindAllStringSubmatch(text, -1) {
				if found++; !slices.Contains(allowed, match[1]+match[2]) {
					t.Errorf("%s uses %s, which the unit is not known to allow", path, match[1]+match[2])
				}
			}
		}
		return err
	})
	if err != nil || found == 0 {
		t.Fatalf("found %d calls: %v", found, err)
	}
}

// without runs fn on a thread whose kernel appears to lack some system calls.
func without(t *testing.T, calls []uint32, fn func()) {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the call's number
	for _, call := range calls {
		filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: call, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
	var thread sync.WaitGroup
	defer thread.Wait()
	thread.Go(func() {
		runtime.LockOSThread() // for good, so that the filter ends with this goroutine
		err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
		program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
		if _, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program))); err != nil || errno != 0 {
			t.Errorf("cannot install a seccomp filter: %v, %v", err, errno)
			return
		}
		fn()
	})
}

// A missing cachestat matters, and is reported, only if mincore is missing too.
func TestMissingCachestatIsReported(t *testing.T) {
	const written, size = 1 << 20, 64 << 20 // the rest is a hole, which is not cached
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.Write(make([]byte, written)); errors.Join(err, f.Truncate(size)) != nil {
		t.Fatal("cannot write the file")
	}
	for _, missing := range [][]uint32{nil, {unix.SYS_CACHESTAT}, {unix.SYS_CACHESTAT, unix.SYS_MINCORE}} {
		without(t, missing, func() {
			works := len(missing) < 2
			if reported := slices.ContainsFunc(Fallbacks(), func(f Fallback) bool { return f.Call == "mincore" }); reported == works {
				t.Errorf("without calls %v, a fallback is reported: %t", missing, reported)
			}
			if got := InMemory(int(f.Fd()), 5000, written); got != works {
				t.Errorf("without calls %v, written pages are in memory: %t", missing, got)
			}
			if InMemory(int(f.Fd()), 5000, size) {
				t.Errorf("without calls %v, a hole is in memory", missing)
			}
		})
	}
}
