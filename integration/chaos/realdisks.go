package main

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-mq/barnabas/cli/verify"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/realdisk"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/disktime"
)

// With DISK, each node runs the ordinary binary on a real file system, whose block device (package realdisk)
// can lose power and reject writes. The witness (witness.go) is a producer whose records must be on every
// node's disk once they are acknowledged. Its data contains markers, by which a write error selects the write
// that it hits.

// The faults that work on real disks. Most others need hooks that the ordinary binary lacks, or
// destroy a replica on purpose, which C18 would report.
const (
	realDiskDefaults = "kill,kill-all,late,replay,crash,eio,eio-all,broken,full,full-two"
	realDiskFaults   = realDiskDefaults + ",power,lag-in,lag-out,alone,restart,stop-all,stop-together,freeze,cut,deaf,mute,bridge,delay"
)

// mountDisks puts each node's data on a disk of its own, with the timing of a device unless that is empty.
func (c *cluster) mountDisks(device string) {
	var disks *realdisk.Set
	var err error
	dir := filepath.Join(c.Dir, "disks")
	switch timing, modelled := disktime.Devices[device]; {
	case device == "":
		disks, err = realdisk.Start(dir, c.fileSystem, len(c.Nodes))
	case modelled:
		disks, err = realdisk.StartTimed(dir, c.fileSystem, len(c.Nodes), timing)
	default:
		err = fmt.Errorf("there is no device %q; choose from %v", device, slices.Sorted(maps.Keys(disktime.Devices)))
	}
	if err != nil {
		c.t.Fatal(err)
	}
	c.disks = disks
	c.t.Cleanup(func() {
		if err := disks.Close(); err != nil {
			c.t.Error(err)
		}
	})
	for i, n := range c.Nodes {
		n.Configure(map[string]string{"log.dirs": filepath.Join(disks.Disks[i].Dir, "data")})
	}
}

// diskInjector implements the faults of real disks.
type diskInjector struct {
	*cluster
	mu      sync.Mutex // serializes the actions of overlapping faults
	witness *witness
	random  *rand.Rand
	screen  *verify.Screen

	cuts, writeErrors int // faults so far, however many disks each affected

	timed      bool // the disks have the timing of a device
	cachedCuts int  // the cuts of a node that had records in its write cache
}

// onRealDisk adapts an action of a fault that has no simulated form.
func onRealDisk(action func(*diskInjector, []*harness.Node)) func(*injector, step) {
	return func(x *injector, s step) { action(x.realDisks, x.targets(s)) }
}

// byDisk selects the action for the run's kind of disk.
func byDisk(simulated func(*injector, step), real func(*diskInjector, []*harness.Node)) func(*injector, step) {
	return func(x *injector, s step) {
		if x.realDisks == nil {
			simulated(x, s)
		} else {
			x.realDisks.mu.Lock()
			defer x.realDisks.mu.Unlock()
			real(x.realDisks, x.targets(s))
		}
	}
}

func (x *diskInjector) disk(n *harness.Node) *realdisk.Disk { return x.disks.Disks[n.ID-1] }

func (x *diskInjector) must(err error) {
	if err != nil {
		x.t.Fatal(err)
	}
}

func (x *diskInjector) sleepUpTo(limit time.Duration) {
	time.Sleep(time.Duration(x.random.Int64N(int64(limit))))
}

// cutPower powers the nodes off at once and checks their disks. A failed check ends the run before a
// node can repair the evidence.
func (x *diskInjector) cutPower(nodes []*harness.Node) {
	var disks []*realdisk.Disk
	for _, n := range nodes {
		disks = append(disks, x.disk(n))
	}
	if x.timed && slices.ContainsFunc(nodes, usesWriteCache) {
		x.cachedCuts++
	}
	// Half of the cuts race with a large record, which bypasses the commit journal.
	if x.random.IntN(2) == 0 {
		x.witness.produce(largeMarker, largeRecord)
	}
	x.must(x.disks.CutPower(disks, x.random, func() {
		x.sleepUpTo(200 * time.Millisecond) // a node that does not wait for its sync acknowledges now
		for _, n := range nodes {
			signalNode(n, syscall.SIGKILL)
		}
	}))
	x.cuts++
	var lost error
	for _, n := range nodes {
		n.Kill()
		lost = errors.Join(lost, x.witness.checkReplicas(func(partition int32) string { return x.replicaDir(n.ID, witnessTopic, partition) }))
	}
	x.must(lost)
}

