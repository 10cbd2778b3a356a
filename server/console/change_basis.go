package console

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A preview can stay open for hours. Its plan's basis lists the facts that the visitor's decision rests on, and the
// form carries their digest. If they differ at confirmation, the visitor gets a new preview instead of the change.
// A basis must not follow a busy topic or group record by record, or nobody could confirm a change to one.

// basisField is the form field with the digest. A request without it did not come from a preview, and is not checked.
const basisField = "basis"

// Digest identifies the plan's basis.
func (p *plan) Digest() string { return strings.Trim(tag(fmt.Appendf(nil, "%#v", p.basis)), `"`) }

// isStale reports whether the form confirms a preview with another basis.
func (p *plan) isStale(s formValues) bool {
	previewed := s.get(basisField)
	return previewed != "" && previewed != p.Digest()
}

// magnitude reduces a count to its number of digits, for a basis. Zero has none.
func magnitude(n int64) int {
	if n == 0 {
		return 0
	}
	return len(strconv.FormatInt(n, 10))
}

// recentCommit is how long a group without members counts as in use after a commit.
const recentCommit = time.Minute

// groupBasis returns the basis of a change to a group's offsets. inUse means that the group has committed recently,
// in which case the basis has only the identity of its offsets and not their values.
func groupBasis(v *state.View, group string) (basis []any, inUse bool) {
	if g, ok := v.Group(group); ok {
		basis = append(basis, g.Version)
	}
	add := func(_ string, o *state.Offset) {
		basis = append(basis, o.Czxid)
		inUse = inUse || v.ClockMs()-o.CommittedMs < recentCommit.Milliseconds()
	}
	v.Offsets(group, func(topic string, o *state.Offset) bool { add(topic, o); return true })
	v.SeparateOffsets(group, add)
	if !inUse {
		collect := func(p state.Position) { basis = append(basis, p) }
		v.Positions(group, collect)
		v.SeparatePositions(group, collect)
	}
	return basis, inUse
}

const groupInUse = "The group has no members, but its offsets were committed within the last minute. " +
	"An application that assigns its own partitions may still be using it."

// credentialsBasis returns the basis of a change to a user's password.
func credentialsBasis(v *state.View, user string) []any {
	if row, ok := v.Config("users", state.ConfigName(user)); ok {
		return []any{row.Stat.Mzxid}
	}
	return nil
}
