package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/records"
	"github.com/barnabas-mq/barnabas/cli/zkconsumer"
	"github.com/barnabas-mq/barnabas/cli/zkimport"
)

// consumeInZooKeeperGroup consumes as a member of a ZooKeeper-based group.
func consumeInZooKeeperGroup(ctx context.Context, stderr io.Writer, o consumeOptions, print *records.Printer) error {
	if o.streams < 1 {
		return cmdline.Usagef("--streams %d: must be at least 1", o.streams)
	}
	if o.group == "" {
		o.group = defaultGroup
		fmt.Fprintf(stderr, "no --group given; joining the group %q\n", o.group)
	}
	who, err := connect.ReadAccount(o.Config)
	if err != nil {
		return err
	}
	secure, err := connect.SecurityOptions(ctx, o.Config)
	if err != nil {
		return err
	}
	streams := map[string]int{}
	for _, topic := range o.topics {
		streams[topic] = o.streams
	}
	ctx, stop := context.WithCancelCause(ctx)
	cancel := func() { stop(nil) }
	defer cancel()
	c, err := zkconsumer.New(zkconsumer.Config{
		Hosts:    who.ZooKeeperHosts(),
		Protocol: who.Protocol,
		Security: append(secure, o.isolationLevel()),
		Dial: who.DialZooKeeper(ctx, func(err error) {
			if errors.Is(err, zkimport.ErrLogin) {
				stop(err)
			}
		}),
		ZooKeeper:          o.zookeeper,
		Group:              o.group,
		Topics:             streams,
		ID:                 o.id,
		SessionTimeout:     cmp.Or(o.sessionTimeout, 6*time.Second),
		AutoCommitInterval: cmp.Or(o.commitEvery, time.Minute),
		DisableAutoCommit:  o.noCommit,
		FromStart:          o.fromBeginning,
		FetchMaxBytes:      o.fetchMax,
		Flush:              print.Flush,
		Handle: func(_ context.Context, _ int, r *kgo.Record) error {
			err := print.Record(r)
			if print.LimitReached() {
				cancel() // not an error: the last record counts as consumed
			}
			return err
		},
		Log: slog.New(slog.NewTextHandler(stderr, nil)),
	})
	if err != nil {
		return cmdline.Usage(err)
	}
	if err = c.Run(ctx); errors.Is(context.Cause(ctx), zkimport.ErrLogin) {
		return context.Cause(ctx)
	}
	return err
}
