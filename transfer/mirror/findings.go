package mirror

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/transfer/source"
)

// findings maps a message to the topics, partitions or groups that it is about. A round collects problems, which
// prevent a promotion, and notes, which only warn.
type findings map[string][]string

func (f findings) add(subject, message string) { f[message] = append(f[message], subject) }

func (f findings) check(subject string, err error) {
	if err != nil {
		f.add(subject, err.Error())
	}
}

// lines returns one line per message, up to a limit.
func (f findings) lines() (lines []string) {
	for message, subjects := range f {
		limit := 5
		if strings.HasSuffix(message, source.ErrGroupDenied.Error()) { // no other command lists these
			limit = 1000
		}
		lines = append(lines, strings.Join(display.Shorten(slices.Compact(slices.Sorted(slices.Values(subjects))), limit), ", ")+": "+message)
	}
	slices.Sort(lines)
	return display.Shorten(lines, 20)
}

// explain adds the remedy to an error in connecting to a source.
func explain(err error) error {
	switch {
	case source.IsAuthError(err):
		return fmt.Errorf("authentication at the source failed (%w): supply valid credentials with --from-config", err)
	case errors.Is(err, source.ErrOtherCluster):
		return fmt.Errorf("%w: correct --from, or create another mirror for that cluster", err)
	}
	return fmt.Errorf("cannot reach the source (%w): check --from, the network, and the TLS and SASL settings of --from-config", err)
}
