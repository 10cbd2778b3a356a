package cli

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool/releases"
)

func TestVersionOfEachKindOfBuild(t *testing.T) {
	const dev = "1.3.0-dev"
	for _, c := range []struct{ declared, linked, recorded, version, commit string }{
		{dev, "", "", dev, ""},
		{dev, "unknown", "", dev, ""},
		{dev, "", "0123456789ab", dev + "+0123456789ab", "0123456789ab"},
		{dev, "5a20c002-dirty", "", dev + "+5a20c002-dirty", "5a20c002-dirty"},
		{dev, "v0.1.0-12-gabcdef01", "", dev + "+abcdef01", "abcdef01"},
		{dev, "v1.2.0", "0123456789ab", "v1.2.0", "0123456789ab"},
		{dev, "1.2.0+7.g0123456789ab", "", "1.2.0+7.g0123456789ab", "0123456789ab"},
		{"1.2.0", "v1.2.0", "0123456789ab", "1.2.0", "0123456789ab"},
		{"1.2.0", "1.2.0", "0123456789ab", "1.2.0", "0123456789ab"},
		{"1.2.0", "abcdef01", "", "1.2.0", "abcdef01"},
		{"1.2.0", "v1.1.0-12-gabcdef01", "", "1.2.0", "abcdef01"},
		{"1.2.0", "", "0123456789ab", "1.2.0", "0123456789ab"},
		{"1.2.0", "abcdef01-dirty", "", "1.2.0+abcdef01-dirty", "abcdef01-dirty"},
	} {
		if version, commit := buildOf(c.declared, c.linked, c.recorded); version != c.version || commit != c.commit {
			t.Errorf("%+v: got %q, %q", c, version, commit)
		}
	}
}

// Later commits must not claim to be a release.
func TestVersionIsNotYetReleased(t *testing.T) {
	for _, r := range releases.All() {
		if r.Version == strings.TrimSuffix(Version, "-dev") {
			t.Errorf("%s is released: set Version to the next one, as docs/dev/RELEASING.md describes", r.Version)
		}
	}
}

func TestReleaseVersion(t *testing.T) {
	for module, want := range map[string]string{"v0.3.0": "v0.3.0", "v0.3.0+dirty": "v0.3.0-dirty", "(devel)": "", "v0.2.1-0.20260131120000-0123456789ab": ""} {
		if got := releaseVersion(module); got != want {
			t.Errorf("%s: %q", module, got)
		}
	}
}
