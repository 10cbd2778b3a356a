package main

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/disktime"
)

// On a slow disk with many active partitions, acknowledged records are only in the commit journal and in
// the broker's write cache. A run on timed disks must cut the power in that state.

// witnessPartitions returns the size of witnessTopic on a device, which may be empty.
func witnessPartitions(device string) int32 {
	if device == "" {
		return 1
	}
	return int32(disktime.Devices[device].CachedPartitions())
}

var writeCacheInUse = regexp.MustCompile(`barnabas_memory_pool_used_bytes\{pool="write_cache"\} [1-9]`)

// usesWriteCache is false for a node that does not respond.
func usesWriteCache(n *harness.Node) bool {
	client := http.Client{Timeout: 2 * time.Second}
	response, err := client.Get("http://" + n.Admin + "/metrics")
	if err != nil {
		return false
	}
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	return err == nil && writeCacheInUse.Match(metrics)
}

// awaitWriteCache delays the first fault on a device until every node caches records.
func (x *diskInjector) awaitWriteCache(device string) {
	x.timed = device != ""
	if !x.timed {
		return
	}
	for _, n := range x.running() {
		testtool.Eventually(x.t, harness.StartLimit, func() error {
			if !usesWriteCache(n) {
				return fmt.Errorf("node %d does not use its write cache, which a run on %s disks must test: remove settings that turn the commit journal off",
					n.ID, device)
			}
			return nil
		})
	}
}

func (x *diskInjector) requireCutOfWriteCache() {
	if !x.timed {
		return
	}
	if x.cachedCuts == 0 {
		x.t.Fatal("no power cut found records in a write cache: begin the scenario with kill-all")
	}
	x.screen.Say("power cuts with records in a write cache: %d of %d", x.cachedCuts, x.cuts)
}
