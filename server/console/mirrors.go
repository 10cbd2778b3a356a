package console

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/mirrorapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// A mirror copies topics into this cluster from another one, its source, until they are promoted to ordinary topics.
// One that forwards also accepts writes here and passes them to the source, so that clients can move one at a time.

var (
	mirrorsPage = page{"GET /mirrors", "mirrors", limitConcurrency(showMirrors)}
	mirrorPage  = page{"GET /mirrors/{mirror}", "mirror", limitConcurrency(showMirror)}
)

// mirrorLagWarning is the lag, in seconds, that the cluster page and doctor report.
const mirrorLagWarning = 60

// describeMirrors returns one mirror, or all for "".
func describeMirrors(v *visit, name string) ([]mirrorapi.Mirror, error) {
	if !v.mayDescribeCluster() {
		return nil, forbidden(v, acl.OnCluster(acl.Describe))
	}
	if _, exists := v.view.Mirror(name); len(v.view.Mirrors()) == 0 || name != "" && !exists {
		return nil, nil
	}
	resp, err := v.node.DescribeMirrors(v.Context(), name)
	if err != nil {
		return nil, err
	}
	return resp.Mirrors, nil
}

func mirrorState(s string) cell {
	if s == mirrorapi.Mirroring || s == mirrorapi.Promoted {
		return inState(severityOK, s)
	}
	return inState(severityWarning, s)
}

func showMirrors(v *visit) (string, any, error) {
	rows, err := describeMirrors(v, "")
	return "Mirrors", newList(v, "", "Mirrors", rows, func(m *mirrorapi.Mirror) string { return m.Name }, []column[mirrorapi.Mirror]{
		{name: "Mirror", render: func(m *mirrorapi.Mirror) cell { return linked(m.Name, link("mirrors", m.Name)) }},
		{name: "State", render: func(m *mirrorapi.Mirror) cell { return mirrorState(m.State) }},
		{name: "Source", class: "wide", render: func(m *mirrorapi.Mirror) cell { return text(*m.Settings.From) }},
		{name: "Topics", class: "n wide", render: func(m *mirrorapi.Mirror) cell { return text(number(m.Topics)) }},
		{name: "Lag", class: "n", render: func(m *mirrorapi.Mirror) cell { return numberOr(m.LagRecords, "–") }},
		{name: "Time lag", class: "n", render: func(m *mirrorapi.Mirror) cell { return text(mirrorapi.Seconds(m.LagSeconds)) }},
	}), err
}

type mirrorBody struct {
	mirrorapi.Mirror
	Status cell
	Synced string
	Table  *list[mirrorapi.Partition]
	Moved  *list[mirrorapi.Move]
}

// listMovedClients shows, for a mirror that forwards, which clients have moved and which are left.
func listMovedClients(v *visit, moves []mirrorapi.Move) *list[mirrorapi.Move] {
	groups := func(names []string) cell { return text(cmp.Or(display.Abbreviate(names), "–")) }
	return newList(v, "moves-", "Clients", moves, func(m *mirrorapi.Move) string { return m.Topic }, []column[mirrorapi.Move]{
		{name: "Topic", render: func(m *mirrorapi.Move) cell { return linked(m.Topic, link("topics", m.Topic)) }},
		{name: "Direct write", help: "When a producer last wrote to the source itself",
			render: func(m *mirrorapi.Move) cell { return text(mirrorapi.Ago(m.DirectSeconds)) }},
		{name: "Forwarded write", help: "When a producer last wrote through this cluster", class: "wide",
			render: func(m *mirrorapi.Move) cell { return text(mirrorapi.Ago(m.ForwardedSeconds)) }},
		{name: "Groups at the source", render: func(m *mirrorapi.Move) cell { return groups(m.GroupsAtSource) }},
		{name: "Groups here", class: "wide", render: func(m *mirrorapi.Move) cell { return groups(m.GroupsHere) }},
	})
}

func showMirror(v *visit) (string, any, error) {
	found, err := describeMirrors(v, v.PathValue("mirror"))
	if err != nil {
		return "", nil, err
	}
	if len(found) == 0 {
		return "", nil, &pageError{code: http.StatusNotFound, title: "Mirror not found", text: "This cluster has no mirror with that name."}
	}
	m := found[0]
	return m.Name, mirrorBody{m, mirrorState(m.State), mirrorapi.Seconds(m.SyncSeconds),
		newList(v, "", "Partitions", m.Partitions,
			func(p *mirrorapi.Partition) string { return p.Name() + " " + p.State },
			[]column[mirrorapi.Partition]{
				{name: "Partition", render: func(p *mirrorapi.Partition) cell { return linked(p.Name(), link("topics", p.Topic)) }},
				{name: "State", render: func(p *mirrorapi.Partition) cell { return mirrorState(p.State) }},
				{name: "End offset", class: "n wide", render: func(p *mirrorapi.Partition) cell { return numberOr(p.End, "–") }},
				{name: "Source end offset", class: "n wide", render: func(p *mirrorapi.Partition) cell { return numberOr(p.SourceEnd, "–") }},
				{
					name:   "Lag",
					class:  "n",
					sort:   "lag",
					by:     func(p *mirrorapi.Partition) int64 { return p.LagRecords },
					render: func(p *mirrorapi.Partition) cell { return numberOr(p.LagRecords, "–") },
				},
				{
					name:   "Time lag",
					help:   "Time since the copy had all of the source's records",
					class:  "n",
					render: func(p *mirrorapi.Partition) cell { return text(mirrorapi.Seconds(p.LagSeconds)) },
				},
			}), listMovedClients(v, m.Moves)}, nil
}

// mirrorTroubles lists the mirrors that would lose data in a failover, or have found late writes.
func mirrorTroubles(v *visit) (found []adminapi.Finding) {
	mirrors, err := describeMirrors(v, "")
	if err != nil {
		return []adminapi.Finding{{Severity: severityWarning, Where: "Mirrors", What: fmt.Sprintf("Their state is unknown: %v.", err)}}
	}
	for _, m := range mirrors {
		problems := m.Problems
		if m.State == mirrorapi.Paused {
			problems = append([]string{"Paused, so the copy is falling behind. Run " + shell.Barnabas("mirror resume", m.Name).Code()}, problems...)
		} else if len(problems) == 0 && m.LagSeconds > mirrorLagWarning {
			problems = []string{"The copy is " + mirrorapi.Seconds(m.LagSeconds) + " behind. Check the rate limit and the network"}
		}
		for _, p := range problems {
			found = append(found, adminapi.Finding{Severity: severityWarning, Where: "Mirror " + m.Name, What: p + "."})
		}
	}
	return found
}
