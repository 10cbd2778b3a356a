//go:build chaos

package main

import (
	"os"

	"github.com/barnabas-mq/barnabas/internal/base/faultinject"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Only this file has the build tag, so that both builds share every compiled package.
//
// BARNABAS_STRIKE names the file through which a test injects faults into this process.
func init() {
	controlFile := os.Getenv("BARNABAS_STRIKE")
	if controlFile != "" {
		faultinject.Watch(controlFile)
	}
	vfs.InjectIntoOS(controlFile)
}
