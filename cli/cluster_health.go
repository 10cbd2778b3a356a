package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/spf13/cobra"
)

const healthHelp = `Print the result of one node's health check, with its reasons. Exits with status 1 if the check fails.

The default is /healthz, which fails for any problem that needs attention. Unlike "cluster doctor", the command needs neither
credentials nor a quorum.`

// healthReport is the response of /healthz?verbose or /readyz.
type healthReport struct {
	Healthy *bool `json:"healthy,omitempty"`
	Ready   *bool `json:"ready,omitempty"`
	Reasons []struct {
		Name   string `json:"name"`
		Detail string `json:"detail"`
	} `json:"reasons"`

	passed bool
}

func (a *app) clusterHealth() *cobra.Command {
	var admin adminPort
	var ready, inSync bool
	cmd := &cobra.Command{Use: "health", Short: "Show why one node is unhealthy or not ready", Long: healthHelp, Args: cobra.NoArgs,
		Example: "  barnabas cluster health\n  barnabas cluster health --insync -a kafka2:8080",
		RunE: func(cmd *cobra.Command, _ []string) error {
			path, condition := "/healthz?verbose", "healthy"
			if inSync {
				path, condition = "/readyz?insync", "ready and in sync"
			} else if ready {
				path, condition = "/readyz", "ready"
			}
			report, err := admin.health(cmd.Context(), path)
			if err != nil {
				return err
			}
			text := ""
			for _, r := range report.Reasons {
				text += escapeControls(r.Name+": "+r.Detail) + "\n"
			}
			if report.passed {
				text += "the node is " + condition + "\n"
			}
			if err := a.printResult(report, "%s", text); err != nil || report.passed {
				return err
			}
			return fmt.Errorf("the node is not %s", condition)
		}}
	admin.flag(cmd, "admin address of the node")
	cmd.Flags().BoolVar(&ready, "ready", false, "check only that the node serves clients (/readyz)")
	cmd.Flags().BoolVar(&inSync, "insync", false, "check that a rolling restart may continue with the next node (/readyz?insync)")
	return cmd
}

// health runs a health check. It accepts only one address, since another node's result would mislead.
func (p *adminPort) health(ctx context.Context, path string) (report healthReport, err error) {
	const command = "health check"
	if len(splitList(p.list)) != 1 || len(splitList(p.brokers)) > 1 {
		return report, usagef("a health check concerns one node: name it with --admin host:port")
	}
	who, err := p.prepare(ctx)
	if err != nil {
		return report, err
	}
	who.account = account{tls: who.tls} // the checks are public
	ctx, cancel := context.WithTimeout(ctx, 2*responseTimeout)
	defer cancel()
	err = who.callAdmin(ctx, http.MethodGet, command, p.list, path, nil, func(ok bool, from io.Reader) error {
		if json.NewDecoder(from).Decode(&report) != nil || report.Healthy == nil && report.Ready == nil {
			return notAdmin(command, p.list)
		}
		report.passed = ok
		return nil
	})
	return report, err
}
