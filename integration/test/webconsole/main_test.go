//go:build release

package webconsole

import (
	"os"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
)

func TestMain(m *testing.M) { os.Exit(consumers.Main(m)) }
