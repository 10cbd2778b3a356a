package console

import (
	"fmt"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

var limitsPage = page{"GET /limits", "limits", limitConcurrency(showLimits)}

type limitRow struct {
	usage.Limit
	where string
}

// limitRows lists the brokers' shared resources. A replicated one appears once per distinct limit.
func limitRows(reports []Report) (rows []limitRow) {
	listed := map[string]bool{}
	for _, r := range reports {
		for _, l := range r.Limits {
			if key := fmt.Sprint(l.Resource, l.Max); !l.Replicated {
				rows = append(rows, limitRow{l, fmt.Sprintf("Broker %d", r.Broker)})
			} else if !listed[key] {
				listed[key] = true
				rows = append(rows, limitRow{l, "Cluster"})
			}
		}
	}
	return rows
}

func (r *limitRow) amount(n int) string {
	if r.Bytes {
		return inBytes(int64(n))
	}
	return number(n)
}

func (r *limitRow) used() string {
	if r.Max == 0 {
		return r.amount(r.Used)
	}
	return r.amount(r.Used) + " of " + r.amount(r.Max)
}

func (r *limitRow) users() string {
	if len(r.Users) == 0 {
		return "none stands out"
	}
	var each []string
	for _, u := range r.Users {
		each = append(each, fmt.Sprintf("%s (%s)", u.Name, r.amount(u.Amount)))
	}
	return strings.Join(each, "; ")
}

// limits reports the shared resources that are nearly full.
func (a *advice) limits(reports []Report) {
	for _, r := range limitRows(reports) {
		if r.NearlyFull() {
			a.add(severityWarning, r.where, "%s use %s. Largest users: %s. %s", r.Title, r.used(), r.users(), r.Remedy)
		}
	}
}

func showLimits(v *visit) (string, any, error) {
	if !v.mayDescribeCluster() {
		return "", nil, forbidden(v, acl.OnCluster(acl.Describe))
	}
	searched := func(r *limitRow) string { return r.Title + " " + r.where + " " + r.users() }
	return "Limits", newList(v, "", "Limits", limitRows(v.node.Reports(v.Context())), searched, []column[limitRow]{
		{name: "Resource", render: func(r *limitRow) cell { return cell{{Text: r.Title, Help: r.Remedy}} }},
		{name: "Scope", render: func(r *limitRow) cell { return text(r.where) }},
		{name: "Used", class: "n", render: func(r *limitRow) cell {
			if r.NearlyFull() {
				return inState(severityWarning, r.used())
			}
			return text(r.used())
		}},
		{name: "Largest users", render: func(r *limitRow) cell { return text(r.users()) }},
		{name: "Remedy", render: func(r *limitRow) cell {
			if r.NearlyFull() {
				return text(r.Remedy)
			}
			return nil
		}},
	}), nil
}
