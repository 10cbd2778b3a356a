package cli

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/internal/tell"
)

const doctorHelp = `Say what is wrong with a cluster, and what could be better although nobody notices yet.

It looks at the brokers and who votes, at partitions, disks, clocks, limits, settings, versions and clients. It fails if clients notice
something now.`

type finding struct {
	Mood  string `json:"mood"` // bad: clients notice it; care: somebody should look; note: it may stay
	Where string `json:"where"`
	What  string `json:"what"`
}

func (a *app) clusterDoctor() *cobra.Command {
	var admin adminPort
	cmd := &cobra.Command{Use: "doctor", Short: "Say what is wrong, and what to change", Long: doctorHelp, Args: cobra.NoArgs,
		Example: "  barnabas cluster doctor -b kafka1:9092,kafka2:9092\n  barnabas cluster doctor -a kafka1:8080   # also when its Kafka port is closed",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var got struct {
				Brokers int       `json:"brokers"`
				Topics  int       `json:"topics"`
				Found   []finding `json:"found"`
			}
			err := admin.get(cmd.Context(), "cluster doctor", "/v1/checkup", &got)
			if errors.Is(err, errNotAdmin) {
				return fmt.Errorf("%w A node of an older build does not know this, nor does one with barnabas.console=false", err)
			} else if err != nil {
				return err
			}
			var wrong error
			if slices.ContainsFunc(got.Found, func(f finding) bool { return f.Mood == "bad" }) {
				wrong = errors.New("clients notice what is wrong")
			}
			if a.output == "json" {
				return errors.Join(a.json(got), wrong)
			}
			if len(got.Found) == 0 {
				a.printf("%s, %s: all is well\n", tell.Count(got.Brokers, "broker"), tell.Count(got.Topics, "topic"))
			}
			words := map[string]string{"bad": "WRONG", "care": "LOOK ", "note": "NOTE "}
			for _, f := range got.Found {
				a.printf("%s %s: %s\n", words[f.Mood], f.Where, f.What)
			}
			return wrong
		}}
	admin.flag(cmd, "admin ports of nodes, host:port,...")
	return a.watchable(cmd)
}
