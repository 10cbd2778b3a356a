package console

import "strings"

// groupMark precedes a group ID that cannot be a path segment by itself. Browsers resolve "." and ".." even
// if they are escaped, and the router does not match "/". A group ID is UTF-8, so none begins with the mark.
const groupMark = "\xff"

// groupSegment returns the path segment of a group's page, before escaping.
func groupSegment(group string) string {
	switch group {
	case ".", "..", "/":
		return groupMark + group
	}
	return group
}

// withGroupID reverses groupSegment in the path value "group" before it calls show.
func withGroupID(show func(*visit) (string, any, error)) func(*visit) (string, any, error) {
	return func(v *visit) (string, any, error) {
		v.SetPathValue("group", strings.TrimPrefix(v.PathValue("group"), groupMark))
		return show(v)
	}
}
