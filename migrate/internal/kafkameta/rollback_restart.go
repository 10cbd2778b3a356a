package kafkameta

import (
	"context"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/zkpassword"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/zkclient"
)

// This file has what a managed rollback asks of ZooKeeper while Kafka starts.

const controllerPoll = 50 * time.Millisecond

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
	resume := jute.ConnectRequest{TimeoutMs: placeholderTimeoutMs, SessionID: placeholderSession, Password: zkpassword.Of(placeholderSession)}
	for _, addr := range servers.Addrs {
		timeoutMs := connectAndClose(ctx, servers, addr, resume)
		if timeoutMs > 0 {
			return
		}
	}
}

// PromptRebalances fires one child event on the ids of each group that has ZooKeeper-based members. barnabas
// may have been holding an event back, and ZooKeeper knows nothing of member views.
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
