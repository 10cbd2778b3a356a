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
type findings map[findingKey][]string

type findingKey struct {
	message     string
	groupDenied bool // the subjects are groups that the mirror may not read, which no other command lists
}

func (f findings) add(subject, message string) {
	key := findingKey{message: message}
	f[key] = append(f[key], subject)
}

// addError adds the message of err after a prefix.
func (f findings) addError(subject, prefix string, err error) {
	key := findingKey{message: prefix + err.Error(), groupDenied: errors.Is(err, source.ErrGroupDenied)}
	f[key] = append(f[key], subject)
}

func (f findings) check(subject string, err error) {
	if err != nil {
		f.addError(subject, "", err)
	}
}

// lines returns one line per message, up to a limit.
func (f findings) lines() (lines []string) {
	for key, subjects := range f {
		limit := 5
		if key.groupDenied {
			limit = 1000
		}
		lines = append(lines, strings.Join(display.Shorten(slices.Compact(slices.Sorted(slices.Values(subjects))), limit), ", ")+": "+key.message)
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
