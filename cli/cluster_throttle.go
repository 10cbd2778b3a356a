package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/throttle"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
)

// This file implements --throttle and `cluster unthrottle`. Notices about settings that stay behind go
// to standard error, because neither -o json nor Ctrl-C may hide them.

const throttleHelp = `

--throttle limits the copying between brokers with Kafka's replication throttles, and restores the previous settings when the
moves end. After Ctrl-C, the moves in progress stay throttled. Repeat the command with --throttle, which then also removes the
throttle of the interrupted run, or run "barnabas cluster unthrottle --yes".`

const unthrottleAdvice = "`barnabas cluster unthrottle` lists the settings, and removes them with --yes"

// throttleFlag is the value of --throttle. Its zero value means no throttle.
type throttleFlag struct {
	text           string
	bytesPerSecond int64
}

func (f *throttleFlag) addTo(cmd *cobra.Command) {
	cmd.Flags().Var(f, "throttle", "bytes per second that each broker may send and receive for the moves, such as 50MB")
}

func (f *throttleFlag) Type() string   { return "string" }
func (f *throttleFlag) String() string { return f.text }

func (f *throttleFlag) Set(text string) error {
	rate, err := request.ParseByteRate(text)
	if err != nil {
		return err
	}
	if rate == 0 {
		return errors.New("the rate must be positive; omit the flag for no limit")
	}
	f.text, f.bytesPerSecond = text, rate
	return nil
}

// repeatIn adds the flag to a suggested command.
func (f throttleFlag) repeatIn(command shell.Command) shell.Command {
	if f.text == "" {
		return command
	}
	return command.With("--throttle", f.text)
}

// cleanupTimeout bounds the removal of a throttle, which continues after Ctrl-C.
const cleanupTimeout = time.Minute

// executeMoves runs a reassignment with its throttle. At the end it reports the throttle settings that it has
// found and left in place.
func executeMoves(ctx context.Context, out *output.Printer, cl *kgo.Client, r reassignment, limit throttleFlag) error {
	found := findThrottles(ctx, cl, r.selected.Topics())
	defer func() {
		if len(found) > 0 {
			fmt.Fprintln(out.Stderr, earlierThrottleNotice)
		}
	}()
	run := func(t *throttle.Throttle) error { return r.run(ctx, out, cl, t) }
	if limit.bytesPerSecond == 0 {
		return run(nil)
	}
	var covered kadm.TopicsSet // the partitions that need the throttle, because their move copies data
	for _, m := range slices.Concat(r.begun, r.moves) {
		if len(m.Copied()) > 0 {
			covered.Add(m.Topic, m.Number)
		}
	}
	if len(covered)+len(found) == 0 {
		return run(nil)
	}
	t, err := throttle.Prepare(ctx, cl, limit.bytesPerSecond, covered.Topics())
	if err != nil && len(covered) > 0 {
		return fmt.Errorf("cannot set the throttle, so no move was started: %w", err)
	} else if err != nil {
		return run(nil) // nothing needs the throttle, and what was found is reported
	}
	found = t.TakeOver(found, r.selected)
	earlier := t.TakenOver()
	if len(covered)+len(earlier) == 0 {
		return run(nil)
	}
	for _, key := range earlier.Keys() {
		fmt.Fprintf(out.Stderr, "removing %s=%s of %s %s, which an earlier move has left\n", key.Name, earlier[key], key.Kind, key.Resource)
	}
	replaced := t.Replaced()
	for _, key := range replaced.Keys() { // printed first, in case the process is killed
		fmt.Fprintf(out.Stderr, "replacing %s=%s of broker %s during the moves\n", key.Name, replaced[key], key.Resource)
	}
	if err = t.SetRates(ctx); err == nil {
		err = t.List(ctx, r.begun)
	}
	if err != nil {
		err = fmt.Errorf("set the throttle: %w", err)
	} else {
		out.Progress("throttled to %s/s for each broker\n", size(limit.bytesPerSecond))
		err = run(t)
	}
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	if failure := endThrottle(cleanup, out, cl, t, covered); failure != nil {
		fmt.Fprintf(out.Stderr, "the throttle may still be set: %s\n", unthrottleAdvice)
		return errors.Join(err, fmt.Errorf("remove the throttle: %w", failure))
	}
	return err
}

