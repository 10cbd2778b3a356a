package console

import (
	"cmp"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	keys "github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// This file handles the form of the records page (records.go). The query parameter from says where to start:
// newest, oldest, offset or time. For the last two, at holds the offset or the time.

// resolvePosition makes the parameters from and at agree, so that the one that the visitor changed applies. The
// parameter shown has both as the form showed them.
func resolvePosition(q url.Values) {
	from, at := cmp.Or(q.Get("from"), "newest"), strings.TrimSpace(q.Get("at"))
	shownFrom, shownAt, isFromForm := strings.Cut(q.Get("shown"), ":")
	q.Del("shown")
	takesNoPosition := from == "newest" || from == "oldest"
	keptFrom, keptAt := isFromForm && from == shownFrom, isFromForm && at == shownAt
	switch {
	case takesNoPosition && keptAt, takesNoPosition && at == "":
		q.Del("at")
	case keptFrom && at == "":
		q.Del("from")
	case takesNoPosition, keptFrom && !keptAt:
		q.Set("from", kindOfPosition(at))
	}
}

func kindOfPosition(at string) string {
	if _, err := strconv.ParseInt(at, 10, 64); err == nil {
		return "offset"
	}
	return "time"
}

// HasOptions reports whether the form must show its less common fields, because one of them is in use.
func (b *recordsBody) HasOptions() bool {
	searchesAll := b.Filtered() && b.From == "oldest"
	hasPosition := b.From != "newest" && !searchesAll
	return hasPosition || b.As != "auto" || b.In != "any" || b.Name != "" || b.Match != "contains" || b.IgnoreCase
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
	ago, err := keys.ParseDuration(entered)
	if err == nil {
		return ago.String()
	}
	at, _ := parseTime(entered, time.Time{})
	return at.Format(time.RFC3339Nano)
}
