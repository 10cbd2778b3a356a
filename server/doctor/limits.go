package doctor

import (
	"fmt"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/usage"
)

// Limit is a shared resource with its usage.
type Limit struct {
	usage.Limit
	Where string // "Broker N", or "Cluster" for a replicated resource
}

// Limits lists the brokers' shared resources. A replicated one appears once per distinct limit.
func Limits(reports []Report) (rows []Limit) {
	listed := map[string]bool{}
	for _, r := range reports {
		for _, l := range r.Limits {
			if key := fmt.Sprint(l.Resource, l.Max); !l.Replicated {
				rows = append(rows, Limit{l, fmt.Sprintf("Broker %d", r.Broker)})
			} else if !listed[key] {
				listed[key] = true
				rows = append(rows, Limit{l, "Cluster"})
			}
		}
	}
	return rows
}

func (r *Limit) amount(n int) string {
	if r.Bytes {
		return display.Bytes(int64(n))
	}
	return display.Thousands(int64(n))
}

// Usage returns the amount in use, and the limit if there is one.
func (r *Limit) Usage() string {
	if r.Max == 0 {
		return r.amount(r.Used)
	}
	return r.amount(r.Used) + " of " + r.amount(r.Max)
}

// LargestUsers lists who uses the most, with their amounts.
func (r *Limit) LargestUsers() string {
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
	for _, r := range Limits(reports) {
		if r.NearlyFull() {
			a.add(adminapi.SeverityWarning, r.Where, "%s use %s. Largest users: %s. %s", r.Title, r.Usage(), r.LargestUsers(), r.Remedy)
		}
	}
}
