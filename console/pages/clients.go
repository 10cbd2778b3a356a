package pages

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/authorizer/acl"
	"github.com/barnabas-mq/barnabas/internal/display"
	"github.com/barnabas-mq/barnabas/internal/id"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var clientsPage = page{"GET /clients", "clients", limitConcurrency(showClients)}

type clientsBody struct {
	Mood, Verdict string
	Silent        []id.BrokerID // brokers that did not report their clients
	Clients       *list[Guest]
}

// legacyRank is 1 for a client that needs old protocols, and else 0.
func (c Client) legacyRank() int64 { return int64(min(len(c.Old), 1)) }

func (g *Guest) needs() cell {
	if g.Old == "" {
		return textOr("", "nothing")
	}
	return inState(severityWarning, g.Old)
}

// showClients lists current and past clients. It flags those that need legacy protocols: ZooKeeper,
// or request versions that Apache Kafka 4 has removed.
func showClients(v *visit) (string, any, error) {
	if need := acl.OnCluster(acl.Describe); !v.May(v.view, need) {
		return "", nil, forbidden(v, need)
	}
	connected, silent := v.node.Clients(v.Context())
	rows, now := v.node.Guests(v.Context()), v.now.UnixMilli()
	for _, c := range append(ZooKeeperClients(v.view), connected...) {
		rows = append(rows, Guest{c.shortened(), now})
	}
	rows = merged(rows)
	if v.URL.Query().Has("download") {
		return "", clientsFile(rows, silent), nil
	}
	old := int64(0)
	for _, r := range rows {
		old += r.legacyRank()
	}
	b := &clientsBody{Mood: severityOK, Verdict: "No client needs legacy protocols", Silent: silent}
	if len(silent) > 0 {
		b.Mood, b.Verdict = severityWarning, "No known client needs legacy protocols"
	}
	if old > 0 {
		verb := "need"
		if old == 1 {
			verb = "needs"
		}
		b.Mood = severityWarning
		b.Verdict = fmt.Sprintf("%s of %s %s legacy protocols", number(old), display.Count(len(rows), "client"), verb)
	}
	b.Clients = newList(v, "", "Clients", rows,
		func(g *Guest) string { return fmt.Sprint(g.ID, " ", g.Host, " ", g.Library, " ", g.Old) },
		[]column[Guest]{
			{name: "Client", render: func(g *Guest) cell { return textOr(g.ID, "no client ID") }},
			{name: "Address", render: func(g *Guest) cell { return text(g.Host) }},
			{name: "Library", class: "wide", render: func(g *Guest) cell { return textOr(g.Library, "not reported") }},
			{
				name:   "Legacy protocols used",
				help:   "Shows the oldest version used of each request",
				render: (*Guest).needs,
				sort:   "old",
				by:     (*Guest).legacyRank,
			},
			{name: "Last seen", class: "n", sort: "seen", by: func(g *Guest) int64 { return g.Seen }, render: func(g *Guest) cell {
				if g.Seen >= now {
					return text("now")
				}
				return text(v.since(g.Seen) + " ago")
			}},
		})
	return "Clients", b, nil
}

// merged combines a client's entries from all brokers into one row. A client seen over an hour
// after its last legacy request gets a second row, since it may have been upgraded.
func merged(all []Guest) (out []Guest) {
	order := func(a, b Guest) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Library, b.Library))
	}
	oldFirst := func(a, b Guest) int {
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

// clientsFile returns the clients as CSV. The file name lists the brokers that did not respond.
func clientsFile(all []Guest, silent []id.BrokerID) *download {
	name := "clients"
	for _, b := range silent {
		name += fmt.Sprint("-without-broker-", b)
	}
	rows := [][]string{{"client", "address", "library", "needs", "last seen"}}
	for _, g := range all {
		rows = append(rows, []string{
			noFormula(g.ID),
			g.Host,
			noFormula(g.Library),
			g.Old,
			time.UnixMilli(g.Seen).UTC().Format(time.RFC3339),
		})
	}
	var b bytes.Buffer
	_ = csv.NewWriter(&b).WriteAll(rows) // into memory
	return &download{name + ".csv", b.Bytes()}
}

// formula matches the first character of a formula wherever a cell may begin. In many countries a
// spreadsheet splits lines at semicolons.
var formula = regexp.MustCompile(`(^|[;\t\r\n])([-=+@" ])`)

// noFormula escapes a client-chosen name against spreadsheet formula injection.
func noFormula(name string) string { return formula.ReplaceAllString(name, "$1'$2") }

// SessionClient is the client of a ZooKeeper session, of which only the address is known.
func SessionClient(v *state.View, session id.SessionID) Client {
	c := Client{Old: "ZooKeeper"}
	if s, ok := v.Session(session); ok {
		c.Host = s.Host
	}
	return c
}

// ZooKeeperClients returns an entry for each ZooKeeper session and each ZooKeeper-based consumer.
func ZooKeeperClients(v *state.View) (out []Client) {
	v.Sessions(func(s *state.Session) bool { out = append(out, SessionClient(v, s.ID)); return true })
	v.Groups(func(g *state.Group) bool {
		add := func(member string, z *state.Znode) bool {
			c := SessionClient(v, id.SessionID(z.Stat.EphemeralOwner))
			c.ID, c.Library = member, dialects[z.Dialect]
			out = append(out, c)
			return true
		}
		v.Members(g.Name, add)
		v.SeparateMembers(g.Name, add)
		return true
	})
	return out
}
