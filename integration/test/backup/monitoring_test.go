package backup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

var backupFinding = regexp.MustCompile(`(ERROR|WARN\w*) +Backup.*`)

// checkDoctor requires a report of a healthy backup. It ignores other findings, such as a slow or
// nearly full disk, which depend on the machine.
func checkDoctor(report string) error {
	if finding := backupFinding.FindString(report); finding != "" {
		return errors.New(finding)
	}
	return match(report, `last recovery point \w+ old`)
}

func TestBackupIsMonitored(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := start(t, 1, newDirectory(t).settings(), manualRounds)
		c.createTopic(orders, tiered...)
		c.send(newRecords(orders, 30, 5000))
		c.backUp()
		eventually(t, func() error {
			report, _ := c.try("cluster doctor")
			return checkDoctor(report)
		})
		must(t, match(fixture.AdminText(t, c.Node(1).Admin, "/"), "(?i)recovery point"))

		exported := fixture.AdminText(t, c.Node(1).Admin, "/metrics")
		guides, err := fs.Glob(os.DirFS(testtool.Root(t)), "docs/guide/*.md")
		must(t, err)
		for _, path := range append(guides, "docs/monitoring/board.json", "docs/monitoring/alarms.yml") {
			for _, name := range fixture.ObjectStorageMetric.FindAllString(document(t, path), -1) {
				if match(exported, `\n`+name+`[ {]`) != nil {
					t.Errorf("%s: there is no metric %s", path, name)
				}
			}
		}
		fixture.WantContains(t, document(t, "docs/monitoring/alarms.yml"), "barnabas_backup_age_seconds")
	})
}

func document(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(testtool.Root(t), path))
	must(t, err)
	return string(text)
}
