package mirroring

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func offsetZnode(group string) string { return "/consumers/" + group + "/offsets/orders/0" }

func (s *site) setZnodeOffset(group string, offset int) {
	s.t.Helper()
	_, err := fixture.DialZK(s.t, s.ZooKeeper()).Set(offsetZnode(group), fmt.Append(nil, offset), -1)
	must(s.t, err)
}

func (s *site) awaitZnodeOffset(group string, want int) {
	s.t.Helper()
	testtool.Eventually(s.t, waitTimeout, func() error {
		out, err := barnabas(s.t, "zk", "get", offsetZnode(group), "-z", s.ZooKeeper())
		if strings.TrimSpace(out) != fmt.Sprint(want) {
			return fmt.Errorf("the znode of group %s has %q (%v), want %d", group, out, err, want)
		}
		return nil
	})
}

func TestMirrorKeepsBothSidesOfASeparateGroup(t *testing.T) {
	for _, end := range []string{"mirror promote m --quiet-period 10ms", "mirror failover m"} {
		t.Run(strings.Fields(end)[1], func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				east, west := start(t, harness.Options{}), start(t, harness.Options{})
				east.run("topic create orders --partitions 1")
				east.produce("orders", "a", 10)
				for _, group := range []string{"both", "old", "joined"} {
					east.run("config set group " + group + " legacy.sides=separate")
					createZnode(t, east.Nodes[0].ZooKeeper, offsetZnode(group), "3")
				}
				for _, group := range []string{"both", "shared", "joined", "parted"} {
					east.commit(group, "orders", 7)
				}
				west.run("config set group joined legacy.sides=shared")
				west.run("config set group parted legacy.sides=separate")

				west.run("mirror create m --from " + east.addr)
				west.awaitZnodeOffset("both", 3)
				east.setZnodeOffset("both", 4) // only the lower side moves
				west.awaitZnodeOffset("both", 4)
				if out := west.run("mirror verify m"); !strings.Contains(out, "7 group offsets") {
					t.Errorf("not every side was compared: %s", out)
				}
				west.setZnodeOffset("both", 9)
				west.fails("mirror verify m --wait 1s", "both orders-0 in ZooKeeper")
				west.setZnodeOffset("both", 4)

				west.run(end)
				for group, want := range map[string]int{"both": 4, "old": 3, "shared": 7, "joined": 3, "parted": 7} {
					west.awaitZnodeOffset(group, want)
				}
				for group, want := range map[string]int64{"both": 7, "shared": 7, "joined": 3, "parted": 7} {
					west.awaitOffset(group, "orders", want)
				}
			})
		})
	}
}

// The jobs have shared sides. One has been overtaken by its KafkaConsumer's commits, and the other will be in the copy.
func TestMirrorKeepsTheProgressOfAJob(t *testing.T) {
	for _, end := range []string{"mirror promote m --quiet-period 10ms", "mirror failover m"} {
		t.Run(strings.Fields(end)[1], func(t *testing.T) {
			harness.Run(t, func(t *testing.T) {
				east, west := start(t, harness.Options{}), start(t, harness.Options{})
				east.run("topic create orders --partitions 1")
				east.produce("orders", "a", 10)
				for _, group := range []string{"overtaken", "level", "parted"} {
					createZnode(t, east.Nodes[0].ZooKeeper, offsetZnode(group), "3")
				}
				for _, group := range []string{"overtaken", "parted", "modern"} {
					east.commit(group, "orders", 7)
				}
				west.run("config set group parted legacy.sides=separate")

				west.run("mirror create m --from " + east.addr)
				west.awaitOffset("overtaken", "orders", 7)
				west.awaitZnodeOffset("overtaken", 3)
				west.run("mirror verify m")
				west.run(end)
				for group, want := range map[string]int{"overtaken": 3, "level": 3, "parted": 3, "modern": 9} {
					west.commit(group, "orders", 9)
					west.awaitZnodeOffset(group, want)
				}
			})
		})
	}
}
