package releases

import (
	"fmt"
	"os"
	"regexp"
	"testing"
)

func TestTableAgreesWithChangelog(t *testing.T) {
	changelog, err := os.ReadFile("../../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	var previous Release
	for _, r := range All() {
		if len(r.Commit) != 40 || r.Level < previous.Level {
			t.Errorf("%+v needs a full commit hash, and at least the feature level of %+v", r, previous)
		}
		heading := fmt.Sprintf(`(?m)^## %s( \(\d{4}-\d\d-\d\d\))?\n\n.*[Cc]ommit %.8s, feature level %d\.`, regexp.QuoteMeta(r.Version), r.Commit, r.Level)
		if !regexp.MustCompile(heading).Match(changelog) {
			t.Errorf("CHANGELOG.md needs a section %s that begins with \"Commit %.8s, feature level %d.\"", r.Version, r.Commit, r.Level)
		}
		previous = r
	}
}
