//go:build release

// Package webconsole tests the web console of a running cluster, mostly in headless Chromium.
package webconsole

import (
	"os"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/internal/consumers"
)

func TestMain(m *testing.M) { os.Exit(consumers.Main(m)) }
