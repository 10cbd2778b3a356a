package console

import (
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/server/doctor"
)

// addWarnings adds the risks that need action. A cluster that has any is not called healthy, unless they concern
// only clients that it may not have (doctor.WhereCertificates).
func (b *clusterBody) addWarnings(risks []adminapi.Finding) {
	b.Warnings = slices.DeleteFunc(risks, func(f adminapi.Finding) bool { return f.Severity == adminapi.SeverityNote })
	isAtRisk := slices.ContainsFunc(b.Warnings, func(f adminapi.Finding) bool { return f.Where != doctor.WhereCertificates })
	if isAtRisk && len(b.Troubles) == 0 {
		b.Severity = severityWarning
		b.Verdict = "The cluster is serving, with " + display.Count(len(b.Warnings), "warning")
	}
	rows := mergeWarnings(b.Warnings)
	b.WarningRows, b.HasMoreWarnings = rows[:min(len(rows), maxWarnings)], len(rows) > maxWarnings
}

// maxWarnings keeps the page small, because every group can have a warning.
const maxWarnings = 10

// warningRow is a warning, with those that brokers repeat it with.
type warningRow struct {
	First   adminapi.Finding   // its Where names all brokers that report the same text
	Similar []adminapi.Finding // differ from First in paths or numbers
}

// particulars matches the words in which the same warning differs between brokers.
var particulars = lazyregexp.New(`\S*[/0-9]\S*`)

// mergeWarnings gives a warning one row, however many brokers report it.
func mergeWarnings(all []adminapi.Finding) (rows []warningRow) {
	rowOf := map[string]int{}
	for _, f := range all {
		broker, isOfBroker := strings.CutPrefix(f.Where, "Broker ")
		if !isOfBroker {
			rows = append(rows, warningRow{First: f})
			continue
		}
		kind := particulars.ReplaceAllString(f.What, "")
		i, isRepeated := rowOf[kind]
		switch {
		case !isRepeated:
			rowOf[kind], rows = len(rows), append(rows, warningRow{First: f})
		case rows[i].First.What == f.What:
			_, others, _ := strings.Cut(rows[i].First.Where, " ")
			rows[i].First.Where = "Brokers " + others + ", " + broker
		default:
			rows[i].Similar = append(rows[i].Similar, f)
		}
	}
	return rows
}
