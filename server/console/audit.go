package console

import (
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
	"github.com/barnabas-mq/barnabas/server/audit"
)

// This file shows the history of administrative changes.

var auditPage = page{"GET /changes", "audit", limitConcurrency(showAudit)}

const (
	// recentChanges is how many changes the page of a resource shows.
	recentChanges = 10
	// shownValues is how many values of a change a row shows.
	shownValues = 8
)

// auditBody is the data of the template "changes".
type auditBody struct {
	List    *list[adminapi.Change]
	Gaps    []string
	Older   string // URL of the whole list, if this is only its beginning
	Command string
}

func (v *visit) changesFor(f audit.Filter) adminapi.Changes {
	found := audit.Reader{View: v.view, May: func(need acl.Need) bool { return v.May(v.view, need) }}.List(f)
	found.Stale = v.node.LacksQuorum()
	return found
}

func parseAuditFilter(v *visit) (f audit.Filter, err error) {
	q := v.URL.Query()
	invalid := func(why string) error { return &pageError{http.StatusBadRequest, "Invalid filter", why} }
	for _, bound := range []struct {
		key string
		to  *time.Time
	}{{"since", &f.Since}, {"until", &f.Until}} {
		if q.Get(bound.key) == "" {
			continue
		}
		ms, ok := request.ParseTime(q.Get(bound.key), v.now.UTC())
		if !ok {
			return f, invalid(bound.key + " must be a time such as 2026-01-31T12:00:00Z, or a period such as 12h")
		}
		*bound.to = time.UnixMilli(ms)
	}
	if q.Has("limit") {
		f.Limit, err = strconv.Atoi(q.Get("limit"))
		if err != nil || f.Limit < 0 {
			return f, invalid("limit must be a number of changes, or 0 for all")
		}
	}
	if err := f.SetResource(q.Get("resource")); err != nil {
		return f, invalid(err.Error())
	}
	f.Principal = q.Get("principal")
	return f, nil
}

// listChanges serves `barnabas cluster changes`.
func listChanges(v *visit) (adminapi.Changes, error) {
	f, err := parseAuditFilter(v)
	if err != nil {
		return adminapi.Changes{}, err
	}
	return v.changesFor(f), nil
}

func showAudit(v *visit) (string, any, error) {
	f, err := parseAuditFilter(v)
	if err != nil {
		return "", nil, err
	}
	found := v.changesFor(f)
	searched := func(c *adminapi.Change) string {
		return c.Principal + " " + c.Address + " " + c.Client + " " + c.Port + " " + c.Action + " " + c.Subject() + " " + c.Values.String()
	}
	return "Changes", &auditBody{
		List:    newList(v, "", "Changes", found.Changes, searched, auditColumns),
		Gaps:    found.Gaps(f.Since),
		Command: changesCommand(v.URL.Query().Get("resource")),
	}, nil
}

// recentChangesOf returns the section of a topic's, group's or broker's page.
func recentChangesOf(v *visit, resourceType, name string) *auditBody {
	found := v.changesFor(audit.Filter{ResourceType: resourceType, Resource: name, Limit: recentChanges})
	resource := resourceType + ":" + name
	b := &auditBody{
		List:    &list[adminapi.Change]{Name: "Changes", Rows: found.Changes, All: len(found.Changes), To: len(found.Changes), columns: auditColumns},
		Gaps:    found.Gaps(time.Time{}),
		Command: changesCommand(resource),
	}
	if found.More > 0 {
		b.Older = "/changes?" + url.Values{"resource": {resource}}.Encode()
	}
	return b
}

func changesCommand(resource string) string {
	command := shell.Barnabas("cluster changes")
	if resource != "" {
		command = command.With("--resource", resource)
	}
	return command.String()
}

var auditColumns = []column[adminapi.Change]{
	{name: "Time", help: "In UTC", render: func(c *adminapi.Change) cell { return text(c.Time.Format(time.DateTime)) }},
	{name: "Author", help: "Seeing the author needs Describe on the cluster.", render: func(c *adminapi.Change) cell {
		return textOr(c.Principal, "hidden").and(c.Address)
	}},
	{name: "Port", class: "wide", render: func(c *adminapi.Change) cell { return text(c.Port).and(c.Client) }},
	{name: "Action", render: func(c *adminapi.Change) cell { return text(c.Action) }},
	{name: "Resource", class: "setting", render: func(c *adminapi.Change) cell {
		switch c.ResourceType {
		case state.AuditTopic:
			return linked(c.Subject(), link("topics", c.Resource))
		case state.AuditGroup:
			return linked(c.Subject(), link("groups", c.Resource))
		}
		return text(c.Subject())
	}},
	{name: "Old and new values", class: "setting", render: func(c *adminapi.Change) cell { return text(c.Summary(shownValues)) }},
}
