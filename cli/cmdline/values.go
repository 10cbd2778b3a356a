package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// TopicList is a --topic flag that keeps every distinct value.
type TopicList []string

func (l *TopicList) String() string { return strings.Join(*l, ",") }
func (l *TopicList) Type() string   { return "string" }

func (l *TopicList) Set(value string) error {
	for _, topic := range SplitList(value) {
		if !slices.Contains(*l, topic) {
			*l = append(*l, topic)
		}
	}
	return nil
}

// SplitList splits a comma-separated list, and drops spaces and empty elements.
func SplitList(v string) []string {
	var out []string
	for s := range strings.SplitSeq(v, ",") {
		if s = strings.TrimSpace(s); s != "" {
			out = append(out, s)
		}
	}
	return out
}

// FlagValue returns the value of a flag, or "" if the command has no such flag.
func FlagValue(cmd *cobra.Command, name string) string {
	if f := cmd.Flag(name); f != nil {
		return f.Value.String()
	}
	return ""
}

// IsDryRun reports whether the command has --dry-run set.
func IsDryRun(cmd *cobra.Command) bool { return FlagValue(cmd, "dry-run") == "true" }
