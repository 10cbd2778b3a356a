//go:build release

// CI leaves out tests that build the broker once more.

package mirroring

import (
	"errors"
	"os"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
	"github.com/barnabas-mq/barnabas/internal/testtool/releases"
)

func TestUpgradeEncryptsCredentials(t *testing.T) {
	t.Parallel()
	released, _ := harness.OfCommit(t, releases.Named("0.2.0").Commit)
	from, c := startPasswordSource(t, "hunter2"), harness.Prepare(t, harness.Options{})
	n := c.Nodes[0]
	n.Use(released)
	n.Start()
	c.AwaitServing()
	to := connect(t, c.Bootstrap())
	to.Cluster = c
	to.run("mirror create m --from " + from.secure + from.config("hunter2"))

	n.Stop()
	n.Use(harness.Binary(t, false))
	n.Start()
	testtool.Eventually(t, harness.StartLimit, func() error {
		_, err := to.try("cluster level")
		return err
	})
	c.AwaitServing()
	testtool.Eventually(t, waitTimeout, func() error {
		if n.Logged("encrypted a mirror's credentials") == 0 {
			return errors.New("the credentials are not encrypted")
		}
		return nil
	})
	from.reaches(to)

	// The metadata alone is no longer enough.
	n.Stop()
	must(t, os.RemoveAll(keyDir(n)))
	n.Start()
	to.await("mirror describe m", `orders +0 +authentication`)
	to.await("mirror describe m", "no running node has the key")
	to.run("mirror alter m" + from.config("hunter2"))
	from.reaches(to)
}
