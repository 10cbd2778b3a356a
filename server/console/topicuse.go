package console

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	keys "github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Each broker records which clients produce to or consume from each topic. This file collects those uses, removes what
// the user may not see, and presents the rest as JSON, as CSV and on a topic's page. A topicuse.Coverage says which
// brokers have reported, and since when they have been recording.

// topicUse is the use of topics, as far as the user may see it.
type topicUse struct {
	topicuse.Coverage
	reports []topicuse.NodeReport
	rows    []topicuse.Row
	topics  map[string]*state.Topic // those of the query that the user may describe
}

// collectTopicUse queries all brokers. Clients' names and addresses need Describe on the cluster, and each
// topic and group needs its own.
func collectTopicUse(v *visit, q topicuse.Query) (*topicUse, error) {
	if need := acl.OnCluster(acl.Describe); !v.May(v.view, need) {
		return nil, forbidden(v, need)
	}
	u := &topicUse{topics: map[string]*state.Topic{}}
	for _, name := range q.Topics {
		t, err := topicNamed(v, name)
		if f, ok := errors.AsType[*pageError](err); ok && f.code == http.StatusNotFound {
			f.text = "unknown topic " + name
		}
		if err != nil {
			return nil, err
		}
		u.topics[name] = t
	}
	u.reports = v.node.TopicUse(v.Context(), q)
	u.Coverage = topicuse.CoverageOf(u.reports)
	if len(q.Topics) == 0 {
		v.view.Topics(func(t *state.Topic) bool {
			if v.may(acl.Describe, acl.Topic, t.Name) {
				u.topics[t.Name] = t
			} else {
				u.Restricted = true
			}
			return true
		})
	}
	now := useTime()
	uses := kafkaMemberUses(v.view, q.Topics, now)
	for _, r := range u.reports {
		uses = append(uses, r.Uses...)
	}
	u.rows = topicuse.Rows(slices.DeleteFunc(uses, func(use topicuse.Use) bool { return !u.covers(&use) }), now)
	for i := range u.rows {
		r := &u.rows[i]
		all := len(r.Groups)
		if r.ZooKeeper && slices.Contains(r.Groups, r.Client) && !v.may(acl.Describe, acl.Group, r.Client) {
			r.Client = "(hidden)"
		}
		r.Groups = slices.DeleteFunc(r.Groups, func(group string) bool { return !v.may(acl.Describe, acl.Group, group) })
		r.HiddenGroups = len(r.Groups) < all
	}
	return u, nil
}

// covers is false for the use of a hidden topic, or of an earlier topic with the same name.
func (u *topicUse) covers(use *topicuse.Use) bool {
	t := u.topics[use.Topic]
	return t != nil && t.ID == use.TopicID
}

// periodStart returns the start of the period that ?since= selects. The default is that of the client history.
func periodStart(v *visit) (time.Time, error) {
	text := v.URL.Query().Get("since")
	if text == "" {
		return v.now.Add(-historyRetention), nil
	}
	period, err := keys.ParseDuration(text)
	if err != nil || period <= 0 {
		return time.Time{}, &pageError{http.StatusBadRequest, "Invalid period", "since must be a positive duration, such as 30m or 7d"}
	}
	return v.now.Add(-period), nil
}

// listTopicClients serves `barnabas topic clients`.
func listTopicClients(v *visit) (*topicuse.TopicClients, error) {
	start, err := periodStart(v)
	if err != nil {
		return nil, err
	}
	params := v.URL.Query()
	u, err := collectTopicUse(v, topicuse.Query{Topics: params["topic"]})
	if err != nil {
		return nil, err
	}
	onlyWeakAcks := params.Get("weakAcks") == "true"
	rows := slices.DeleteFunc(u.rows, func(r topicuse.Row) bool {
		hasOtherAcks := onlyWeakAcks && !r.HasWeakAcks()
		return hasOtherAcks || r.LastSeen.Before(start)
	})
	return &topicuse.TopicClients{Coverage: u.Coverage, Clients: rows}, nil
}

// topicClientsBody is the part of a topic's page that lists its clients.
type topicClientsBody struct {
	Watched              string
	Gaps                 []string
	Producers, Consumers *list[topicuse.Row]
}