func (x *diskInjector) reboot(nodes []*harness.Node) {
	x.cutPower(nodes)
	for _, n := range nodes {
		n.Start()
	}
}

// cutDuringRecovery cuts the power, and again while the nodes replay their journals and logs.
func (x *diskInjector) cutDuringRecovery(nodes []*harness.Node) {
	x.reboot(nodes)
	x.sleepUpTo(500 * time.Millisecond)
	x.checkNoExits()
	x.cutPower(nodes)
}

// crash restarts the processes. They find their unsynced writes in the page cache.
func (x *diskInjector) crash(nodes []*harness.Node) {
	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range nodes {
		n.Start()
	}
}

func (x *diskInjector) rebootAfterCrash(nodes []*harness.Node) {
	x.checkNoExits()
	x.reboot(nodes)
}

// writeTargets are the writes that successive write errors hit.
var writeTargets = []struct{ what, marker string }{
	{"a large record", largeMarker},
	{"cluster metadata", commitMarker},
	{"a small record", smallMarker},
	{"any content", ""},
}

// rejectWrite returns when each node's disk has rejected one write. In a third of the cases the
// processes then crash, and so forget the error.
func (x *diskInjector) rejectWrite(nodes []*harness.Node) {
	x.awaitAcknowledgement(x.checkNoExits)
	target := writeTargets[x.writeErrors%len(writeTargets)]
	rejected := func() (sum int) {
		for _, n := range nodes {
			count, err := x.disk(n).Rejected()
			x.must(err)
			sum += count
		}
		return sum
	}
	before := rejected()
	for _, n := range nodes {
		x.must(x.disk(n).Reject(realdisk.Rule{Containing: target.marker, Times: 1}))
	}
	if target.marker == largeMarker {
		x.witness.produce(largeMarker, largeRecord)
	}
	testtool.Eventually(x.t, harness.StartLimit, func() error {
		if rejected() == before+len(nodes) {
			return nil
		}
		x.revive(nodes)
		return fmt.Errorf("a disk received no write with %s", target.what)
	})
	x.writeErrors++
	x.screen.Say("rejected a write with %s", target.what)
	if x.random.IntN(3) == 0 {
		x.sleepUpTo(200 * time.Millisecond)
		x.screen.Say("restarting without a power cut")
		x.crash(nodes)
	}
}

// rebootWhenRecovered lets the nodes acknowledge new records after a write error. The power cut then
// shows whether they relied on pages that never reached the disk.
func (x *diskInjector) rebootWhenRecovered(nodes []*harness.Node) {
	x.awaitAcknowledgement(func() { x.revive(nodes) })
	x.reboot(nodes)
}

// awaitAcknowledgement calls supervise repeatedly until all nodes have acknowledged a new record.
func (x *diskInjector) awaitAcknowledgement(supervise func()) {
	result := x.witness.produce(smallMarker, smallRecord)
	testtool.Eventually(x.t, harness.StartLimit, func() error {
		supervise()
		select {
		case err := <-result:
			x.must(err)
			return nil
		default:
			return fmt.Errorf("%s-0, which needs all nodes in sync, accepts no record", witnessTopic)
		}
	})
}

// revive does what an operator must after a disk fault: it reboots a node whose file system has shut
// down, and starts one that has exited. A node that still runs has to recover by itself.
func (x *diskInjector) revive(nodes []*harness.Node) {
	for _, n := range nodes {
		switch {
		case !x.disk(n).Writable():
			x.screen.Say("rebooting node %d, whose file system has shut down", n.ID)
			x.reboot([]*harness.Node{n})
		case n.Ended():
			x.screen.Say("starting node %d, which has exited: %s", n.ID, strings.TrimSpace(n.Log(1)))
			n.Start()
		}
	}
}

func (x *diskInjector) rejectAllWrites(nodes []*harness.Node) {
	for _, n := range nodes {
		x.must(x.disk(n).Reject(realdisk.Rule{Times: math.MaxInt}))
	}
}

// fill leaves either a part of the space that a node reserves for metadata, or nothing.
func (x *diskInjector) fill(nodes []*harness.Node) {
	leave := []int64{0, 64 << 20}[x.random.IntN(2)]
	x.screen.Say("leaving %d MiB free", leave>>20)
	for _, n := range nodes {
		x.must(x.disk(n).Fill(leave))
	}
}

func (x *diskInjector) free(nodes []*harness.Node) {
	for _, n := range nodes {
		x.must(x.disk(n).Free())
	}
	x.revive(nodes)
}
