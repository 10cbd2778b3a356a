package kafkameta

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/interop/jute"
	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
)

// This file has what a managed rollback asks of ZooKeeper while Kafka starts.

const (
	controllerPoll = 50 * time.Millisecond
	brokersPoll    = 250 * time.Millisecond
	brokersWait    = time.Minute
)

// In a rollback that release 0.9.0 began, /controller names no real broker, and belongs to a session that
// would keep Kafka from electing one for a minute.
const (
	placeholderSession   = 1 << 56
	placeholderTimeoutMs = 60_000
	placeholderData      = `{"version":1,"brokerid":2147483647,"timestamp":"0"}`
)

// AwaitController returns once Kafka has elected a controller. Any number of hosts may call it.
func AwaitController(ctx context.Context, servers zkclient.Servers) error {
	zk := zkclient.NewEnsemble(servers, 0, nil)
	defer zk.Close()
	for {
		controller, code, err := zk.Node(ctx, "/controller")
		switch {
		case err != nil:
			return err
		case code == jute.NoNode:
		case code != jute.OK:
			return fmt.Errorf("cannot read /controller: %v", code)
		case string(controller.Data) == placeholderData:
			closePlaceholder(ctx, servers)
		default:
			return nil
		}
		if !clock.Sleep(ctx, controllerPoll) {
			return ctx.Err()
		}
	}
}

// closePlaceholder needs no permission on the znode, and cannot hit a real controller's.
func closePlaceholder(ctx context.Context, servers zkclient.Servers) {
	resume := jute.ConnectRequest{TimeoutMs: placeholderTimeoutMs, SessionID: placeholderSession, Password: jute.DerivedPassword(placeholderSession)}
	for _, addr := range servers.Addrs {
		timeoutMs := connectAndClose(ctx, servers, addr, resume)
		if timeoutMs > 0 {
			return
		}
	}
}

// AwaitBrokers returns once the brokers have registered and have the groups' offsets in sync, or after brokersWait.
// Until then min.insync.replicas can fail the commit that precedes a rebalance, so that the group repeats records.
func AwaitBrokers(ctx context.Context, servers zkclient.Servers, brokers []id.BrokerID) error {
	zk := zkclient.NewEnsemble(servers, 0, nil)
	defer zk.Close()
	for deadline := time.Now().Add(brokersWait); time.Now().Before(deadline); {
		ready, err := haveRegistered(ctx, zk, brokers)
		if ready {
			ready, err = offsetsAreInSync(ctx, zk)
		}
		if ready || err != nil {
			return err
		}
		if !clock.Sleep(ctx, brokersPoll) {
			return ctx.Err()
		}
	}
	return nil
}

func haveRegistered(ctx context.Context, zk *zkclient.Ensemble, brokers []id.BrokerID) (bool, error) {
	names, _, _, err := zk.Children(ctx, "/brokers/ids")
	isMissing := func(b id.BrokerID) bool { return !slices.Contains(names, brokerName(b)) }
	return err == nil && !slices.ContainsFunc(brokers, isMissing), err
}

// offsetsAreInSync relies on planInternal, which places no replica on an absent broker.
func offsetsAreInSync(ctx context.Context, zk *zkclient.Ensemble) (bool, error) {
	const at = topicsPath + "/" + OffsetsTopic
	var topic topicDoc
	err := readIfExists(ctx, zk, at, &topic)
	if err != nil {
		return false, err
	}
	for n, replicas := range topic.Partitions {
		var state stateDoc
		err := readIfExists(ctx, zk, fmt.Sprintf("%s/partitions/%d/state", at, n), &state)
		if err != nil || len(state.ISR) < len(replicas) {
			return false, err
		}
	}
	return true, nil
}

func readIfExists(ctx context.Context, zk *zkclient.Ensemble, at string, doc any) error {
	node, code, err := zk.Node(ctx, at)
	switch {
	case err != nil || code == jute.NoNode:
		return err
	case code != jute.OK:
		return fmt.Errorf("cannot read %s: %v", at, code)
	}
	return json.Unmarshal(node.Data, doc)
}

// PromptRebalances fires one child event on the ids of each group that has ZooKeeper-based members. barnabas
// may have been holding an event back, and ZooKeeper knows nothing of member views, the separate
// versions of a group's znodes through which barnabas assigns partitions (docs/dev/design/member-views.md).
func PromptRebalances(ctx context.Context, servers zkclient.Servers) error {
	zk := zkclient.NewEnsemble(servers, 0, nil)
	defer zk.Close()
	groups, _, _, err := zk.Children(ctx, "/consumers")
	if err != nil {
		return err
	}
	return zkclient.Each(ctx, groups, func(ctx context.Context, group string) error {
		dir := "/consumers/" + group + "/ids"
		members, _, _, err := zk.Children(ctx, dir)
		if err != nil || len(members) == 0 {
			return err
		}
		child := servers.At(dir + rollbackPath)
		_, err = zk.Call(ctx, jute.OpMulti, &jute.Multi{Parts: createAndDelete(child)})
		return err
	})
}

// createAndDelete changes a znode's child version and sequence counter, and nothing else.
func createAndDelete(child string) []jute.Part {
	return []jute.Part{
		{Op: jute.OpCreate, Record: &jute.CreateRequest{Path: child, ACL: jute.OpenACL}},
		{Op: jute.OpDelete, Record: &jute.PathVersion{Path: child, Version: -1}},
	}
}
