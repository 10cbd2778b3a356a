package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-mq/barnabas/bench/rig/launch"
)

// withConsole creates a group per topic and measures with each console page open on node 1. The
// first and last measurements have no page open.
func withConsole(ctx context.Context, c *launch.Cluster, settle, length time.Duration) error {
	if err := admin(c, func(a *kadm.Client) error { return addGroups(ctx, a) }); err != nil {
		return err
	}
	closed := func() error { return idle(ctx, "with groups", c.PIDs(), settle, length) }
	if err := closed(); err != nil {
		return err
	}
	for _, page := range []string{"/", "/topics", "/topics/" + name(0), "/groups", "/groups/" + name(0)} {
		measured, polled := make(chan struct{}), make(chan error)
		go func() { polled <- pollPage("http://"+c.Admin[0]+page, measured) }()
		err := idle(ctx, "with "+page, c.PIDs(), 0, length)
		close(measured)
		if err = errors.Join(err, <-polled); err != nil {
			return err
		}
	}
	return closed()
}

func addGroups(ctx context.Context, a *kadm.Client) error {
	for t := range topics {
		var offsets kadm.Offsets
		for p := range int32(partitions) {
			offsets.AddOffset(name(t), p, 0, -1)
		}
		if err := a.CommitAllOffsets(ctx, name(t), offsets); err != nil {
			return err
		}
	}
	return nil
}

// pollPage requests a page as often as its script would.
func pollPage(url string, until <-chan struct{}) error {
	for {
		resp, err := http.Get(url)
		if err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, resp.Body)
		if err = errors.Join(err, resp.Body.Close()); err != nil || resp.StatusCode != http.StatusOK {
			return errors.Join(err, fmt.Errorf("%s: %s", url, resp.Status))
		}
		pause, _ := strconv.Atoi(resp.Header.Get("Barnabas-Pause")) // absent in older builds
		select {
		case <-until:
			return nil
		case <-time.After(time.Duration(max(pause, 2)) * time.Second):
		}
	}
}
