package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
)

func (a *app) configCommand() *cobra.Command {
	return group("config", "Manage the configuration of topics, groups, brokers and client metrics",
		a.configGet(),
		a.configSet(),
		a.configUnset(),
		a.configList(),
	)
}

const setHelp = `Change dynamic configuration without a restart.

For brokers, this sets topic defaults such as log.retention.ms, on one broker (by ID) or cluster-wide ("all"). Other broker
settings belong in the configuration file.

client-metrics defines a subscription to client metrics (KIP-714), which each broker exposes at /metrics. Its keys are metrics
(name prefixes, or * for all), interval.ms (push interval) and match (client selector). Unsetting all keys deletes the subscription.`

func (a *app) configSet() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:   "set KIND NAME KEY=VALUE...",
		Short: "Change settings of a topic, a group, a broker or client metrics",
		Args:  cobra.MinimumNArgs(3),
		Long:  setHelp + lossHelp,
		Example: "  barnabas config set topic orders max.message.bytes=4194304 min.insync.replicas=2\n" +
			"  barnabas config set group billing consumer.session.timeout.ms=20000\n" +
			"  barnabas config set broker all log.retention.ms=86400000\n" +
			"  barnabas config set client-metrics slow-orders metrics=org.apache.kafka.producer. interval.ms=60000 match=client_id=orders-.*",
		ValidArgs: resourceKinds,
		RunE: func(cmd *cobra.Command, args []string) error {
			var changes []kmsg.IncrementalAlterConfigsRequestResourceConfig
			for _, kv := range args[2:] {
				k, v, ok := strings.Cut(kv, "=")
				if !ok || k == "" {
					return usagef("%q is not key=value", kv)
				}
				changes = append(changes, kmsg.IncrementalAlterConfigsRequestResourceConfig{
					Op:    kmsg.IncrementalAlterConfigOpSet,
					Name:  k,
					Value: &v,
				})
			}
			return alterConfig(cmd, a.out, b, args, changes)
		},
	}
	b.AddFlags(cmd)
	return cmd
}

func (a *app) configUnset() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:       "unset KIND NAME KEY...",
		Short:     "Reset settings of a topic, a group, a broker or client metrics to their defaults",
		Args:      cobra.MinimumNArgs(3),
		Long:      "Reset settings of a topic, a group, a broker or client metrics to their defaults." + lossHelp,
		Example:   "  barnabas config unset topic orders max.message.bytes",
		ValidArgs: resourceKinds,
		RunE: func(cmd *cobra.Command, args []string) error {
			var changes []kmsg.IncrementalAlterConfigsRequestResourceConfig
			for _, k := range args[2:] {
				changes = append(changes, kmsg.IncrementalAlterConfigsRequestResourceConfig{
					Op:   kmsg.IncrementalAlterConfigOpDelete,
					Name: k,
				})
			}
			return alterConfig(cmd, a.out, b, args, changes)
		},
	}
	b.AddFlags(cmd)
	return cmd
}

// resourceTypes maps the KIND argument to the resource types that have dynamic configuration.
var resourceTypes = map[string]kmsg.ConfigResourceType{"topic": kmsg.ConfigResourceTypeTopic, "group": kmsg.ConfigResourceTypeGroupConfig,
	"broker": kmsg.ConfigResourceTypeBroker, "client-metrics": kmsg.ConfigResourceTypeClientMetrics}

var resourceKinds = slices.Sorted(maps.Keys(resourceTypes))

// allBrokers is the NAME of the cluster-wide broker defaults, which is "" in the protocol.
const allBrokers = "all"

// configClient parses the arguments KIND [NAME] and returns a client with the protocol's resource
// type and name.
func configClient(ctx context.Context, b *connect.Brokers, args []string) (cl *kgo.Client, kind kmsg.ConfigResourceType, name string, err error) {
	kind, known := resourceTypes[args[0]]
	if !known {
		return nil, 0, "", usagef("%q is not one of %s", args[0], strings.Join(resourceKinds, ", "))
	}
	if len(args) > 1 {
		name = args[1]
		if _, err := strconv.ParseInt(name, 10, 32); kind == kmsg.ConfigResourceTypeBroker && err != nil {
			if name != allBrokers {
				return nil, 0, "", usagef("%q is neither a broker ID nor %q", name, allBrokers)
			}
			name = ""
		}
	}
	cl, err = b.Client(ctx)
	return cl, kind, name, err
}

