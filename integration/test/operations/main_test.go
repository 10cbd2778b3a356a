// Package operations tests operator procedures on whole clusters: bootstrap, membership changes,
// reassignment, monitoring, backup, quorum recovery, upgrade and rollback.
package operations

import (
	"os"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
)

func TestMain(m *testing.M) { os.Exit(consumers.Main(m)) }
