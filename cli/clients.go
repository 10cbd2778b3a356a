package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
)

const topicUseHelp = `

Each broker keeps the use of topics in memory, so the output says since when all have been watching, and which did not respond.
The command needs Describe on the cluster, and shows only the topics and groups that you may describe.`

// clientQuery holds the flags of the commands that list clients.
type clientQuery struct {
	admin connect.AdminPort
	since string
}

func (q *clientQuery) addFlags(cmd *cobra.Command) {
	q.admin.AddFlags(cmd, "admin addresses of nodes, host:port,...; uses the first that is reachable")
	cmd.Flags().StringVar(&q.since, "since", "90d", "count only use within this period, such as 30m, 12h or 7d")
}

func (q *clientQuery) get(ctx context.Context, command, path string, params url.Values, result any) error {
	period, err := setting.ParseDuration(q.since)
	if err != nil || period == 0 {
		return usagef("--since %q: use a period such as 30m, 12h or 7d", q.since)
	}
	params.Set("since", period.String())
	who, err := q.admin.Prepare(ctx)
	if err != nil {
		return err
	}
	return q.admin.FirstReachable(func(admin string) error {
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		return getLarge(ctx, who, command, admin, path+"?"+params.Encode(), result)
	})
}

var errRejected = errors.New("request rejected")

// getLarge decodes a response as it arrives, because it can exceed the size that AdminPort.Get accepts.
func getLarge(ctx context.Context, who connect.AdminCaller, command, admin, path string, result any) error {
	return who.Call(ctx, http.MethodGet, command, admin, path, nil, func(ok bool, from io.Reader) error {
		var text []byte
		var err error
		if ok {
			err = json.NewDecoder(from).Decode(result)
		} else {
			text, err = io.ReadAll(io.LimitReader(from, 64<<10))
		}
		switch why := connect.AdminFailure(text).Error; {
		case err != nil:
			return fmt.Errorf("%s: cannot read the response of %s: %w", command, admin, err)
		case ok:
			return nil
		case why != "":
			return fmt.Errorf("%s: %w: %s", command, errRejected, why)
		}
		return fmt.Errorf("%w Older versions and nodes with barnabas.console=false do not support this command", connect.NotAdmin(command, admin))
	})
}

// printCovered prints a table, or none if it has only its heading, followed by the limits of its data.
func (a *app) printCovered(table [][]string, none string, c *topicuse.Coverage) error {
	if len(table) == 1 {
		a.out.Printf("%s\n", none)
	} else if err := a.out.Table(table); err != nil {
		return err
	}
	if !c.WatchedSince.IsZero() {
		a.out.Printf("\nTopics have been watched since %s (%s), when a broker last started. Earlier use may be missing.\n",
			localTime(c.WatchedSince), time.Since(c.WatchedSince).Round(time.Second))
	}
	for _, gap := range c.Gaps() {
		a.out.Printf("INCOMPLETE: %s\n", gap)
	}
	return nil
}

func localTime(t time.Time) string { return t.Local().Format(time.DateTime) }

func namesOrDash(names ...string) string { return cmp.Or(strings.Join(names, ","), "-") }

func clientLabel(name string, isTool bool) string {
	if isTool {
		return name + " (tool)"
	}
	return cmp.Or(name, "(no client ID)")
}

func (a *app) topicClients() *cobra.Command {
	var q clientQuery
	var weakAcks bool
	cmd := &cobra.Command{
		Use:   "clients [TOPIC...]",
		Short: "Show who writes and reads topics",
		Long: `Show the producers and consumers of some topics, or of all, including those that have disconnected.

A row is one client ID on one host. FORMAT is the message format that a producer sends, or the newest that a consumer accepts; v0 and v1
are those before Kafka 0.11. BYTES/S covers the last one to two minutes. An application that has changed its acks or its format has
a row for each, so use --since to check that the old one has ended.` + topicUseHelp,
		Example: "  barnabas topic clients orders -b kafka1:9092\n" +
			"  barnabas topic clients --weak-acks --since 1h",
		RunE: func(cmd *cobra.Command, topics []string) error {
			var got topicuse.TopicClients
			params := url.Values{"topic": topics, "weakAcks": {strconv.FormatBool(weakAcks)}}
			if err := q.get(cmd.Context(), "topic clients", "/v1/topics/clients", params, &got); err != nil {
				return err
			}
			if a.out.IsJSON() {
				return a.out.JSON(got)
			}
			table := [][]string{{"TOPIC", "ROLE", "CLIENT", "HOST", "PRINCIPAL", "LIBRARY", "ACKS", "FORMAT", "CODEC", "GROUP", "BYTES/S", "LAST SEEN"}}
			for _, r := range got.Clients {
				table = append(table, []string{r.Topic, string(r.Role), clientLabel(r.Name(), r.Tool), namesOrDash(r.Host), namesOrDash(r.Principal),
					namesOrDash(r.Library), namesOrDash(r.Acks), namesOrDash(topicuse.FormatName(r.Format)), namesOrDash(r.Codecs...), namesOrDash(r.GroupText()),
					display.Thousands(int64(r.BytesPerSecond)), localTime(r.LastSeen)})
			}
			none := "No producer or consumer was seen."
			if weakAcks {
				none = "No producer with acks=0 or acks=1 was seen."
			}
			return a.printCovered(table, none, &got.Coverage)
		},
	}
	q.addFlags(cmd)
	cmd.Flags().BoolVar(&weakAcks, "weak-acks", false, "show only producers with acks=0 or acks=1")
	return cmd
}

