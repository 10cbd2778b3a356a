package cli

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
)

func (a *app) quotaCommand() *cobra.Command {
	return group("quota", "Manage client quotas", a.quotaList(), a.quotaSet(), a.quotaUnset())
}

const quotaHelp = `A quota applies to a user, a client ID, a user and client ID, or an IP address. The name * sets the default.

Quotas are per second and per broker: producer_byte_rate and consumer_byte_rate limit bytes, request_percentage limits request
processing time (100 is one CPU), controller_mutation_rate limits partitions created and deleted, and connection_creation_rate
limits new connections from an IP address.`

func quotaEntityFlags(cmd *cobra.Command, w *request.Whose) {
	f := cmd.Flags()
	f.StringVar(&w.User, "user", "", "user that the quota applies to")
	f.StringVar(&w.ClientID, "client-id", "", "client ID that the quota applies to")
	f.StringVar(&w.IP, "ip", "", "IP address that the quota applies to")
}

func (a *app) quotaSet() *cobra.Command {
	var b connect.Brokers
	var w request.Whose
	cmd := &cobra.Command{
		Use:   "set KEY=VALUE...",
		Short: "Set quotas",
		Long:  "Set quotas.\n\n" + quotaHelp,
		Args:  cobra.MinimumNArgs(1),
		Example: "  barnabas quota set --client-id reports consumer_byte_rate=1048576\n" +
			"  barnabas quota set --user '*' request_percentage=50",
		RunE: func(cmd *cobra.Command, args []string) error {
			rates := map[string]*float64{}
			for _, kv := range args {
				key, value, _ := strings.Cut(kv, "=")
				rate, err := request.ParseRate(value)
				if err != nil {
					return usagef("%s: %w", key, err)
				}
				rates[key] = &rate
			}
			return alterQuotas(cmd, a.out, &b, w, rates)
		},
	}
	quotaEntityFlags(cmd, &w)
	b.AddFlags(cmd)
	return cmd
}

func (a *app) quotaUnset() *cobra.Command {
	var b connect.Brokers
	var w request.Whose
	cmd := &cobra.Command{
		Use:     "unset KEY...",
		Short:   "Remove quotas",
		Args:    cobra.MinimumNArgs(1),
		Example: "  barnabas quota unset --client-id reports consumer_byte_rate",
		RunE: func(cmd *cobra.Command, args []string) error {
			rates := map[string]*float64{}
			for _, key := range args {
				rates[key] = nil
			}
			return alterQuotas(cmd, a.out, &b, w, rates)
		},
	}
	quotaEntityFlags(cmd, &w)
	b.AddFlags(cmd)
	return cmd
}

func alterQuotas(cmd *cobra.Command, out *output.Printer, b *connect.Brokers, w request.Whose, rates map[string]*float64) error {
	req, err := w.Alter(rates)
	if err != nil {
		return Usage(err)
	}
	cl, err := b.Client(cmd.Context())
	if err != nil {
		return err
	}
	defer cl.Close()
	resp, err := req.RequestWith(cmd.Context(), cl)
	if err != nil {
		return fmt.Errorf("change quotas: %w", err)
	}
	for _, e := range resp.Entries {
		if err := kafkaError(e.ErrorCode, e.ErrorMessage); err != nil {
			return fmt.Errorf("change quotas: %w", err)
		}
	}
	return out.Result(map[string]bool{"changed": true}, "changed\n")
}

func (a *app) quotaList() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List quotas",
		Args:    cobra.NoArgs,
		Example: "  barnabas quota list",
		RunE: b.WithClient(func(cmd *cobra.Command, _ []string, cl *kgo.Client) error {
			resp, err := kmsg.NewPtrDescribeClientQuotasRequest().RequestWith(cmd.Context(), cl)
			if err == nil {
				err = kafkaError(resp.ErrorCode, resp.ErrorMessage)
			}
			if err != nil {
				return fmt.Errorf("list quotas: %w", err)
			}
			type entityQuotas struct {
				User     string             `json:"user,omitempty"`
				ClientID string             `json:"clientId,omitempty"`
				IP       string             `json:"ip,omitempty"`
				Rates    map[string]float64 `json:"rates"`
			}
			all, rows := []entityQuotas{}, [][]string{{"USER", "CLIENT ID", "ADDRESS", "QUOTA"}}
			for i := range resp.Entries {
				w := request.WhoseOf(&resp.Entries[i])
				v := entityQuotas{w.User, w.ClientID, w.IP, map[string]float64{}}
				for _, q := range resp.Entries[i].Values {
					v.Rates[q.Key] = q.Value
					rows = append(rows, []string{w.User, w.ClientID, w.IP, q.Key + "=" + strconv.FormatFloat(q.Value, 'f', -1, 64)})
				}
				all = append(all, v)
			}
			if a.out.IsJSON() {
				return a.out.JSON(all)
			}
			return a.out.Table(rows)
		}),
	}
	b.AddFlags(cmd)
	return cmd
}
