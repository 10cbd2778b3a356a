package migrate

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool/synctest"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

func TestWritesAreSampledIfAnyDiskIsActive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		active, idle := t.TempDir(), t.TempDir()
		putFile(t, "x", active, "a-0", segment) // its time is later than the bubble's, so it counts as recent
		time.AfterFunc(writeSample/2, func() { putFile(t, strings.Repeat("x", 1001), active, "a-0", segment) })
		rates := measureWrites(t.Context(), []DirSpace{{Path: active}, {Path: idle}})
		expectEqual(t, rates[filepath.Join(active, "a-0")].BytesPerSecond, 1000/writeSample.Seconds())
	})
}

func TestForecastOffersOnlyWhatIsLeftToDo(t *testing.T) {
	for name, c := range map[string]struct {
		free           int64
		links          bool
		warns, advises bool
	}{
		"copies":              {free: 2000, warns: true, advises: true},
		"links":               {free: 2000, links: true, warns: true},
		"import does not fit": {free: 999}, // that is a blocker already
	} {
		t.Run(name, func(t *testing.T) {
			d := DirSpace{Path: t.TempDir(), NeededBytes: 1000, FreeBytes: c.free, LinkingSavesBytes: 1}
			r := CheckReport{Dirs: []DirSpace{d}, LinksOldSegments: c.links}
			r.forecastSpace(unlimitedGrowth(d, 1))
			expectEqual(t, len(r.Findings) > 0, c.warns)
			expectEqual(t, strings.Contains(r.Findings.String(), "--link-old-segments"), c.advises)
		})
	}
}

func TestCompactionOfCopiedSegmentsIsNotBlamedForAFullDisk(t *testing.T) {
	survey := kafkalog.DirSurvey{Source: t.TempDir(), NeededBytes: 200, Replicas: []kafkalog.ReplicaSurvey{{LinkingSaves: 500}}}
	budget := newSpaceBudget(nil)
	budget.available = func(string) (bytes, files int64) { return 100, -1 }
	var r CheckReport
	r.addSurveys([]kafkalog.DirSurvey{survey}, budget)
	r.warnOfCompaction([]kafkalog.DirSurvey{survey}, budget, func(string) bool { return true })
	expectFindings(t, r.Findings, "not enough disk space")
}
