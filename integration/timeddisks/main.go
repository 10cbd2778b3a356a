// Command timeddisks runs a program beside three file systems on modelled devices, and gives it their
// mount points in $DISKS, separated by commas. It needs root on Linux.
//
//	go run ./integration/timeddisks -device cloud-500 -fs xfs PROGRAM [ARGUMENT...]
package main

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/barnabas-mq/barnabas/integration/rig/realdisk"
	"github.com/barnabas-mq/barnabas/internal/testtool/disktime"
)

const disks = 3

func main() {
	role := run
	if realdisk.IsServer() {
		role = realdisk.Serve
	}
	if err := role(); err != nil {
		fmt.Fprintln(os.Stderr, "timeddisks:", err)
		os.Exit(1)
	}
}

func run() (err error) {
	names := strings.Join(slices.Sorted(maps.Keys(disktime.Devices)), ", ")
	name := flag.String("device", "spinning", "one of "+names)
	fileSystem := flag.String("fs", "ext4", "ext4 or xfs")
	parent := flag.String("dir", "", "parent of the temporary directory with the images")
	flag.Parse()
	device, known := disktime.Devices[*name]
	switch {
	case !known:
		return fmt.Errorf("there is no device %q: choose from %s", *name, names)
	case flag.NArg() == 0:
		return errors.New("name a program to run after the flags")
	}
	if err := realdisk.Check(*fileSystem); err != nil {
		return err
	}
	if err := realdisk.Isolate(); err != nil {
		return err
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	dir, err := os.MkdirTemp(*parent, "timeddisks-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	set, err := realdisk.StartForBenchmark(filepath.Join(dir, "disks"), *fileSystem, disks, device)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, set.Close()) }()
	var mounts []string
	for _, d := range set.Disks {
		mounts = append(mounts, d.Dir)
	}
	program := exec.Command(flag.Arg(0), flag.Args()[1:]...)
	program.Env = append(os.Environ(), "DISKS="+strings.Join(mounts, ","))
	program.Stdout, program.Stderr = os.Stdout, os.Stderr
	if err := program.Start(); err != nil {
		return err
	}
	go func() { _ = program.Process.Signal(<-signals) }() // it may have exited
	return program.Wait()
}
