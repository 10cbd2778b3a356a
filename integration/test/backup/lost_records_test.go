package backup

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
)

// The recovery point with the records that an unclean election dropped outlives backup.retention.ms
// until `backup release` names it.
func TestPointWithLostRecordsExpiresOnlyAfterItsRelease(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := start(t, 3, newDirectory(t).settings(), shortWindow)
		settings := map[string]*string{"min.insync.replicas": new("1"), "unclean.leader.election.enable": new("true")}
		harness.CreateTopic(t, c.Brokers(), orders, partitions, 2, settings)
		write := func(n int) {
			c.send(slices.DeleteFunc(newRecords(orders, n, 100), func(r *kgo.Record) bool { return r.Partition != 0 }))
		}
		write(3)
		replicas := harness.AwaitInSync(t, c.Brokers(), orders)[orders].Partitions[0].Replicas
		ahead, behind := c.Node(int(replicas[0])), c.Node(int(replicas[1]))
		behind.Kill()
		write(3)
		c.backUp()
		ahead.Kill()
		behind.Start()
		write(6)
		c.startNodes()
		c.backUp()

		report, _ := c.try("cluster doctor") // it fails if it has findings
		remedy := regexp.MustCompile(`topic restore orders --at ([^\s]+)`).FindStringSubmatch(report)
		if remedy == nil {
			t.Fatalf("the doctor names no recovery point: %s", report)
		}
		point := remedy[1]
		isKept := func() bool {
			c.backUp()
			return slices.ContainsFunc(c.call("backup list").Points, func(p backupapi.Point) bool { return p.Name == point })
		}

		c.run("backup release --dry-run " + point)
		time.Sleep(5 * time.Second) // five times the retention
		if !isKept() {
			t.Fatalf("%s expired without a release", point)
		}
		c.run("backup release " + point)
		eventually(t, func() error {
			if isKept() {
				return fmt.Errorf("%s is still kept", point)
			}
			return nil
		})
	})
}