func (a *app) topicUnused() *cobra.Command {
	var q clientQuery
	cmd := &cobra.Command{
		Use:   "unused",
		Short: "List the topics that no application has used",
		Long: `List the topics that no application was seen to write or read. barnabas's own tools, mirrors and console do not count.

A topic is "unknown" instead of "unused" if a broker did not report, or if a client that no running broker has seen wrote to it or
committed an offset within the period. A consumer that commits nothing leaves no such trace.` + topicUseHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas topic unused --since 30d -b kafka1:9092",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var got topicuse.UnusedTopics
			if err := q.get(cmd.Context(), "topic unused", "/v1/topics/unused", url.Values{}, &got); err != nil {
				return err
			}
			if a.out.IsJSON() {
				return a.out.JSON(got)
			}
			table := [][]string{{"TOPIC", "STATE", "NOTES"}}
			for _, t := range got.Unused {
				table = append(table, []string{t.Topic, "unused", namesOrDash(strings.Join(t.Notes, "; "))})
			}
			for _, t := range got.Unknown {
				table = append(table, []string{t.Topic, "unknown", strings.Join(t.Notes, "; ")})
			}
			return a.printCovered(table, "No topic is unused.", &got.Coverage)
		},
	}
	q.addFlags(cmd)
	return cmd
}

func (a *app) clusterClients() *cobra.Command {
	var q clientQuery
	var legacy bool
	cmd := &cobra.Command{
		Use:   "clients",
		Short: "List the clients of the last 90 days, and what they need",
		Long: `List the clients of the last 90 days, with one row for each client ID and host. The list survives restarts, but its topics do not.

NEEDS names ZooKeeper, the message formats before Kafka 0.11, and the oldest version of each request that Apache Kafka 4 has removed.` +
			topicUseHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas cluster clients --legacy -b kafka1:9092",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var got topicuse.Clients
			if err := q.get(cmd.Context(), "cluster clients", "/v1/clients", url.Values{"legacy": {strconv.FormatBool(legacy)}}, &got); err != nil {
				return err
			}
			if a.out.IsJSON() {
				return a.out.JSON(got)
			}
			table := [][]string{{"CLIENT", "HOST", "LIBRARY", "NEEDS", "WRITES", "ACKS", "READS", "LAST SEEN"}}
			for _, c := range got.Clients {
				needs := c.Needs
				for _, format := range c.OldFormats {
					needs += ", format " + format
				}
				table = append(table, []string{clientLabel(c.Client, c.Tool), namesOrDash(c.Host), namesOrDash(c.Library),
					namesOrDash(strings.TrimPrefix(needs, ", ")), someTopics(c.Writes), namesOrDash(c.Acks...), someTopics(c.Reads), localTime(c.LastSeen)})
			}
			none := "No client was seen."
			if legacy {
				none = "No client was seen that needs ZooKeeper, an old message format or an old request version."
			}
			return a.printCovered(table, none, &got.Coverage)
		},
	}
	q.addFlags(cmd)
	cmd.Flags().BoolVar(&legacy, "legacy", false, "show only clients that need ZooKeeper, an old message format or an old request version")
	return cmd
}

// someTopics names the first few topics, and counts the rest.
func someTopics(topics []string) string {
	const most = 3
	if len(topics) <= most {
		return namesOrDash(topics...)
	}
	return fmt.Sprintf("%s and %d more", namesOrDash(topics[:most]...), len(topics)-most)
}