// watched says since when the use of topics is known.
func watched(v *visit, c *topicuse.Coverage) string {
	if c.WatchedSince.IsZero() {
		return "No broker has reported its clients."
	}
	return fmt.Sprintf("Topics have been watched for %s, since a broker last started. Earlier use may be missing.",
		v.since(c.WatchedSince.UnixMilli()))
}

// lastSeen allows for a consumer's long poll, and for the time that the query took.
func lastSeen(v *visit, ms int64) cell {
	if v.now.UnixMilli()-ms < 2000 {
		return text("now")
	}
	return text(v.since(ms) + " ago")
}

func topicClients(v *visit, topic string) (*topicClientsBody, error) {
	u, err := collectTopicUse(v, topicuse.Query{Topics: []string{topic}})
	if err != nil {
		return nil, err
	}
	type row = topicuse.Row
	client := column[row]{name: "Client", render: func(r *row) cell {
		if r.Tool {
			return text(r.Name()).and("barnabas tool")
		}
		return textOr(r.Name(), "no client ID")
	}}
	shared := []column[row]{
		{name: "Address", render: func(r *row) cell { return text(r.Host) }},
		{name: "Principal", class: "wide", render: func(r *row) cell { return text(r.Principal) }},
		{name: "Library", class: "wide", render: func(r *row) cell { return textOr(r.Library, "not reported") }},
		{name: "Format", class: "wide", help: "The message format that a producer sends, or the newest that a consumer accepts",
			render: func(r *row) cell {
				format := textOr(topicuse.FormatName(r.Format), "–")
				if topicuse.IsOldFormat(r.Format) {
					format = inState(severityWarning, topicuse.FormatName(r.Format))
				}
				return format.and(strings.Join(r.Codecs, ", "))
			}},
		{name: "Rate", class: "n wide", sort: "rate", by: func(r *row) int64 { return int64(r.BytesPerSecond) },
			render: func(r *row) cell { return text(display.Bytes(int64(r.BytesPerSecond)) + "/s") }},
		{name: "Last seen", class: "n", sort: "seen", by: func(r *row) int64 { return r.LastSeen.UnixMilli() },
			render: func(r *row) cell { return lastSeen(v, r.LastSeen.UnixMilli()) }},
	}
	acks := column[row]{name: "Acks", render: func(r *row) cell {
		if r.HasWeakAcks() {
			return inState(severityWarning, "acks="+r.Acks)
		}
		return text("acks=" + r.Acks)
	}}
	group := column[row]{name: "Group", render: func(r *row) cell { return text(r.GroupText()) }}
	searched := func(r *row) string {
		return strings.Join([]string{r.Name(), r.Host, r.Principal, r.Library, "acks=" + r.Acks, r.GroupText()}, " ")
	}
	byRole := map[topicuse.Role][]row{}
	for _, r := range u.rows {
		byRole[r.Role] = append(byRole[r.Role], r)
	}
	return &topicClientsBody{
		Watched:   watched(v, &u.Coverage),
		Gaps:      u.Gaps(),
		Producers: newList(v, "w", "Producers", byRole[topicuse.Producer], searched, append([]column[row]{client, acks}, shared...)),
		Consumers: newList(v, "r", "Consumers", byRole[topicuse.Consumer], searched, append([]column[row]{client, group}, shared...)),
	}, nil
}

// topicUseFile returns one line for each application and topic, as CSV.
func topicUseFile(v *visit) (*download, error) {
	report, err := listTopicClients(v)
	if err != nil {
		return nil, err
	}
	lines := [][]string{{"topic", "role", "client", "principal", "address", "library", "acks", "format", "codecs", "group",
		"bytes per second", "first seen", "last seen"}}
	for _, r := range report.Clients {
		lines = append(lines, []string{r.Topic, string(r.Role), r.Name(), r.Principal, r.Host, r.Library, r.Acks,
			topicuse.FormatName(r.Format), strings.Join(r.Codecs, " "), r.GroupText(), strconv.FormatInt(int64(r.BytesPerSecond), 10),
			timestamp(r.FirstSeen), timestamp(r.LastSeen)})
	}
	return csvFile("topic-clients", missingBrokers(&report.Coverage), &report.Coverage, lines), nil
}

func timestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
