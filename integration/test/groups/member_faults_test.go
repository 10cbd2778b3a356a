package groups

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/integration/rig/consumers"
	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/integration/rig/member"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// A member is frozen for twice its session timeout and replaced. When it resumes, its commit with
// the stale member ID and generation is rejected and changes no offset.
func TestZombieCommit(t *testing.T) {
	for _, balancer := range []string{"range", "cooperative"} {
		t.Run(balancer, func(t *testing.T) {
			fixture.RunOnTarget(t, func(t *testing.T, to fixture.Target) {
				admin := kadm.NewClient(harness.Client(t, to.Brokers))
				id := "zombie-" + balancer
				harness.CreateTopic(t, to.Brokers, id, fixture.Partitions, to.Replicas, nil)
				g := &consumers.Group{ID: id, Client: consumers.GoClient("franz-go "+balancer, "franz", false, func(o *member.Options) { o.Balancer, o.Zombie = balancer, true })}
				fixture.Fill(t, to.Brokers, id, 0, fixture.PerPartition)
				for _, who := range []string{"frozen", "other"} {
					g.Members = append(g.Members, g.Start(t, to, id, id, who))
				}
				frozen, other := g.Members[0], g.Members[1]
				until := func(check func() error) { t.Helper(); testtool.Eventually(t, fixture.StepTimeout, check) }
				until(func() error { return g.CheckAssigned(nil, admin, 2) })
				until(func() error { return g.CheckReceived(t, 0, fixture.PerPartition, g.Members...) })
				until(func() error { return g.CheckCommitted(admin, fixture.PerPartition) })
				if err := frozen.Signal(syscall.SIGSTOP); err != nil {
					t.Fatal(err)
				}
				fixture.Fill(t, to.Brokers, id, fixture.PerPartition, 2*fixture.PerPartition)
				time.Sleep(12 * time.Second) // the fault: twice the session timeout
				until(func() error { return g.CheckAssigned(nil, admin, 1) })
				until(func() error { return g.CheckReceived(t, fixture.PerPartition, 2*fixture.PerPartition, other) })
				until(func() error { return g.CheckCommitted(admin, 2*fixture.PerPartition) })
				if err := frozen.Signal(syscall.SIGCONT); err != nil {
					t.Fatal(err)
				}
				var said []string
				until(func() error {
					said = nil
					_, others := frozen.Received(t)
					for _, line := range others {
						if strings.Contains(line, `"zombie"`) {
							said = append(said, line)
						}
					}
					if len(said) == 0 {
						return errors.New("the resumed member has not committed yet")
					}
					return nil
				})
				for _, line := range said {
					if !strings.Contains(line, `"22 `) && !strings.Contains(line, `"25 `) {
						t.Errorf("the resumed member's commit returned %s, want ILLEGAL_GENERATION (22) or UNKNOWN_MEMBER_ID (25)", line)
					}
				}
				if err := g.CheckCommitted(admin, 2*fixture.PerPartition); err != nil {
					t.Errorf("after the resumed member's commit: %v", err)
				}
				until(func() error { return g.CheckAssigned(nil, admin, 2) })
				fixture.Fill(t, to.Brokers, id, 2*fixture.PerPartition, 3*fixture.PerPartition)
				until(func() error { return g.CheckReceived(t, 2*fixture.PerPartition, 3*fixture.PerPartition, g.Members...) })
				t.Logf("%d commits refused: %s", len(said), said[0])
			})
		})
	}
}

// createNode creates a znode, retrying on errors. An existing znode counts as success, but an
// ephemeral one must belong to this session.
func createNode(t *testing.T, conn *zk.Conn, path string, data []byte, flags int32) {
	t.Helper()
	testtool.Eventually(t, fixture.StepTimeout, func() error {
		_, err := conn.Create(path, data, flags, zk.WorldACL(zk.PermAll))
		if !errors.Is(err, zk.ErrNodeExists) {
			return err
		}
		_, stat, err := conn.Exists(path)
		if err == nil && flags == zk.FlagEphemeral && (stat == nil || stat.EphemeralOwner != conn.SessionID()) {
			err = fmt.Errorf("%s belongs to another session", path)
		}
		return err
	})
}
