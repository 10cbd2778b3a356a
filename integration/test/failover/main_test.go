// Package failover tests that acknowledged records and transactions survive killed, frozen
// (SIGSTOP) and partitioned brokers and failed disks, and that `barnabas verify` detects loss. Each
// test injects specific faults; command chaos injects random ones.
package failover

import (
	"os"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
)

func TestMain(m *testing.M) { os.Exit(consumers.Main(m)) }
