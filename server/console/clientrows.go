package console

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// This file merges what the brokers know about clients into one row for each application and host. A SeenClient
// comes from an open connection, a ZooKeeper session or a broker's client history. Its Old field lists the requests
// that Kafka 4 no longer serves, or is needsZooKeeper for a client of the ZooKeeper port. Such a client without an ID is a
// bare session, which has registered no consumer. A topicuse.Row is one client's use of one topic.

// listClients serves `barnabas cluster clients`.
func listClients(v *visit) (*topicuse.Clients, error) {
	start, err := periodStart(v)
	if err != nil {
		return nil, err
	}
	report, _, err := collectClients(v)
	if err != nil {
		return nil, err
	}
	onlyLegacy := v.URL.Query().Get("legacy") == "true"
	report.Clients = slices.DeleteFunc(report.Clients, func(c topicuse.Client) bool {
		isModern := c.Needs == "" && len(c.OldFormats) == 0
		isUnwanted := onlyLegacy && isModern
		return isUnwanted || c.LastSeen.Before(start)
	})
	return report, nil
}

// collectClients returns the current and past clients with their topics. silent lists the brokers that did not
// even report their connections.
func collectClients(v *visit) (_ *topicuse.Clients, silent []id.BrokerID, err error) {
	if need := acl.OnCluster(acl.Describe); !v.May(v.view, need) {
		return nil, nil, forbidden(v, need)
	}
	var connected, seen []SeenClient
	var wg sync.WaitGroup // so that a silent broker costs only one timeout
	wg.Go(func() { connected, silent = v.node.Clients(v.Context()) })
	wg.Go(func() { seen = v.node.SeenClients(v.Context()) })
	use, err := collectTopicUse(v, topicuse.Query{})
	wg.Wait()
	if err != nil {
		return nil, nil, err
	}
	for _, b := range silent {
		if !slices.Contains(missingBrokers(&use.Coverage), b) {
			use.Brokers = slices.DeleteFunc(use.Brokers, func(s topicuse.BrokerStatus) bool { return s.ID == b })
			use.Brokers, use.Complete = append(use.Brokers, topicuse.BrokerStatus{ID: b, Problem: "did not respond"}), false
		}
	}
	var sessions []SeenClient
	for _, c := range connected {
		seen = append(seen, SeenClient{c.shortened(), cmp.Or(c.Seen, v.now.UnixMilli())}) // older nodes report no time
	}
	for _, c := range ZooKeeperClients(v.view) {
		if g := (SeenClient{c.shortened(), v.now.UnixMilli()}); c.isBareSession() {
			sessions = append(sessions, g)
		} else {
			seen = append(seen, g)
		}
	}
	nameConsumers(seen, use.rows)
	seen = merged(append(joinConsumers(seen), sessions...))
	return &topicuse.Clients{Coverage: use.Coverage, Clients: withTopics(seen, use.rows)}, silent, nil
}

// legacyRank is 1 for a client that needs old protocols, and else 0.
func (c Client) legacyRank() int64 { return int64(min(len(c.Old), 1)) }

func (c Client) isBareSession() bool       { return c.Old == needsZooKeeper && c.ID == "" }
func (c Client) isZooKeeperConsumer() bool { return c.Old == needsZooKeeper && c.ID != "" }

// clientAt is a client ID on a host.
type clientAt struct{ id, host string }

// jvmMemberID matches the member ID of Kafka's ZooKeeper-based consumer, and captures its group. Nodes up to
// version 0.10.0 have stored such IDs in their history.
var jvmMemberID = lazyregexp.New(`^(.+)_[^_]+-\d{13}-[0-9a-f]{8}$`)

// nameConsumers gives each ZooKeeper-based consumer the client ID that it has on the Kafka port.
func nameConsumers(seen []SeenClient, rows []topicuse.Row) {
	fetchers := map[clientAt]string{} // by group
	for _, r := range rows {
		if r.ZooKeeper && r.Client != "" {
			for _, group := range r.Groups {
				fetchers[clientAt{group, r.Host}] = r.Client
			}
		}
	}
	for i := range seen {
		g := &seen[i]
		g.Client = g.shortened() // older nodes keep the suffixes of Kafka 0.8.1
		if g.isZooKeeperConsumer() {
			group := jvmMemberID.ReplaceAllString(g.ID, "$1")
			g.ID = cmp.Or(fetchers[clientAt{group, g.Host}], group)
		}
	}
}

// joinConsumers prepares the entries of each ZooKeeper-based consumer for merged. Its registration and its
// Kafka connections get the same library. The past sessions of its host are dropped, because a session is
// recorded before it registers. Entries that outlast the consumer by an hour are another application's.
func joinConsumers(seen []SeenClient) []SeenClient {
	consumers, hosts := map[clientAt]SeenClient{}, map[string]int64{}
	for _, g := range seen {
		if at := (clientAt{g.ID, g.Host}); g.isZooKeeperConsumer() && g.Seen > consumers[at].Seen {
			consumers[at], hosts[g.Host] = g, max(hosts[g.Host], g.Seen)
		}
	}
	const hourMs = int64(time.Hour / time.Millisecond)
	reported := map[clientAt]string{} // the library on the Kafka port; "" if any connection has reported none
	for i := range seen {
		g := &seen[i]
		at := clientAt{g.ID, g.Host}
		consumer, exists := consumers[at]
		if !exists || g.isZooKeeperConsumer() || g.Seen > consumer.Seen+hourMs {
			continue
		}
		if library, known := reported[at]; !known || g.Library < library {
			reported[at] = g.Library
		}
		g.Library = cmp.Or(g.Library, consumer.Library)
	}
	for i := range seen {
		if g := &seen[i]; g.isZooKeeperConsumer() {
			g.Library = cmp.Or(reported[clientAt{g.ID, g.Host}], g.Library)
		}
	}
	return slices.DeleteFunc(seen, func(g SeenClient) bool {
		seen, hasConsumer := hosts[g.Host]
		return g.isBareSession() && hasConsumer && g.Seen <= seen+hourMs
	})
}

