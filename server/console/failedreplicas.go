package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/server/admin"
)

// groupFailedReplicas reports the replicas that failed for the same cause together, unless that is a
// reported disk fault. It drops their count, which a node reports separately for /readyz.
func groupFailedReplicas(reasons []admin.Reason) (out []admin.Reason) {
	type group struct {
		cause    string // without the partition's name, which paths contain
		example  string
		replicas []string
	}
	var groups []group
	for _, r := range reasons {
		if r.Name != display.ReasonReplicaFailed {
			out = append(out, r)
			continue
		}
		replica := cmp.Or(r.Subject, adminapi.OldReasonSubject(r.Detail))
		cause := strings.TrimPrefix(strings.ReplaceAll(r.Detail, replica, ""), ": ")
		i := slices.IndexFunc(groups, func(g group) bool { return g.cause == cause })
		if i < 0 {
			i, groups = len(groups), append(groups, group{cause: cause, example: r.Detail})
		}
		groups[i].replicas = append(groups[i].replicas, replica)
	}
	if len(groups) > 0 {
		out = slices.DeleteFunc(out, func(r admin.Reason) bool { return r.Name == display.ReasonLogs })
	}
	for _, g := range groups {
		explains := func(r admin.Reason) bool {
			return r.Name == display.ReasonDisk && strings.HasSuffix(r.Detail, ": "+g.cause)
		}
		if slices.ContainsFunc(out, explains) {
			continue
		}
		detail := g.example
		if others := g.replicas[1:]; len(others) > 0 {
			slices.Sort(others)
			detail = fmt.Sprintf("%s. The same applies to %s", strings.TrimSuffix(detail, "."), display.Abbreviate(others))
		}
		out = append(out, admin.Reason{Name: display.ReasonReplicaFailed, Detail: detail})
	}
	return out
}
