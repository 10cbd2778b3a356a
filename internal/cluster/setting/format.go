package setting

import "strings"

// MagicOf returns the message format that a value of message.format.version selects.
func MagicOf(version string) int8 {
	switch {
	case strings.HasPrefix(version, "0.8"), strings.HasPrefix(version, "0.9"):
		return 0
	case strings.HasPrefix(version, "0.10"):
		return 1
	}
	return 2
}
