package original

import (
	"slices"
	"testing"

	"github.com/barnabas-mq/barnabas/transfer/migrate/filefault"
)

// A verification that overlooked a failed read would approve an incomplete copy.
func TestEachFailedReadIsReported(t *testing.T) {
	filefault.Plan{Spared: []string{`stat .*-checkpoint`}, Transient: true}.Each(t, func(t *testing.T, fault *filefault.Fault) {
		dir := logDirWith(t, 0, map[string][]byte{"0.log": slices.Concat(batch(t, 0, 7, commit(1, "g", 1)), abortMarker(t, 1, 7))})
		_ = fault.During(func() error {
			dirs, err := OpenDirs([]string{dir})
			if err != nil {
				return err
			}
			l, err := dirs.Log("a-0", nil)
			if err != nil {
				return err
			}
			_, _, err = l.Commits(t.Context())
			if err != nil {
				return err
			}
			_, err = l.NewestBelow(t.Context(), 2, false)
			return err
		})
	})
}