// endThrottle restores the settings that no move in progress needs, and reports the others. Everything stays
// while a covered partition is moving. The brokers' rates apply to all throttled moves, so they also stay
// while another moving topic has throttled replicas.
func endThrottle(ctx context.Context, out *output.Printer, cl *kgo.Client, t *throttle.Throttle, covered kadm.TopicsSet) error {
	moving, err := movesInProgress(ctx, cl)
	if err != nil {
		return err
	}
	var others kadm.TopicsSet
	for _, m := range moving {
		if covered.Lookup(m.Topic, m.Number) {
			fmt.Fprintf(out.Stderr, "the moves in progress continue, and the throttle stays set: %s\n", unthrottleAdvice)
			return nil
		}
		others.Add(m.Topic, m.Number)
	}
	if err := t.RestoreLists(ctx); err != nil {
		return err
	}
	if topics := others.Topics(); len(topics) > 0 {
		found, _ := throttle.Find(ctx, cl, topics) // the user may not be allowed to read all of them
		if slices.ContainsFunc(topics, found.ListsReplicasOf) {
			fmt.Fprintf(out.Stderr, "the brokers' rates stay set, because another throttled move is in progress: %s\n", unthrottleAdvice)
			return nil
		}
	}
	if err := t.RestoreRates(ctx); err != nil {
		return err
	}
	out.Progress("the throttle of this command is removed\n")
	return nil
}

// findThrottles looks for throttle settings that a command did not set, such as those of an interrupted run.
func findThrottles(ctx context.Context, cl *kgo.Client, topics []string) throttle.Settings {
	ctx, cancel := context.WithTimeout(ctx, connect.ResponseTimeout)
	defer cancel()
	found, _ := throttle.Find(ctx, cl, topics) // a move needs no permission to read settings
	return found
}

const earlierThrottleNotice = "a throttle from before this command is still set: " + unthrottleAdvice

// reportThrottledTopics reports the throttles of topics after a cancellation. It asks only the controller, which has just
// responded, because a hung broker is a common reason to cancel.
func reportThrottledTopics(ctx context.Context, out *output.Printer, controller *kgo.Broker, topics []string) {
	ctx, cancel := context.WithTimeout(ctx, connect.ResponseTimeout)
	defer cancel()
	found, _ := throttle.FindLists(ctx, controller, topics)
	if slices.ContainsFunc(topics, found.ListsReplicasOf) {
		fmt.Fprintln(out.Stderr, earlierThrottleNotice)
	}
}

const unthrottleHelp = `Remove the replication throttles that an interrupted reassignment has left behind.

Without --yes the command only lists them: the throttle rates of each live broker, and the topics' lists of throttled replicas,
whoever has set them. It keeps a rate that is set for all brokers, and the list "*". Moves in progress continue at full speed.`

func (a *app) clusterUnthrottle() *cobra.Command {
	var b connect.Brokers
	var yes bool
	cmd := &cobra.Command{
		Use:     "unthrottle",
		Short:   "Remove the throttles of reassignments",
		Long:    unthrottleHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas cluster unthrottle\n  barnabas cluster unthrottle --yes",
		RunE: b.WithClient(func(cmd *cobra.Command, _ []string, cl *kgo.Client) error {
			return unthrottle(cmd.Context(), a.out, cl, yes)
		}),
	}
	b.AddFlags(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "remove the settings instead of only listing them")
	return cmd
}

func unthrottle(ctx context.Context, out *output.Printer, cl *kgo.Client, yes bool) error {
	topics, err := kadm.NewClient(cl).ListTopicsWithInternal(ctx)
	if err != nil {
		return fmt.Errorf("list topics: %w", err)
	}
	found, unread := throttle.Find(ctx, cl, topics.Names())
	if unread != nil {
		unread = fmt.Errorf("not all throttles could be read: %w", unread)
	}
	if len(found) == 0 {
		if unread != nil {
			return unread
		}
		return out.Result([]string{}, "no reassignment throttle is set\n")
	}
	if err := printThrottles(out, found); err != nil {
		return err
	}
	if !yes {
		out.Progress("\ndry run; add --yes to remove these settings\n")
		return unread
	}
	if err := throttle.Remove(ctx, cl, found); err != nil {
		return fmt.Errorf("remove the throttle: %w", err)
	}
	out.Progress("\nremoved %s\n", display.Count(len(found), "setting"))
	return unread
}

func printThrottles(out *output.Printer, found throttle.Settings) error {
	type entry struct {
		Kind  string `json:"kind"`
		Name  string `json:"name"`
		Key   string `json:"key"`
		Value string `json:"value"`
	}
	var entries []entry
	rows := [][]string{{"KIND", "NAME", "KEY", "VALUE"}}
	for _, key := range found.Keys() {
		entries = append(entries, entry{key.Kind, key.Resource, key.Name, found[key]})
		rows = append(rows, []string{key.Kind, key.Resource, key.Name, found[key]})
	}
	if out.IsJSON() {
		return out.JSON(entries)
	}
	return out.Table(rows)
}
