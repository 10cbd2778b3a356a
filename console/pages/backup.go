package pages

import (
	"strings"

	"github.com/barnabas-mq/barnabas/internal/archive/api"
	"github.com/barnabas-mq/barnabas/internal/display"
)

// backupReporter is implemented by a Node that supports object storage.
type backupReporter interface{ BackupStatus() api.Status }

// examineBackup adds the status of the backup, if one is configured, and its findings.
func (b *clusterBody) examineBackup(v *visit) {
	node, ok := v.node.(backupReporter)
	if !ok {
		return
	}
	s := node.BackupStatus()
	if s.State != api.Off {
		b.Backup = &s
	}
	if problem := s.Problem(); problem != "" {
		b.Troubles = append(b.Troubles, finding{severityWarning, "Backup", strings.TrimSuffix(problem, ".") + "."})
	}
	if n := s.RestoringPartitions; n > 0 {
		b.Troubles = append(b.Troubles, finding{severityError, "Restore", display.Count(n, "partition") +
			" unavailable until downloaded from the object store. Run the restore command again to see its progress."})
	}
}
