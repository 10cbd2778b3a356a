package zkdata

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/migrate/filefault"
)

// probes are the operations whose failure os.RemoveAll ignores.
var probes = []string{`(open|list) .*/barnabas-rollback`}

func TestFailedStageCanBeUndoneOrRepeated(t *testing.T) {
	filefault.Plan{Tolerated: probes}.Each(t, func(t *testing.T, fault *filefault.Fault) {
		s := oldServer(t)
		before := listing(t, s)
		snapshot := Encode(sampleTree())
		must(t, s.Stage(&Snapshot{Zxid: 1 << 32})) // of an aborted attempt
		err := fault.During(func() error { return s.Stage(snapshot) })
		if err != nil {
			must(t, s.Unstage())
			if got := listing(t, s); !slices.Equal(got, before) {
				t.Fatalf("got %v, want %v", got, before)
			}
			must(t, s.Stage(snapshot))
		}
		must(t, s.Install(newZxid))
		expectInstalled(t, s)
	})
}

func TestFailedInstallLeavesTheOldDataOrTheSnapshot(t *testing.T) {
	// A later step would report a lasting failure even if an earlier one had ignored it.
	plan := filefault.Plan{Transient: true, Tolerated: append([]string{`remove .*`}, probes...)}
	plan.Each(t, func(t *testing.T, fault *filefault.Fault) {
		s := oldServer(t)
		must(t, s.Stage(Encode(sampleTree())))
		err := fault.During(func() error { return s.Install(newZxid) })
		files := listing(t, s)
		inPlace := func(file string) bool { return slices.Contains(files, file) }
		hasSnapshot := inPlace("snapshot.7d000000001")
		oldData := []bool{inPlace("snapshot.100000005=old"), inPlace("snapshot.2.gz=old"), inPlace("log.100000001=old")}
		if !hasSnapshot && slices.Contains(oldData, false) {
			t.Fatalf("the server has lost data: %v", files)
		}
		isComplete := hasSnapshot && inPlace("acceptedEpoch=2000") && !slices.Contains(oldData, true)
		if inPlace("currentEpoch=2000") && !isComplete {
			t.Fatalf("the server could start with %v", files)
		}
		if err != nil {
			must(t, s.Install(newZxid))
		}
		expectInstalled(t, s)
	})
}

func TestRepeatedInstallReportsEachFailure(t *testing.T) {
	filefault.Plan{Tolerated: probes}.Each(t, func(t *testing.T, fault *filefault.Fault) {
		s := oldServer(t)
		must(t, errors.Join(s.Stage(Encode(sampleTree())), s.Install(newZxid)))
		_ = fault.During(func() error { return s.Install(newZxid) })
		expectInstalled(t, s)
	})
}

func TestStandaloneServerHasNoEpochsToSetAside(t *testing.T) {
	s := Server{t.TempDir()}
	must(t, os.Mkdir(filepath.Join(s[0], versionDir), 0o755))
	must(t, errors.Join(s.Stage(Encode(sampleTree())), s.Install(newZxid)))
	if got := strings.Join(listing(t, s), " "); got != "acceptedEpoch=2000 currentEpoch=2000 snapshot.7d000000001" {
		t.Errorf("got %s", got)
	}
}