// alterConfig atomically applies changes to the resource of kind args[0] and name args[1].
func alterConfig(cmd *cobra.Command, printer *output.Printer, b connect.Brokers, args []string,
	changes []kmsg.IncrementalAlterConfigsRequestResourceConfig,
) error {
	cl, kind, name, err := configClient(cmd.Context(), &b, args)
	if err != nil {
		return err
	}
	defer cl.Close()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName, r.Configs = kind, name, changes
	warnings := changeWarnings(cmd.Context(), cl, &r)
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{r}
	resp, err := req.RequestWith(cmd.Context(), cl)
	if err != nil {
		return fmt.Errorf("change configuration: %w", err)
	}
	var out []outcome
	for _, r := range resp.Resources {
		if r.ErrorCode == 0 {
			for _, warning := range warnings {
				fmt.Fprintln(printer.Stderr, "warning: "+warning)
			}
		}
		o := outcome{Name: cmp.Or(r.ResourceName, allBrokers)}
		if r.ResourceName == "" {
			o.note = " brokers' settings"
		}
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			o.Error = output.ErrorText(err, deref(r.ErrorMessage))
		}
		out = append(out, o)
	}
	if err := reportOutcomes(printer, "changed", out); err != nil {
		return err
	}
	if kind == kmsg.ConfigResourceTypeGroupConfig {
		warnOfIneffectiveAssignment(cmd.Context(), printer, cl, name, changes)
	}
	return nil
}

func deref(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func (a *app) configGet() *cobra.Command {
	var b connect.Brokers
	var all bool
	cmd := &cobra.Command{
		Use:       "get KIND NAME",
		Short:     "Show the configuration of a topic, a group, a broker or client metrics",
		Args:      cobra.ExactArgs(2),
		Example:   "  barnabas config get topic orders\n  barnabas config get broker 1 --all\n  barnabas config get broker all",
		ValidArgs: resourceKinds,
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, kind, name, err := configClient(cmd.Context(), &b, args)
			if err != nil {
				return err
			}
			defer cl.Close()
			req := kmsg.NewPtrDescribeConfigsRequest()
			r := kmsg.NewDescribeConfigsRequestResource()
			r.ResourceType, r.ResourceName = kind, name
			req.Resources, req.IncludeDocumentation = []kmsg.DescribeConfigsRequestResource{r}, true
			resp, err := req.RequestWith(cmd.Context(), cl)
			if err != nil {
				return fmt.Errorf("get configuration: %w", err)
			}
			return printConfigs(a.out, resp, all)
		},
	}
	b.AddFlags(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "include default values")
	return cmd
}

func (a *app) configList() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:       "list KIND",
		Short:     "List configurable resources: topics, groups, brokers or client metrics",
		Args:      cobra.ExactArgs(1),
		Example:   "  barnabas config list client-metrics",
		ValidArgs: resourceKinds,
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, kind, _, err := configClient(cmd.Context(), &b, args)
			if err != nil {
				return err
			}
			defer cl.Close()
			req := kmsg.NewPtrListConfigResourcesRequest()
			req.ResourceTypes = []int8{int8(kind)}
			resp, err := req.RequestWith(cmd.Context(), cl)
			if err == nil {
				err = kerr.ErrorForCode(resp.ErrorCode)
			}
			if err != nil {
				return fmt.Errorf("list configurations: %w", err)
			}
			names := []string{}
			for _, r := range resp.ConfigResources {
				names = append(names, r.Name)
			}
			if a.out.IsJSON() {
				return a.out.JSON(names)
			}
			rows := [][]string{{"NAME"}}
			for _, name := range names {
				rows = append(rows, []string{name})
			}
			return a.out.Table(rows)
		},
	}
	b.AddFlags(cmd)
	return cmd
}

// configInfo is one entry in the output of `config get`.
type configInfo struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"source"`
	About  string `json:"about,omitempty"` // the broker's documentation of the key
}

func printConfigs(out *output.Printer, resp *kmsg.DescribeConfigsResponse, all bool) error {
	infos := []configInfo{}
	for _, r := range resp.Resources {
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			return fmt.Errorf("%s: %s", cmp.Or(r.ResourceName, allBrokers), output.ErrorText(err, deref(r.ErrorMessage)))
		}
		for _, c := range r.Configs {
			source := c.Source.String()
			if !all && source == "DEFAULT_CONFIG" {
				continue
			}
			value := deref(c.Value)
			if c.IsSensitive {
				value = "(hidden)"
			}
			infos = append(infos, configInfo{c.Name, value, source, deref(c.Documentation)})
		}
	}
	if out.IsJSON() {
		return out.JSON(infos)
	}
	rows := [][]string{{"KEY", "VALUE", "SOURCE", "DESCRIPTION"}}
	for _, v := range infos {
		rows = append(rows, []string{v.Key, v.Value, v.Source, v.About})
	}
	return out.Table(rows)
}
