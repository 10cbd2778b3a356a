package kafkameta

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-mq/barnabas/internal/clock"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/internal/zkpassword"
	"github.com/barnabas-mq/barnabas/zkcompat/jute"
	"github.com/barnabas-mq/barnabas/zkcompat/zkclient"
)

// The first broker to start would become the controller, find the others missing, and lead every partition.
// The tree of a rollback therefore has a placeholder: a /controller that names no real broker. It is
// ephemeral, so it ends with its session if nobody closes that.

const (
	placeholderSession = 1 << 56 // below the IDs of barnabas, and of ZooKeeper since 1970
	placeholderTimeout = time.Minute
	placeholderData    = `{"version":1,"brokerid":2147483647,"timestamp":"0"}`

	registrationPoll = 50 * time.Millisecond
)

// ReleaseController lets Kafka elect its controller once the brokers have registered. It returns
// earlier if the placeholder is gone. Any number of hosts may call it, also repeatedly.
func ReleaseController(ctx context.Context, servers zkclient.Servers, brokers []id.BrokerID) error {
	zk := zkclient.NewEnsemble(servers, 0, nil)
	defer zk.Close()
	for {
		controller, _, readErr := zk.Node(ctx, "/controller")
		names, _, code, listErr := zk.Children(ctx, "/brokers/ids")
		err := errors.Join(readErr, listErr)
		if err == nil && code != jute.OK {
			err = fmt.Errorf("cannot list the brokers: %v", code)
		}
		if err != nil || string(controller.Data) != placeholderData {
			return err
		}
		isMissing := func(b id.BrokerID) bool { return !slices.Contains(names, fmt.Sprint(b)) }
		if !slices.ContainsFunc(brokers, isMissing) {
			closePlaceholder(ctx, servers)
		}
		if !clock.Sleep(ctx, registrationPoll) {
			return ctx.Err()
		}
	}
}

// closePlaceholder needs no permission on the znode, and cannot hit a real controller's.
func closePlaceholder(ctx context.Context, servers zkclient.Servers) {
	resume := jute.ConnectRequest{TimeoutMs: int32(placeholderTimeout.Milliseconds()), SessionID: placeholderSession, Password: zkpassword.Of(placeholderSession)}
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
