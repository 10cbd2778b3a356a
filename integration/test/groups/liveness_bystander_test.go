//go:build compat

package groups

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// bystanderTopic matches no application's subscription.
const bystanderTopic = "0-bystander"

// checkBystanderCommit acts as a consumer with manual assignment that shares the application's group ID.
// A ZooKeeper tool has set its offset to 0.
func (d *livenessDeployment) checkBystanderCommit() {
	const offset = 7
	conn, _, err := zk.Connect(d.cluster.zooKeeper, 30*time.Second, zk.WithLogInfo(false))
	must(d.t, err)
	defer conn.Close()
	path := "/consumers/" + d.group()
	for _, name := range []string{"offsets", bystanderTopic, "0"} {
		path += "/" + name
		if _, err := conn.Create(path, []byte("0"), 0, zk.WorldACL(zk.PermAll)); !errors.Is(err, zk.ErrNodeExists) {
			must(d.t, err)
		}
	}
	testtool.Eventually(d.t, time.Minute, func() error {
		found, err := call[*kmsg.FindCoordinatorResponse](d.cluster.admin, 0, &kmsg.FindCoordinatorRequest{CoordinatorKey: d.group()})
		if err != nil {
			return err
		}
		coordinator := int(found.NodeID) - 1
		committed, err := call[*kmsg.OffsetCommitResponse](d.cluster.admin, coordinator, &kmsg.OffsetCommitRequest{Version: 2, Group: d.group(), Generation: -1,
			RetentionTimeMillis: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: bystanderTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}}})
		if err != nil {
			return err
		}
		fetched, err := call[*kmsg.OffsetFetchResponse](d.cluster.admin, coordinator, &kmsg.OffsetFetchRequest{Version: 1, Group: d.group(),
			Topics: []kmsg.OffsetFetchRequestTopic{{Topic: bystanderTopic, Partitions: []int32{0}}}})
		if err != nil {
			return err
		}
		stored := fetched.Topics[0].Partitions[0]
		err = kerr.ErrorForCode(cmp.Or(committed.Topics[0].Partitions[0].ErrorCode, stored.ErrorCode))
		if err == nil && stored.Offset != offset {
			d.recorder.lostCommit(fmt.Sprintf("%s-0 has %d, not %d", bystanderTopic, stored.Offset, offset))
		}
		return err
	})
}
