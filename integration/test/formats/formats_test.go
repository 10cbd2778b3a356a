package formats

import (
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/internal/testtool/releases"
)

// unversioned names the archives of the two formats before release 0.1.0 by their commits: the first, and the
// one with the rewritten metadata log. They have no transactions, users or metadata backup.
var unversioned = []string{"9270e5f9", "dea74e9d"}

// withoutJournal names the formats before the commit journal.
var withoutJournal = slices.Concat(unversioned, []string{"0.1.0", "0.2.0"})

func versions() (all []string) {
	for _, release := range releases.All() {
		all = append(all, release.Version)
	}
	return all
}

// forEachFormat runs a subtest for each format. The nodes mostly wait for their election timeouts, so several run
// at once even under -parallel=1, with which CI runs the tests that start processes.
func forEachFormat(t *testing.T, formats []string, test func(t *testing.T, format string)) {
	var running sync.WaitGroup
	slots := make(chan struct{}, 4)
	for _, format := range formats {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(format, func(t *testing.T) { test(t, format) })
		})
	}
	running.Wait()
}

func TestReleasedDataOpensAfterCleanStop(t *testing.T) {
	forEachFormat(t, slices.Concat(unversioned, versions(), migrated), func(t *testing.T, format string) {
		unpackSample(t, format, Stopped).checkUpgrade()
	})
}

func TestReleasedDataOpensAfterKill(t *testing.T) {
	forEachFormat(t, slices.Concat(unversioned, versions(), migrated), func(t *testing.T, format string) {
		s := unpackSample(t, format, Killed)
		if !slices.Contains(withoutJournal, format) {
			s.dropJournaledAppends()
		}
		s.checkUpgrade()
	})
}

// A node that has lost its Raft directory must get all metadata back from the release's backup.
func TestReleasedMetadataBackupsRecover(t *testing.T) {
	forEachFormat(t, slices.Concat(versions(), migrated), func(t *testing.T, format string) {
		s := unpackSample(t, format, Stopped)
		s.unpack(Backup)
		if err := os.Rename(filepath.Join(s.dataDir, "raft"), filepath.Join(s.dir, "lost")); err != nil {
			t.Fatal(err)
		}
		if out, err := fixture.RunCLI(t, "", "cluster", "recover", s.node.LogDirs()[0], "--from", filepath.Join(s.dir, Backup), "--yes"); err != nil {
			t.Fatal(out)
		}
		s.startAndRaiseLevel()
		s.repairSkippedMarker()
		s.compare()
	})
}
