package cli

import "testing"

func TestVersionOfEachKindOfBuild(t *testing.T) {
	for _, c := range []struct{ linked, recorded, version, commit string }{
		{"", "", Version, ""},
		{"unknown", "", Version, ""},
		{"", "0123456789ab", Version + "+0123456789ab", "0123456789ab"},
		{"5a20c002-dirty", "", Version + "+5a20c002-dirty", "5a20c002-dirty"},
		{"v0.1.0-12-gabcdef01", "", Version + "+abcdef01", "abcdef01"},
		{"v1.2.0", "0123456789ab", "v1.2.0", "0123456789ab"},
		{"1.2.0+7.g0123456789ab", "", "1.2.0+7.g0123456789ab", "0123456789ab"},
	} {
		if version, commit := buildOf(c.linked, c.recorded); version != c.version || commit != c.commit {
			t.Errorf("%+v: got %q, %q", c, version, commit)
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
