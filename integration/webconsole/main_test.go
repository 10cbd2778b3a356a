// Package webconsole tests the web console of a running cluster, mostly in headless Chromium.
package webconsole

import (
	"testing"

	"github.com/barnabas-mq/barnabas/integration/internal/consumers"
)

func TestMain(m *testing.M) { consumers.Main(m) }
