package state

import "testing"

// The names are stored, so they must never change.
func TestEveryGroupIDHasAValidNameOfItsOwn(t *testing.T) {
	for groupID, want := range map[string]string{
		"":                "__group_id=",
		"\x00":            "__group_id=%00",
		"a\x00%00/":       "__group_id=a%00%2500/",
		"orders":          "orders",
		"%00":             "%00",
		"__group_id=a":    "__group_id=a",
		"__group_id=%25":  "__group_id=%25",
		"__group_id=%00%": "__group_id=%00%",
	} {
		name := GroupName(groupID)
		if name != want || GroupName(name) != name || GroupID(name) != groupID {
			t.Errorf("%q has the name %q, which belongs to %q; want %q", groupID, name, GroupID(name), want)
		}
		if why := ValidGroupID(name) + ValidPath(GroupDir(name)); why != "" {
			t.Errorf("%q: %s", groupID, why)
		}
	}
}
