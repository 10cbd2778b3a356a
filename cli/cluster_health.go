package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
)

const healthHelp = `Print the result of one node's health check, with its reasons. Exits with status 1 if the check fails.

The default is /healthz, which fails for any problem that needs attention. Unlike "cluster doctor", the command needs neither
credentials nor a quorum.`

// healthReport is the response of /healthz?verbose or /readyz.
type healthReport struct {
	Healthy *bool `json:"healthy,omitempty"`
	Ready   *bool `json:"ready,omitempty"`
	Reasons []struct {
		Name    string `json:"name"`
		Detail  string `json:"detail"`
		Subject string `json:"subject,omitempty"`
	} `json:"reasons"`

	passed bool
}

func (a *app) clusterHealth() *cobra.Command {
	var admin connect.AdminPort
	var ready, inSync bool
	cmd := &cobra.Command{
		Use:     "health",
		Short:   "Show why one node is unhealthy or not ready",
		Long:    healthHelp,
		Args:    cobra.NoArgs,
		Example: "  barnabas cluster health\n  barnabas cluster health --insync -a kafka2:8080",
		RunE: func(cmd *cobra.Command, _ []string) error {
			path, condition := "/healthz?verbose", "healthy"
			if inSync {
				path, condition = "/readyz?insync", "ready and in sync"
			} else if ready {
				path, condition = "/readyz", "ready"
			}
			report, err := checkHealth(cmd.Context(), &admin, path)
			if err != nil {
				return err
			}
			text := ""
			for _, r := range report.Reasons {
				text += output.Escape(r.Name+": "+r.Detail) + "\n"
			}
			if report.passed {
				text += "the node is " + condition + "\n"
			}
			if err := a.out.Result(report, "%s", text); err != nil || report.passed {
				return err
			}
			return fmt.Errorf("the node is not %s", condition)
		},
	}
	admin.AddFlags(cmd, "admin address of the node")
	cmd.Flags().BoolVar(&ready, "ready", false, "check only that the node serves clients (/readyz)")
	cmd.Flags().BoolVar(&inSync, "insync", false,
		"check that this node is ready and in sync, as after its restart; other nodes may be down (/readyz?insync)")
	return cmd
}

// checkHealth runs a health check. It accepts only one address, since another node's result would mislead.
func checkHealth(ctx context.Context, p *connect.AdminPort, path string) (report healthReport, err error) {
	const command = "health check"
	if len(cmdline.SplitList(p.List)) != 1 || len(cmdline.SplitList(p.Brokers)) > 1 {
		return report, usagef("a health check concerns one node: name it with --admin host:port")
	}
	who, err := p.Prepare(ctx)
	if err != nil {
		return report, err
	}
	who.Account = connect.Account{TLS: who.TLS} // the checks are public
	ctx, cancel := context.WithTimeout(ctx, 2*connect.ResponseTimeout)
	defer cancel()
	err = who.Call(ctx, http.MethodGet, command, p.List, path, nil, func(ok bool, from io.Reader) error {
		if json.NewDecoder(from).Decode(&report) != nil || report.Healthy == nil && report.Ready == nil {
			return connect.NotAdmin(command, p.List)
		}
		report.passed = ok
		return nil
	})
	return report, err
}
