package main

import (
	"strings"
	"testing"
)

func TestFaultsOfRealDisks(t *testing.T) {
	xfs := backend{fileSystem: "xfs"}
	for name := range strings.SplitSeq(realDiskFaults, ",") {
		if err := xfs.supports(name); err != nil {
			t.Error(err)
		}
	}
	// The ordinary binary would ignore the faults of S32, and S15 starts its own cluster.
	for name, supported := range map[string]bool{"real-disks": true, "timed-disks": true, "S06": true, "S30": true, "S32": false, "S15": false} {
		if _, err := xfs.readScenario(name, flagOverrides()); (err == nil) != supported {
			t.Errorf("%s: %v", name, err)
		}
	}
}
