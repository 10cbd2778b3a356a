package console

import (
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi/backupapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/raftmeta/acl"
	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

var backupPage = page{"GET /backup", "backup", limitConcurrency(showBackup)}

// backupPause is the page's refresh interval in seconds. Each refresh is a request to the store.
const backupPause = 10

// examineBackup adds the status of the backup, if one is configured, and its findings.
func (b *clusterBody) examineBackup(v *visit) {
	s := v.node.BackupStatus()
	if s.State != backupapi.Off {
		b.Backup = &s
	}
	if problem := s.Problem(); problem != "" {
		b.Troubles = append(b.Troubles, adminapi.Finding{Severity: severityWarning, Where: "Backup", What: strings.TrimSuffix(problem, ".") + "."})
	}
	if n := s.RestoringPartitions; n > 0 {
		b.Troubles = append(b.Troubles, adminapi.Finding{Severity: severityError, Where: "Restore", What: display.Count(n, "partition") +
			" unavailable until downloaded from the object store. Run the restore command again to see its progress."})
	}
}

type backupBody struct {
	Status           backupapi.Status
	Off              bool
	Points           *list[backupapi.Point] // newest first
	Warnings         []string               // about the listing
	ListError        error
	Tiered, Excluded *list[storedTopic]
}

type storedTopic struct {
	name  string
	bytes int64 // of its tiered records
}

// showBackup is the equivalent of `barnabas backup list`. What the metadata knows is shown even if
// the store is down.
func showBackup(v *visit) (string, any, error) {
	if !v.mayDescribeCluster() {
		return "", nil, forbidden(v, acl.OnCluster(acl.Describe))
	}
	v.minPause = backupPause
	b := &backupBody{Status: v.node.BackupStatus()}
	b.Off = b.Status.State == backupapi.Off
	b.listTopics(v)
	b.listPoints(v)
	return "Backup", b, nil
}

func (b *backupBody) listTopics(v *visit) {
	var tiered, excluded []storedTopic
	for t := range v.view.Topics {
		switch {
		case !v.may(acl.Describe, acl.Topic, t.Name):
		case v.view.ExcludedFromBackup(t.Name):
			excluded = append(excluded, storedTopic{name: t.Name})
		case isTiered(v, t):
			row := storedTopic{name: t.Name}
			for n := range t.Partitions {
				row.bytes += tieredBytes(v, t, n)
			}
			tiered = append(tiered, row)
		}
	}
	name := func(t *storedTopic) string { return t.name }
	columns := []column[storedTopic]{
		{name: "Topic", render: func(t *storedTopic) cell { return linked(t.name, link("topics", t.name)) }},
		{name: "Tiered size", help: tieredSizeHelp, class: "n", sort: "size", by: func(t *storedTopic) int64 { return t.bytes },
			render: func(t *storedTopic) cell { return text(display.Bytes(t.bytes)) }},
	}
	b.Tiered = newList(v, "tiered-", "Tiered topics", tiered, name, columns)
	b.Excluded = newList(v, "excluded-", "Excluded topics", excluded, name, columns[:1])
}

func (b *backupBody) listPoints(v *visit) {
	var points []backupapi.Point
	if !b.Off {
		resp, err := v.node.RecoveryPoints(v.Context())
		if b.ListError = err; err == nil {
			points, b.Warnings = slices.Clone(resp.Points), resp.Warnings
		}
	}
	slices.Reverse(points)
	at := func(p *backupapi.Point) string { return p.Time.UTC().Format(time.DateTime) }
	b.Points = newList(v, "", "Recovery points", points, func(p *backupapi.Point) string { return p.Name + " " + at(p) }, []column[backupapi.Point]{
		{name: "Point", help: "The value for --at in a restore", render: func(p *backupapi.Point) cell { return text(p.Name) }},
		{name: "State", render: func(p *backupapi.Point) cell {
			if p.Partial {
				return inState(severityWarning, "Partial")
			}
			return inState(severityOK, "Complete")
		}},
		{name: "Time (UTC)", class: "wide", render: func(p *backupapi.Point) cell { return text(at(p)) }},
		{name: "Age", class: "n", render: func(p *backupapi.Point) cell { return text(v.since(p.Time.UnixMilli())) }},
	})
}

const tieredSizeHelp = "Records in the object store, counted once. The newest may also be on disk."

func isTiered(v *visit, t *state.Topic) bool { return v.view.Tiered(t.Name) || v.view.HasTiers(t.ID) }

func tieredBytes(v *visit, t *state.Topic, partition int32) int64 {
	if row, ok := v.view.Tier(t.ID, partition); ok && row.Start < row.End {
		return row.Bytes
	}
	return 0
}
