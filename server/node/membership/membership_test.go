package membership

import (
	"strings"
	"testing"
)

func TestJoinRequestNeedsADirectoryID(t *testing.T) {
	if _, err := parseJoin(nil); err == nil || !strings.HasSuffix(err.Error(), "no directory ID") {
		t.Errorf("got %v", err)
	}
}
