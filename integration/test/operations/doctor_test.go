package operations

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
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

func TestStatusAndDoctorWithoutAQuorum(t *testing.T) {
	for name, lose := range map[string]func(*harness.Node){"killed": (*harness.Node).Kill, "frozen": (*harness.Node).Pause} {
		t.Run(name, func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				c := harness.Start(t, harness.Options{Nodes: 3})
				harness.CreateTopic(t, c.Brokers(), "orders", 6, 3, nil)
				last := c.Node(1)
				lose(c.Node(2))
				lose(c.Node(3))
				fails := func(args ...string) string {
					out, err := fixture.RunCLI(t, "", append([]string{"cluster"}, args...)...)
					if err == nil || strings.Contains(out, "0 under-replicated") {
						t.Fatalf("%v: %v\n%s", args, err, out)
					}
					return out
				}
				for range 2 { // before and after the broker's lease has expired
					begun := time.Now()
					fixture.WantContains(t, fails("status", "-b", c.Bootstrap()), "1 of 3 voters", c.Node(2).Kafka, "cluster recover")
					if took := time.Since(begun); took > 5*time.Second && last.Machine() != nil { // virtual time
						t.Errorf("the status took %v", took)
					}
					fixture.WantContains(t, fails("doctor", "-a", last.Admin), "cluster recover")
				}
				fixture.WantContains(t, fails("status", "-b", last.Kafka, "-o", "json"), `"underReplicated": null`, `"leads": null`, `"controller": -1`)

				last.Kill()
				last.Start()
				fixture.AwaitLog(t, last, "this node is not ready")
				fixture.WantContains(t, fails("status", "-b", last.Kafka), "without a quorum")
				fixture.WantContains(t, fails("doctor", "-a", last.Admin), "cluster recover")
				c.Node(2).Kill()
				c.Node(3).Kill()
			})
		})
	}
}

// With one of three brokers dead, status and doctor give its address, and the doctor still advises
// three replicas.
func TestStatusAndDoctorWithADeadBroker(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 3})
		harness.CreateTopic(t, c.Brokers(), "single", 1, 1, nil)
		asked, dead := c.Node(1), c.Node(3)
		runOnce(t, "", "topic", "reassign", "single", "--brokers", "1", "--yes", "-b", asked.Kafka)
		dead.Kill()
		awaitFailure(t, "number of live brokers, 2", "topic", "reassign", "single", "--replication-factor", "3", "-b", asked.Kafka)
		fixture.AwaitCLI(t, dead.Kafka, "cluster", "status", "-b", asked.Kafka)
		awaitFailure(t, "does not respond at "+dead.Kafka, "cluster", "doctor", "-a", asked.Admin)
		awaitFailure(t, "--replication-factor 3 --yes`, once 3 brokers are live.", "cluster", "doctor", "-a", asked.Admin)
	})
}
