package groups

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/integration/rig/fixture"
	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/base/shell"
)

func TestSuggestedCommandsTakeNamesThatBeginWithADash(t *testing.T) {
	harness.Run(t, func(t *testing.T) {
		c := harness.Start(t, harness.Options{Nodes: 1})
		for _, step := range []struct {
			command shell.Command
			says    string
		}{
			{shell.Barnabas("topic create", "-t").With("--partitions", 1), "-t"},
			{shell.Barnabas("topic describe", "-t"), "-t"},
			{shell.Barnabas("topic trim", "-t:0").With("--to", 0).Flag("--dry-run"), "-t"},
			{shell.Barnabas("group reset-offsets", "--help").With("--topic", "-t").With("--to", "earliest").Flag("--yes"), "-t"},
			{shell.Barnabas("config set group", "--help", "legacy.sides=separate"), ""},
			{shell.Barnabas("group describe", "--help"), "Kafka side"},
			{shell.Barnabas("group explain", "--help").Flag("--no-lag"), "barnabas group join-sides -- --help"},
			{shell.Barnabas("group join-sides", "--help").Flag("--dry-run"), "-t"},
		} {
			words := strings.Fields(step.command.With("-b", c.Bootstrap()).String())
			out, err := fixture.RunCLI(t, "", words[1:]...)
			if err != nil || !strings.Contains(out, step.says) || strings.Contains(out, "Usage:") {
				t.Fatalf("%s: %v, want %q in:\n%s", step.command, err, step.says, out)
			}
		}
	})
}
