//go:build compat

package migration

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/reference"
)

func TestVerifyOtherReleases(t *testing.T) {
	for _, release := range []reference.Release{"0.8.2.2", "0.9.0.1", "0.10.2.2", "2.8.2", "3.9.1"} {
		t.Run(string(release), func(t *testing.T) { plantDifferences(t, release) })
	}
}
