package migrate

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/interop/zkclient"
	"github.com/barnabas-mq/barnabas/transfer/kafkalog"
)

func TestOldSegmentsAreLinkedOnlyIfNeeded(t *testing.T) {
	for _, c := range []struct {
		free, saves     int64
		requested, want bool
	}{
		{1200, 500, false, false},
		{1199, 500, false, true},
		{1199, 0, false, false},
		{-1, 500, false, false},
		{1200, 500, true, true},
	} {
		budget := newSpaceBudget(nil)
		budget.available = func(string) (bytes, files int64) { return c.free, -1 }
		survey := kafkalog.DirSurvey{Source: t.TempDir(), NeededBytes: 600, LinkingSaves: c.saves}
		surveys := []kafkalog.DirSurvey{survey, survey}
		linked := budget.planLinks(surveys, c.requested)
		if linked != c.want || (surveys[1].NeededBytes == 100) != c.want {
			t.Errorf("%+v: linked %t, %d bytes needed", c, linked, surveys[1].NeededBytes)
		}
	}
}

func TestLinkingIsRememberedAndExcludesEarlierReleases(t *testing.T) {
	h := hostIn(t, prepared)
	expectEqual(t, h.record.Version, 1)
	h.record.LinksOldSegments = true
	noError(t, h.enter(prepared))
	h = reopenHost(t, h.logDirs()...)
	expectEqual(t, h.record.Version, 3)
	expectEqual(t, h.mustLink(h.LinkOldSegments) && h.dirs()[0].LinkOld, true)
	noError(t, h.enter(rolledBack))
	expectEqual(t, h.mustLink(h.LinkOldSegments), false)
}

func TestCheckWarnsIfCompactionMayNotFit(t *testing.T) {
	surveys := []kafkalog.DirSurvey{{
		Source:   t.TempDir(),
		Replicas: []kafkalog.ReplicaSurvey{{Topic: "small", LinkingSaves: 10}, {Topic: "large", LinkingSaves: 500}},
	}}
	for compacted, warnings := range map[string]int{"small": 0, "large": 1} {
		budget := newSpaceBudget(nil)
		budget.available = func(string) (bytes, files int64) { return 100, -1 }
		r := CheckReport{LinksOldSegments: true}
		r.warnOfCompaction(surveys, budget, func(topic string) bool { return topic == compacted })
		expectEqual(t, len(r.Findings), warnings)
	}
}

func TestForecastCoversTheWholeFileSystem(t *testing.T) {
	d := DirSpace{Path: t.TempDir(), NeededBytes: 1e9, FreeBytes: 38e9}
	for rate, want := range map[float64]string{1e6: "lasts about 10 hours", 1e5: "lasts about 4 days", 0: "is unknown"} {
		r := CheckReport{Dirs: []DirSpace{d, d}}
		r.forecastSpace(unlimitedGrowth(d, rate))
		if warned := len(r.Findings) > 0; !strings.Contains(r.String(), want) || warned != (rate == 1e6) || r.Blockers() > 0 {
			t.Errorf("at %v bytes per second:\n%s", rate, &r)
		}
	}
}

func TestCheckGivesTheSpaceOfARebuiltBroker(t *testing.T) {
	survey := kafkalog.DirSurvey{Source: t.TempDir(), Replicas: []kafkalog.ReplicaSurvey{{RebuiltBytes: 1e9}, {RebuiltBytes: 2e9}}}
	for capacity, warnings := range map[int64]int{6e9: 0, 6e9 - 1: 1, -1: 0} {
		r := CheckReport{Dirs: make([]DirSpace, 2)}
		r.forecastRebuild([]kafkalog.DirSurvey{survey, survey}, func(string) int64 { return capacity })
		if len(r.Findings) != warnings || r.Blockers() > 0 || !strings.Contains(r.String(), "a rebuilt broker needs about 3.0 GB") {
			t.Errorf("with a disk of %d bytes:\n%s", capacity, &r)
		}
	}
}

func TestPredictedPauseIncludesTheLinks(t *testing.T) {
	r := ImportReport{source: &inspection{tree: &zkclient.Tree{}}}
	without := r.pauseCauses().total()
	r.Links = 10_000
	expectEqual(t, r.pauseCauses().total()-without, time.Second)
}
