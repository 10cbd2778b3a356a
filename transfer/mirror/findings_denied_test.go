package mirror

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/source"
)

func TestDeniedGroupsAreAllNamed(t *testing.T) {
	for err, want := range map[error]bool{fmt.Errorf("%w, or else", source.ErrGroupDenied): true, errors.New("timeout"): false} {
		f := findings{}
		for n := range 10 {
			f.check(fmt.Sprint("g", n), err)
		}
		if line := f.lines()[0]; strings.Contains(line, "g9") != want {
			t.Error(line)
		}
	}
}
