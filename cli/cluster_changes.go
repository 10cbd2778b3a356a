package cli

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
)

const changesHelp = `List the administrative changes that came through the Kafka, ZooKeeper and admin ports, with the newest last.

TYPE is topic, group, broker, acl, user, quota, mirror, token, transaction or cluster. A topic's changes include its ACLs and the
resets of its offsets. The table shows the first values of each change, and -o json all of them, with the newest change first.

The command shows only the resources that you may describe. Settings need DescribeConfigs, and authors need Describe on the cluster.
Like the web console, it needs credentials unless it runs on the node's host.`

// changesQuery holds the flags of `cluster changes`.
type changesQuery struct {
	admin                             connect.AdminPort
	since, until, principal, resource string
	limit                             int
}

func (a *app) clusterChanges() *cobra.Command {
	var q changesQuery
	cmd := &cobra.Command{
		Use:   "changes",
		Short: "List who changed what",
		Long:  changesHelp,
		Args:  cobra.NoArgs,
		Example: "  barnabas cluster changes --since 24h\n" +
			"  barnabas cluster changes --resource topic:orders --principal User:alice",
		RunE: func(cmd *cobra.Command, _ []string) error { return a.listChanges(cmd.Context(), &q) },
	}
	q.admin.AddFlags(cmd, "admin addresses of nodes, host:port,...; uses the first that is reachable")
	f := cmd.Flags()
	f.StringVar(&q.since, "since", "", "show changes from this time on, such as 2026-01-31T12:00:00Z, or 12h for that long ago")
	f.StringVar(&q.until, "until", "", "show changes up to this time")
	f.StringVar(&q.principal, "principal", "", "show the changes of this principal, such as User:alice")
	f.StringVar(&q.resource, "resource", "", "show the changes of `TYPE[:NAME]`, such as topic:orders")
	f.IntVar(&q.limit, "limit", 100, "show only this many of the newest matches; 0 shows all")
	return cmd
}

// parseBound reads a flag's time in the local time zone. It returns the zero time for an empty text.
func parseBound(flag, text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	ms, ok := request.ParseTime(text, time.Now())
	if !ok {
		return time.Time{}, usagef("%s %q: use a time such as 2026-01-31T12:00:00Z, or a period such as 30m, 12h or 7d", flag, text)
	}
	return time.UnixMilli(ms), nil
}

func (a *app) listChanges(ctx context.Context, q *changesQuery) error {
	since, sinceErr := parseBound("--since", q.since)
	until, untilErr := parseBound("--until", q.until)
	switch err := cmp.Or(sinceErr, untilErr); {
	case err != nil:
		return err
	case !until.IsZero() && until.Before(since):
		return usagef("--until is earlier than --since")
	case q.limit < 0:
		return usagef("--limit must not be negative: use 0 for all changes")
	}
	params := url.Values{"principal": {q.principal}, "resource": {q.resource}, "limit": {strconv.Itoa(q.limit)}}
	for key, bound := range map[string]time.Time{"since": since, "until": until} {
		if !bound.IsZero() {
			params.Set(key, bound.UTC().Format(time.RFC3339Nano))
		}
	}
	who, err := q.admin.Prepare(ctx)
	if err != nil {
		return err
	}
	var got adminapi.Changes
	err = q.admin.FirstReachable(func(admin string) error {
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		return getLarge(ctx, who, "cluster changes", admin, adminapi.ChangesPath+"?"+params.Encode(), &got)
	})
	if err != nil {
		return err
	}
	if a.out.IsJSON() {
		return a.out.JSON(got)
	}
	return a.printChanges(&got, since)
}

func (a *app) printChanges(got *adminapi.Changes, since time.Time) error {
	const shownValues = 5
	table := [][]string{{"TIME", "PRINCIPAL", "ADDRESS", "PORT", "ACTION", "RESOURCE", "OLD -> NEW"}}
	for _, c := range slices.Backward(got.Changes) {
		table = append(table, []string{localTime(c.Time), cmp.Or(c.Principal, "(hidden)"), namesOrDash(c.Address), c.Port, c.Action,
			c.Subject(), namesOrDash(c.Summary(shownValues))})
	}
	if len(got.Changes) == 0 {
		a.out.Printf("No change was found.\n")
	} else if err := a.out.Table(table); err != nil {
		return err
	}
	if got.More > 0 {
		a.out.Printf("\nThis omits %s: add --limit 0 to see all.\n", display.Count(got.More, "earlier change"))
	}
	for _, gap := range got.Gaps(since) {
		a.out.Printf("INCOMPLETE: %s\n", gap)
	}
	return nil
}