// merged combines a client's entries from all brokers into one row. A client seen over an hour
// after its last legacy request gets a second row, since it may have been upgraded.
func merged(all []SeenClient) (out []SeenClient) {
	order := func(a, b SeenClient) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Library, b.Library))
	}
	oldFirst := func(a, b SeenClient) int {
		return cmp.Or(order(a, b), cmp.Compare(b.legacyRank(), a.legacyRank()), cmp.Compare(b.Seen, a.Seen))
	}
	for _, g := range slices.SortedFunc(slices.Values(all), oldFirst) {
		switch last := len(out) - 1; {
		case last < 0 || order(out[last], g) != 0 || g.Seen-out[last].Seen > time.Hour.Milliseconds():
			out = append(out, g)
		case g.Old != "":
			out[last].Old = oldest(out[last].Old, g.Old)
		}
	}
	return out
}

// oldest merges two lists such as "Fetch 0, Produce 1", keeping the lowest version of each API.
// Legacy versions have one digit, so string order suffices.
func oldest(a, b string) string {
	api := func(request string) string { name, _, _ := strings.Cut(request, " "); return name }
	all := slices.Sorted(strings.SplitSeq(a+", "+b, ", "))
	return strings.Join(slices.CompactFunc(all, func(x, y string) bool { return api(x) == api(y) }), ", ")
}

// withTopics adds each use of a topic to the client that fits it best. If the history has evicted that
// client, the use brings it back.
func withTopics(seen []SeenClient, rows []topicuse.Row) []topicuse.Client {
	clients := make([]topicuse.Client, 0, len(seen))
	indexes := map[clientAt][]int{}
	add := func(c topicuse.Client) {
		at := clientAt{c.Client, c.Host}
		c.Tool = topicuse.IsTool(c.Client)
		indexes[at] = append(indexes[at], len(clients))
		clients = append(clients, c)
	}
	for _, g := range seen {
		add(topicuse.Client{Client: g.ID, Host: g.Host, Library: g.Library, Needs: g.Old, LastSeen: time.UnixMilli(g.Seen).UTC()})
	}
	for i := range rows {
		r := &rows[i]
		at := clientAt{r.Name(), r.Host}
		fitsAny := slices.ContainsFunc(indexes[at], func(n int) bool { return fit(&clients[n], r) > 0 })
		if !fitsAny {
			add(topicuse.Client{Client: r.Name(), Host: r.Host, Library: r.Library})
		}
		best := slices.MaxFunc(indexes[at], func(a, b int) int { return fit(&clients[a], r) - fit(&clients[b], r) })
		addTopic(&clients[best], r)
	}
	for i := range clients {
		c := &clients[i]
		for _, names := range []*[]string{&c.Principals, &c.Writes, &c.Reads, &c.Groups, &c.Acks, &c.OldFormats} {
			slices.Sort(*names)
			*names = slices.Compact(*names)
		}
	}
	slices.SortStableFunc(clients, func(a, b topicuse.Client) int { return cmp.Compare(a.Client, b.Client) })
	return clients
}

// fit rates a client for a use that has its ID and host. 0 means that it is another application.
func fit(c *topicuse.Client, r *topicuse.Row) int {
	isLegacy := r.ZooKeeper || topicuse.IsOldFormat(r.Format)
	isSession := c.Client == "" && c.Needs == needsZooKeeper && !r.Evicted
	switch {
	case isSession:
		return 0
	case c.Library == r.Library && isLegacy == (c.Needs != ""): // an upgraded application has two rows
		return 3
	case c.Library == r.Library:
		return 2
	case r.Library == "", r.ZooKeeper: // the library may be known only from ZooKeeper
		return 1
	}
	return 0
}

func addTopic(c *topicuse.Client, r *topicuse.Row) {
	if r.Role == topicuse.Producer {
		c.Writes, c.Acks = append(c.Writes, r.Topic), append(c.Acks, r.Acks)
	} else {
		c.Reads, c.Groups = append(c.Reads, r.Topic), append(c.Groups, r.Groups...)
	}
	if r.Principal != "" {
		c.Principals = append(c.Principals, r.Principal)
	}
	if topicuse.IsOldFormat(r.Format) {
		c.OldFormats = append(c.OldFormats, topicuse.FormatName(r.Format))
	}
	if r.ZooKeeper {
		c.Needs = cmp.Or(c.Needs, needsZooKeeper)
	}
	if r.LastSeen.After(c.LastSeen) {
		c.LastSeen = r.LastSeen
	}
}
