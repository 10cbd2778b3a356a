package console

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage/topicuse"
)

var clientsPage = page{"GET /clients", "clients", limitConcurrency(showClients)}

type clientsBody struct {
	Severity, Verdict string
	Watched           string
	Silent            []id.BrokerID // brokers that did not report their clients
	Gaps              []string      // what else is missing
	WeakAcks          int           // applications that write with acks=0 or 1
	Clients           *list[topicuse.Client]
}

func hasWeakAcks(c *topicuse.Client) bool {
	return slices.ContainsFunc(c.Acks, func(acks string) bool { return acks != "all" })
}

// showClients lists current and past clients. It flags those that need legacy protocols: ZooKeeper,
// or request versions that Apache Kafka 4 has removed.
func showClients(v *visit) (string, any, error) {
	if v.URL.Query().Get("download") == "topics" {
		file, err := topicUseFile(v)
		return "", file, err
	}
	report, silent, err := collectClients(v)
	if err != nil {
		return "", nil, err
	}
	rows := report.Clients
	if v.URL.Query().Has("download") {
		return "", clientsFile(report, silent), nil
	}
	v.minPause = 5 // each broker sends its whole history
	b := &clientsBody{Severity: severityOK, Verdict: "No client needs legacy protocols", Silent: silent, Watched: watched(v, &report.Coverage)}
	responded := report.Coverage
	responded.Brokers = slices.DeleteFunc(responded.Brokers, func(s topicuse.BrokerStatus) bool { return slices.Contains(silent, s.ID) })
	b.Gaps = responded.Gaps()
	old := 0
	for i := range rows {
		if rows[i].Needs != "" {
			old++
		}
		if hasWeakAcks(&rows[i]) && !rows[i].Tool {
			b.WeakAcks++
		}
	}
	if len(silent) > 0 {
		b.Severity, b.Verdict = severityWarning, "No known client needs legacy protocols"
	}
	if old > 0 {
		verb := "need"
		if old == 1 {
			verb = "needs"
		}
		b.Severity = severityWarning
		b.Verdict = fmt.Sprintf("%s of %s %s legacy protocols", number(old), display.Count(len(rows), "client"), verb)
	}
	b.Clients = newList(v, "", "Clients", rows, searchedText, clientColumns(v, report.Complete))
	return "Clients", b, nil
}

func searchedText(c *topicuse.Client) string {
	words := slices.Concat([]string{c.Client, c.Host, c.Library, c.Needs}, c.Principals, c.Writes, c.Reads, c.Groups, c.OldFormats)
	for _, acks := range c.Acks {
		words = append(words, "acks="+acks)
	}
	return strings.Join(words, " ")
}

// clientColumns takes whether all brokers have reported. A client's only legacy requests may have gone to one that has not.
func clientColumns(v *visit, isComplete bool) []column[topicuse.Client] {
	type client = topicuse.Client
	rank := func(first bool) int64 {
		if first {
			return 1
		}
		return 0
	}
	return []column[client]{
		{name: "Client", render: func(c *client) cell { return textOr(c.Client, "no client ID") }},
		{name: "Address", render: func(c *client) cell { return text(c.Host) }},
		{name: "Library", class: "wide", render: func(c *client) cell { return textOr(c.Library, "not reported") }},
		{name: "Legacy protocols used", help: "Shows the oldest version used of each request", sort: "old",
			by: func(c *client) int64 { return rank(c.Needs != "") },
			render: func(c *client) cell {
				switch {
				case c.Needs != "":
					return inState(severityWarning, c.Needs)
				case isComplete:
					return textOr("", "nothing")
				}
				return textOr("", "unknown")
			}},
		{name: "Writes", class: "topics", render: func(c *client) cell { return someNames(v, c, "topics", c.Writes) }},
		{name: "Acks", help: "Sorts clients with acks=0 or 1 first", sort: "acks",
			by: func(c *client) int64 { return rank(hasWeakAcks(c)) },
			render: func(c *client) cell {
				if hasWeakAcks(c) {
					return inState(severityWarning, strings.Join(c.Acks, ", "))
				}
				return text(strings.Join(c.Acks, ", "))
			}},
		{name: "Reads", class: "topics", render: func(c *client) cell {
			reads := someNames(v, c, "topics", c.Reads)
			if len(c.Groups) == 0 {
				return reads
			}
			return append(reads.and("in"), someNames(v, c, "groups", c.Groups)...)
		}},
		{name: "Last seen", class: "n", sort: "seen", by: func(c *client) int64 { return c.LastSeen.UnixMilli() },
			render: func(c *client) cell { return lastSeen(v, c.LastSeen.UnixMilli()) }},
	}
}

// someNames links the first few of a client's topics or groups, and then the view of that client with all of them.
func someNames(v *visit, of *topicuse.Client, section string, names []string) (c cell) {
	const few = 3
	shown, q := min(len(names), few), v.URL.Query()
	if q.Has("all") && q.Get("all") == of.Client {
		shown = len(names)
	}
	for _, name := range names[:shown] {
		c = append(c, linked(name, link(section, name))...)
	}
	if shown < len(names) {
		all := url.Values{"q": {of.Client + " " + of.Host}, "all": {of.Client}}
		c = append(c, linked("and "+number(len(names)-shown)+" more", "/clients?"+all.Encode())...)
	}
	return c
}

// clientsFile returns the clients as CSV. silent lists the brokers that did not report theirs.
func clientsFile(report *topicuse.Clients, silent []id.BrokerID) *download {
	lines := [][]string{{"client", "address", "library", "needs", "last seen",
		"principals", "writes", "acks", "reads", "groups", "old formats"}}
	for _, c := range report.Clients {
		line := []string{c.Client, c.Host, c.Library, c.Needs, timestamp(c.LastSeen)}
		for _, names := range [][]string{c.Principals, c.Writes, c.Acks, c.Reads, c.Groups, c.OldFormats} {
			line = append(line, strings.Join(names, " "))
		}
		lines = append(lines, line)
	}
	return csvFile("clients", silent, &report.Coverage, lines)
}

func missingBrokers(c *topicuse.Coverage) (missing []id.BrokerID) {
	for _, b := range c.Brokers {
		if b.Problem != "" {
			missing = append(missing, b.ID)
		}
	}
	return missing
}

// csvFile escapes each cell against formula injection, and appends the coverage to each line. The first line is
// the heading. The file name lists the brokers in without, whose lines are missing.
func csvFile(name string, without []id.BrokerID, c *topicuse.Coverage, lines [][]string) *download {
	for _, b := range without {
		name += fmt.Sprint("-without-broker-", b)
	}
	var missing []string
	for _, b := range missingBrokers(c) {
		missing = append(missing, fmt.Sprint(b))
	}
	coverage := []string{"topics watched since", "topics missing from brokers"}
	for n, line := range lines {
		for i := range line {
			line[i] = noFormula(line[i])
		}
		lines[n] = append(line, coverage...)
		coverage = []string{timestamp(c.WatchedSince), strings.Join(missing, " ")}
	}
	var b bytes.Buffer
	_ = csv.NewWriter(&b).WriteAll(lines) // into memory
	return &download{name + ".csv", b.Bytes()}
}

// formula matches the first character of a formula wherever a cell may begin. In many countries a
// spreadsheet splits lines at semicolons.
var formula = lazyregexp.New(`(^|[;\t\r\n])([-=+@" ])`)

// noFormula escapes a client-chosen name against spreadsheet formula injection.
func noFormula(name string) string { return formula.ReplaceAllString(name, "$1'$2") }
