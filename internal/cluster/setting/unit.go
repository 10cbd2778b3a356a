package setting

import "strings"

// Unit is the unit of a numeric setting, in the plural.
type Unit string

// The units that keys name.
const (
	Milliseconds Unit = "milliseconds"
	Bytes        Unit = "bytes"
)

// UnitOf returns the unit that a key ends in, or "" if it ends in none.
func UnitOf(key string) Unit {
	switch {
	case strings.HasSuffix(key, ".ms"):
		return Milliseconds
	case strings.HasSuffix(key, ".bytes"):
		return Bytes
	}
	return ""
}
