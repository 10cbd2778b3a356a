package measure

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
)

// This file writes the generated part of a page of benchmark results.

// generatedFrom begins the part of a page that a run replaces.
const generatedFrom = "Machine: "

// DescribeSetup describes the machine and a barnabas binary. The results of a run must begin with it.
func DescribeSetup(bin string) (string, error) {
	build, err := DescribeBuild(bin)
	return fmt.Sprintf("%s%s\n\nBuild: %s.", generatedFrom, machine(), build), err
}

// DescribeBuild returns the version of a barnabas binary.
func DescribeBuild(bin string) (string, error) {
	version, err := exec.Command(bin, "version").Output()
	build, _, _ := strings.Cut(string(version), "\n")
	return build, err
}

// ReplaceResults replaces all earlier results, so that the file never mixes runs.
func ReplaceResults(file, results string) error {
	old, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	preface, _, _ := strings.Cut(string(old), generatedFrom)
	return os.WriteFile(file, []byte(preface+results), 0o644)
}

// machine describes what this runs on.
func machine() string {
	field := func(file, name string) string {
		b, _ := os.ReadFile(file)
		_, rest, _ := strings.Cut(string(b), name)
		rest, _, _ = strings.Cut(rest, "\n")
		return strings.TrimSpace(strings.TrimLeft(rest, "\t :"))
	}
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	java, _ := exec.Command("java", "-version").CombinedOutput()
	first, _, _ := strings.Cut(string(java), "\n")
	return fmt.Sprintf("%d cores of %s, %s of memory, Linux %s, %s, %s.", runtime.NumCPU(), field("/proc/cpuinfo", "model name"),
		field("/proc/meminfo", "MemTotal"), strings.TrimSpace(string(kernel)), first, runtime.Version())
}
