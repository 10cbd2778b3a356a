package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/cluster/adminapi"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

const (
	clockMayDiffer = time.Second
	enoughFiles    = 4096
)

// addAboutNodes is add for a finding that names no topic, group, user or client.
func (a *advice) addAboutNodes(severity, where, format string, args ...any) {
	a.all = append(a.all, adminapi.NodeFinding(severity, where, fmt.Sprintf(format, args...)))
}

// brokers looks at configuration, disks, clocks and limits.
func (a *advice) brokers(reports []Report) {
	for _, r := range reports {
		where := fmt.Sprintf("Broker %d", r.Broker)
		if r.OldFiles != "" {
			a.add(adminapi.SeverityNote, where, "%s", r.OldFiles)
		}
		for _, finding := range slices.Concat(r.Withheld, r.Uncleanable) {
			a.add(adminapi.SeverityWarning, where, "%s", finding)
		}
		for _, warning := range r.Warnings {
			a.add(adminapi.SeverityWarning, where, "configuration: %s.", strings.TrimSuffix(warning, "."))
		}
		for _, d := range r.Disks {
			if d.Total > 0 && d.Free > 0 && d.Free < d.Total/10 {
				a.addAboutNodes(adminapi.SeverityWarning, where, "%s has %s free of %s. Reduce retention (retention.bytes, retention.ms) or add a disk.",
					d.Dir, display.Bytes(d.Free), display.Bytes(d.Total))
			}
		}
		if r.Clock > 0 {
			brokerTime := time.UnixMilli(r.Clock)
			if ahead := brokerTime.Sub(a.ended); ahead > clockMayDiffer {
				a.addAboutNodes(adminapi.SeverityWarning, where, "Its clock is %s ahead of that of broker %d. "+
					"Synchronize both with NTP: record timestamps depend on it.",
					ahead.Round(time.Second), a.self)
			} else if behind := a.begun.Sub(brokerTime); behind > clockMayDiffer {
				a.addAboutNodes(adminapi.SeverityWarning, where, "Its clock is %s behind that of broker %d. "+
					"Synchronize both with NTP: record timestamps depend on it.",
					behind.Round(time.Second), a.self)
			}
		}
		if r.Files > 0 && r.Files < enoughFiles {
			a.addAboutNodes(adminapi.SeverityWarning, where, "The open file limit is %s, and each connection uses one file descriptor. "+
				"Raise it (ulimit -n, or LimitNOFILE= in the systemd unit).", display.Thousands(int64(r.Files)))
		}
	}
}

// versions reports an incomplete upgrade.
func (a *advice) versions() {
	builds := map[string][]string{}                // broker IDs by version
	level := uint32(0)                             // the highest feature level that all brokers support
	for i, b := range a.view.RegisteredBrokers() { // includes offline brokers, which must support the level to rejoin
		if b.Directory != "" { // else a migration left it out, and it has never run
			builds[b.Build] = append(builds[b.Build], fmt.Sprint(b.ID))
		}
		if i == 0 || b.MaxLevel < level {
			level = b.MaxLevel
		}
	}
	if len(builds) > 1 {
		var each []string
		for build, of := range builds {
			each = append(each, fmt.Sprintf("%s on %s", build, strings.Join(of, ", ")))
		}
		slices.Sort(each)
		a.addAboutNodes(adminapi.SeverityWarning, "Versions", "Brokers run different versions: %s. Complete the upgrade.", strings.Join(each, "; "))
	}
	if level > a.view.Level() {
		a.addAboutNodes(adminapi.SeverityNote, "Versions", "All brokers support feature level %d, and the cluster is at %d. "+
			"Run `barnabas cluster level` to enable the new features. This rules out a downgrade.",
			level, a.view.Level())
	}
}
