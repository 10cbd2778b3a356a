package switchover

import (
	"slices"
	"strings"
	"testing"
)

// settleWithVersions runs the model without faults. A host without a version acts as release 0.11.0 does: it sends
// none, and does not see those of the others.
func settleWithVersions(w *model, versions ...string) {
	for i, h := range w.hosts {
		h.Version = versions[i]
	}
	for range 20 {
		for i, h := range w.hosts {
			for _, step := range normalSteps {
				if h.request != nil && versions[0] == "" {
					h.request.Version = ""
				}
				if h.response != nil && h.Version == "" {
					h.response.Version = ""
				}
				w.step(i, step)
			}
		}
	}
}

func TestMixOfReleasesAbortsBeforeThePause(t *testing.T) {
	for _, versions := range [][]string{
		{"0.12.0", "", "0.12.0"},
		{"0.12.0", "", ""},
		{"", "", "0.12.0"},
		{"0.12.0", "0.13.0", "0.12.0"},
	} {
		w := newModel(t)
		settleWithVersions(w, versions...)
		for _, h := range w.hosts {
			if h.Phase != Aborted || h.Paused || !strings.Contains(h.Reason, "copy the newer binary") {
				t.Errorf("versions %q: node %d ends with %+v", versions, h.Node, h.State)
			}
		}
	}
}

func TestHostsWithOneReleaseCommit(t *testing.T) {
	w := newModel(t)
	settleWithVersions(w, slices.Repeat([]string{"0.12.0"}, len(w.hosts))...)
	for _, h := range w.hosts {
		if h.Phase != Committed {
			t.Errorf("node %d ends with %+v", h.Node, h.State)
		}
	}
}
