package process

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// deletedSuffix ends a link in /proc whose target was removed or replaced.
const deletedSuffix = " (deleted)"

// describe refuses a process in a container, whose paths mean other files.
func describe(proc procfs.Proc) (*Process, error) {
	p := &Process{PID: proc.PID, Boot: bootID()}
	var errs [7]error
	var stat procfs.ProcStat
	stat, errs[0] = proc.Stat()
	errs[1] = p.readStatus()
	p.Path, errs[2] = proc.Executable()
	p.Args, errs[3] = readArguments(proc)
	p.Env, errs[4] = proc.Environ()
	p.Dir, errs[5] = proc.Cwd()
	errs[6] = p.readRlimits()
	err := errors.Join(errs[:]...)
	switch {
	case isGone(err), err == nil && len(p.Args) == 0:
		return nil, p.ended()
	case err != nil:
		return nil, fmt.Errorf("cannot inspect process %d: %w", p.PID, err)
	case inOtherPIDNamespace(p.PID):
		return nil, fmt.Errorf("process %d runs in a container", p.PID)
	}
	p.Path = strings.TrimSuffix(p.Path, deletedSuffix)
	p.Dir = strings.TrimSuffix(p.Dir, deletedSuffix)
	p.Started = stat.Starttime
	return p, nil
}

// inOtherPIDNamespace does not use NSpid in /proc/PID/status, which needs Linux 4.1.
func inOtherPIDNamespace(pid int) bool {
	own, _ := os.Readlink("/proc/self/ns/pid") // without namespaces, neither link exists
	other, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid))
	return err == nil && other != own
}

func readProcFile(pid int, name string) (string, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, name))
	return string(data), err
}

// readStatus sets the effective user and group, the other groups and the umask.
func (p *Process) readStatus() error {
	text, err := readProcFile(p.PID, "status")
	for line := range strings.Lines(text) {
		var realID uint32
		var scanErr error
		switch key, value, _ := strings.Cut(line, ":"); key {
		case "Uid":
			_, scanErr = fmt.Sscan(value, &realID, &p.UID)
		case "Gid":
			_, scanErr = fmt.Sscan(value, &realID, &p.GID)
		case "Umask":
			p.Umask = new(int)
			_, scanErr = fmt.Sscanf(value, "%o", p.Umask)
		case "Groups":
			p.Groups = []int{}
			for field := range strings.FieldsSeq(value) {
				group, _ := strconv.Atoi(field) // the kernel wrote it
				p.Groups = append(p.Groups, group)
			}
		}
		err = cmp.Or(err, scanErr)
	}
	return err
}

var rlimitColumns = regexp.MustCompile(`(\d+|unlimited) +(\d+|unlimited)`)

// readRlimits parses a table with one row for each resource, in the order of their numbers. Unlike
// prlimit(2), that needs no capability.
func (p *Process) readRlimits() error {
	parse := func(text string) uint64 {
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return unix.RLIM_INFINITY
		}
		return n
	}
	text, err := readProcFile(p.PID, "limits")
	for _, row := range rlimitColumns.FindAllStringSubmatch(text, -1) {
		p.Rlimits = append(p.Rlimits, Rlimit{Soft: parse(row[1]), Hard: parse(row[2])})
	}
	return err
}

// readArguments returns the whole command line. Before Linux 4.2, /proc/PID/cmdline ends after one page,
// which Kafka's class path alone can fill.
func readArguments(proc procfs.Proc) ([]string, error) {
	args, err := proc.CmdLine()
	length := len(strings.Join(args, "\x00"))
	fillsOnePage := length == os.Getpagesize() || length == os.Getpagesize()-1 // CmdLine drops a final NUL
	if err != nil || !fillsOnePage {
		return args, err
	}
	return argumentsInMemory(proc.PID)
}

func argumentsInMemory(pid int) ([]string, error) {
	const argStart = 48 - 3 // proc(5) numbers the fields, and the third follows the program's name
	stat, err := readProcFile(pid, "stat")
	if err != nil {
		return nil, err
	}
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	var start, end int64
	_, err = fmt.Sscan(strings.Join(fields[min(argStart, len(fields)):], " "), &start, &end)
	if err != nil || end <= start {
		return nil, errors.New("the kernel shows only the beginning of its arguments: run this as root")
	}
	memory, err := os.Open(fmt.Sprintf("/proc/%d/mem", pid))
	if err != nil {
		return nil, err
	}
	defer memory.Close()
	data := make([]byte, end-start-1) // without the final NUL
	_, err = memory.ReadAt(data, start)
	return strings.Split(string(data), "\x00"), err
}

func bootID() string {
	data, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // the start time must then suffice
	return strings.TrimSpace(string(data))
}
