package operations

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/harness"
	"github.com/barnabas-mq/barnabas/integration/internal/fixture"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Doctor names a hung disk whether it queries a healthy node or the affected one, which cannot
// complete a write.
func TestDoctorNamesAHungDisk(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3, Struck: true})
		hung := c.Node(harness.Controller(t, c.Brokers()))
		healthy := c.Node(hung.ID%3 + 1)
		fixture.AwaitCLI(t, `"metadataWrite": "committed"`, "cluster", "doctor", "-a", healthy.Admin, "-o", "json")
		hung.Strike("disk=hung")
		disk := fmt.Sprintf(`(?s:.*)ERROR Broker %d: disk: /.* is stalled`, hung.ID)
		for admin, want := range map[string]string{healthy.Admin: "has fenced it" + disk, hung.Admin: "ERROR Metadata: A test write" + disk} {
			testtool.Eventually(t, 2*time.Minute, func() error {
				if out, err := fixture.RunCLI(t, "", "cluster", "doctor", "-a", admin); err == nil || !regexp.MustCompile(want).MatchString(out) {
					return fmt.Errorf("doctor at %s: %v, want a failure and %q in\n%s", admin, err, want, out)
				}
				return nil
			})
		}
		hung.Strike("")
		fixture.AwaitCLI(t, `"metadataWrite": "committed"`, "cluster", "doctor", "-a", hung.Admin, "-o", "json")
	})
}
