package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/internal/base/batch"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// allGroups describes all groups with their lag, in steps whose size does not depend on the number of groups.
func allGroups(ctx context.Context, b *connect.Brokers) ([]groupInfo, error) {
	l := groupLister{brokers: b, infos: []groupInfo{}}
	defer l.disconnect()
	names, err := l.list(ctx)
	if err != nil {
		return nil, err
	}
	missing, err := l.describe(ctx, names)
	if err == nil && len(missing) > 0 {
		err = l.describeUnlessDeleted(ctx, missing)
	}
	if err != nil {
		return nil, fmt.Errorf("describe groups: %w", err)
	}
	sortGroups(l.infos)
	for some := range lagBatches(l.infos) {
		err := l.step(ctx, func(ctx context.Context) error { return addLags(ctx, l.lagClient, some) })
		if err != nil {
			return nil, fmt.Errorf("describe groups: %w", err)
		}
	}
	return l.infos, nil
}

// groupLister holds the state of allGroups.
type groupLister struct {
	brokers           *connect.Brokers
	client, lagClient *kgo.Client // nil until a step needs them
	infos             []groupInfo
}

// list returns the names of all groups in order, including those that have only a separate ZooKeeper side. Each listing
// is a step of its own, because it visits all groups.
func (l *groupLister) list(ctx context.Context) (names []string, _ error) {
	for _, types := range [][]string{nil, {display.ZooKeeperSideType}} {
		err := l.step(ctx, func(ctx context.Context) error {
			listed, err := kadm.NewClient(l.client).ListGroupsByType(ctx, types)
			if err != nil {
				return fmt.Errorf("list groups: %w", err)
			}
			names = append(names, listed.Groups()...)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// describe adds groups to l.infos, and returns the names of those that were not found.
func (l *groupLister) describe(ctx context.Context, names []string) (missing []string, _ error) {
	for some := range batch.Names(names) {
		err := l.step(ctx, func(ctx context.Context) error {
			infos, notFound, err := describeBatch(ctx, l.client, some)
			l.infos, missing = append(l.infos, infos...), append(missing, notFound...)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return missing, nil
}

// describeUnlessDeleted handles the groups that were listed and then not found. Most have expired or were deleted
// meanwhile. One that is listed again must not be omitted silently.
func (l *groupLister) describeUnlessDeleted(ctx context.Context, missing []string) error {
	names, err := l.list(ctx)
	if err != nil {
		return err
	}
	missing, err = l.describe(ctx, slices.DeleteFunc(missing, func(name string) bool {
		_, isListed := slices.BinarySearch(names, name)
		return !isListed
	}))
	if len(missing) > 0 {
		return fmt.Errorf("group %s is listed, but its coordinator does not find it: try again", missing[0])
	}
	return err
}

// step calls run with a timeout. A frozen broker stays in Metadata for two more seconds and may be the coordinator, so a
// timeout is retried with new clients and a new broker list.
func (l *groupLister) step(ctx context.Context, run func(context.Context) error) (err error) {
	const attempts = 4
	for range attempts {
		err = l.attempt(ctx, run)
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			break
		}
		l.disconnect()
	}
	return err
}

func (l *groupLister) attempt(ctx context.Context, run func(context.Context) error) error {
	err := l.connect(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*connect.ResponseTimeout-time.Second)
	defer cancel()
	err = run(ctx)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w (%w)", err, ctx.Err())
	}
	return err
}

func (l *groupLister) connect(ctx context.Context) error {
	if l.client != nil {
		return nil
	}
	cl, err := l.brokers.Client(ctx)
	if err != nil {
		return err
	}
	forLag, err := newLagClient(cl)
	if err != nil {
		cl.Close()
		return err
	}
	l.client, l.lagClient = cl, forLag
	return nil
}

func (l *groupLister) disconnect() {
	if l.client != nil {
		l.client.Close()
		l.lagClient.Close()
		l.client, l.lagClient = nil, nil
	}
}
