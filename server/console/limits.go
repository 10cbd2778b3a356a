package console

import (
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/server/doctor"
)

var limitsPage = page{"GET /limits", "limits", limitConcurrency(showLimits)}

func showLimits(v *visit) (string, any, error) {
	if !v.mayDescribeCluster() {
		return "", nil, forbidden(v, acl.OnCluster(acl.Describe))
	}
	searched := func(r *doctor.Limit) string { return r.Title + " " + r.Where + " " + r.LargestUsers() }
	limits := doctor.Limits(doctorReports(v.node.Reports(v.Context())))
	return "Limits", newList(v, "", "Limits", limits, searched, []column[doctor.Limit]{
		{name: "Resource", render: func(r *doctor.Limit) cell { return cell{{Text: r.Title, Help: r.Remedy}} }},
		{name: "Scope", render: func(r *doctor.Limit) cell { return text(r.Where) }},
		{name: "Used", class: "n", render: func(r *doctor.Limit) cell {
			if r.NearlyFull() {
				return inState(severityWarning, r.Usage())
			}
			return text(r.Usage())
		}},
		{name: "Largest users", render: func(r *doctor.Limit) cell { return text(r.LargestUsers()) }},
		{name: "Remedy", render: func(r *doctor.Limit) cell {
			if r.NearlyFull() {
				return text(r.Remedy)
			}
			return nil
		}},
	}), nil
}
