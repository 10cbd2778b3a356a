package pages

import (
	"time"

	"github.com/barnabas-mq/barnabas/internal/shell"
)

// HasOptions reports whether the form must show its less common fields, because one of them is in use.
func (b *recordsBody) HasOptions() bool {
	searchesAll := b.Filtered() && b.From == "oldest"
	hasPosition := b.From != "newest" && !searchesAll
	return hasPosition || b.As != "auto" || b.In != "any" || b.Name != "" || b.Match != "contains"
}

// Command returns the command that reads from the same position.
func (b *recordsBody) Command() shell.Command {
	command := shell.Barnabas("consume").With("--topic", b.Topic)
	if b.Partition != "" {
		command = command.With("--partition", b.Partition)
	}
	switch b.From {
	case "newest":
		return command.With("--last", maxRecords)
	case "offset":
		return command.With("--offset", b.At)
	case "time":
		return command.With("--offset", offsetArgument(b.At))
	}
	return command.With("--offset", "earliest")
}

// offsetArgument converts a valid time of the form, which is in UTC, for a command that assumes local time.
func offsetArgument(entered string) string {
	ago, err := time.ParseDuration(entered)
	if err == nil {
		return ago.String()
	}
	at, _ := parseTime(entered, time.Time{})
	return at.Format(time.RFC3339Nano)
}
