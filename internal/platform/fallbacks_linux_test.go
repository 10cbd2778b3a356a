package platform

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// allowedBy maps the functions of packages unix and syscall that we use to the entry of
// SystemCallFilter that allows their system call. Check a new one with `systemd-analyze
// syscall-filter @system-service`, and against the default seccomp profiles of container runtimes.
var allowedBy = map[string][]string{
	"@system-service": {"Close", "Fadvise", "Fallocate", "FcntlFlock", "FcntlInt", "Fdatasync", "Flock", "Fsync", "Getrlimit", "IoctlGetWinsize", "Kill", "Poll",
		"PrctlRetInt", "Rmdir", "SYS_CLOCK_GETTIME", "SYS_PRCTL", "Sendfile", "Setgid", "Setgroups", "Setuid", "Stat", "Statfs", "Syncfs", "Uname", "Write",
		"Getsockname", "GetsockoptInt", "Listen", "PidfdOpen", "PidfdSendSignal", "Recvmsg", "SYS_CONNECT", "Sendmsg", "Socket"},
	"cachestat": {"Cachestat"},
}

// noCallOfTheirOwn are conversions, and functions that take a SYS_ constant.
var noCallOfTheirOwn = []string{"AllThreadsSyscall", "ByteSliceToString", "ParseSocketControlMessage", "ParseUnixRights", "RawSyscall", "Syscall", "UnixRights"}

// outsideTheUnit are used only by `migrate switch` and its agent, which has a unit without a filter.
var outsideTheUnit = []string{"PidfdGetfd"}

func TestSystemdUnitAllowsOurSystemCalls(t *testing.T) {
	const root = "../.."
	unit, err := os.ReadFile(root + "/tools/dist/files/barnabas.service")
	if err != nil {
		t.Fatal(err)
	}
	allowed := slices.Concat(noCallOfTheirOwn, outsideTheUnit)
	for _, filter := range regexp.MustCompile(`(?m)^SystemCallFilter=(.*)$`).FindAllSubmatch(unit, -1) {
		for entry := range strings.FieldsSeq(string(filter[1])) {
			allowed = append(allowed, allowedBy[entry]...)
		}
	}
	call := regexp.MustCompile(`\b(?:unix|syscall)\.(?:(SYS_\w+)|([A-Z][a-z]\w*)\()`)
	notInTheBroker := regexp.MustCompile(`^\.\./\.\./(\.|bench$|integration$|tools$|internal/testtool$)|_(test|darwin|windows)\.go$`)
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

// The probe with an invalid descriptor agrees with a real call.
func TestMissingCachestatIsReported(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	reported := slices.ContainsFunc(Fallbacks(), func(f Fallback) bool { return f.Call == "cachestat" })
	err = unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &unix.Cachestat_t{}, 0)
	if reported != (err != nil) {
		t.Errorf("reported: %t, but the call returns %v", reported, err)
	}
}
