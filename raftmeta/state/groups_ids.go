package state

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// A group's ID is what Kafka clients send, and its name is what the metadata stores. The two are equal, except for
// the IDs that cannot be keys or znode names: the empty one, and those with a NUL. Such a group's name is an alias.
//
// Apply treats an alias like any other name, so aliases need no feature level. Code that reads or writes Kafka's
// protocol or records converts with GroupName and GroupID. Everything else, including metrics, the console and the
// ZooKeeper tree, shows the name.

// AliasImportLevel is the lowest feature level at which a migration has imported the groups with an alias.
const AliasImportLevel = release012Level

// aliasPrefix precedes the escaped ID in an alias.
const aliasPrefix = "__group_id="

var (
	aliasEscaper   = strings.NewReplacer("\x00", "%00", "%", "%25")
	aliasUnescaper = strings.NewReplacer("%00", "\x00", "%25", "%")
)

// GroupName returns the name of the group with an ID. It returns an alias unchanged, so tools can use that in
// place of the ID.
func GroupName(groupID string) string {
	if groupID != "" && !strings.Contains(groupID, "\x00") {
		return groupID
	}
	return aliasPrefix + aliasEscaper.Replace(groupID)
}

// GroupID returns the ID of the group with a name. It is the inverse of GroupName.
func GroupID(name string) string {
	escaped, hasPrefix := strings.CutPrefix(name, aliasPrefix)
	if !hasPrefix {
		return name
	}
	if groupID := aliasUnescaper.Replace(escaped); GroupName(groupID) == name {
		return groupID
	}
	return name // an ordinary ID that begins like an alias
}

// MaxText is the longest string in bytes that all Kafka protocol versions can encode. Older ones
// use an int16 length.
const MaxText = 1<<15 - 1

// ValidGroupID reports why a group cannot be stored under the name g, or "". Kafka takes any text: see GroupName.
func ValidGroupID(g string) string {
	switch {
	case g == "":
		return "group id is empty"
	case len(g) > MaxText:
		return fmt.Sprintf("group id has %d bytes, at most %d are allowed", len(g), MaxText)
	case strings.IndexByte(g, 0) >= 0 || !utf8.ValidString(g):
		return "group id is no text"
	}
	return ""
}
