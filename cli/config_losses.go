package cli

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/internal/output"
	"github.com/barnabas-mq/barnabas/cli/internal/prompt"
	"github.com/barnabas-mq/barnabas/internal/request"
)

const lossHelp = `

A change that deletes records sooner, such as a lower retention.ms, prints a warning and asks for confirmation on a terminal.`

// confirmLosses warns of the records that a configuration change will delete, if any, and asks for confirmation.
func confirmLosses(cmd *cobra.Command, out *output.Printer, cl *kgo.Client, r *kmsg.IncrementalAlterConfigsRequestResource) error {
	change := request.ConfigChange{Values: map[string]*string{}}
	for _, c := range r.Configs {
		change.Values[c.Name] = c.Value
	}
	var target string
	switch {
	case r.ResourceType == kmsg.ConfigResourceTypeTopic:
		change.Source, target = kmsg.ConfigSourceDynamicTopicConfig, "topic "+r.ResourceName
	case r.ResourceType != kmsg.ConfigResourceTypeBroker:
		return nil
	case r.ResourceName == "":
		change.Source, target = kmsg.ConfigSourceDynamicDefaultBrokerConfig, "all brokers"
	default:
		change.Source, target = kmsg.ConfigSourceDynamicBrokerConfig, "broker "+r.ResourceName
	}
	if !change.MayDeleteRecords() {
		return nil
	}
	described, err := describeForChange(cmd.Context(), cl, r.ResourceType, r.ResourceName)
	if err != nil {
		return fmt.Errorf("get the present configuration: %w", err)
	}
	if described.ErrorCode == kerr.UnknownTopicOrPartition.Code { // the change reports it
		return nil
	}
	change.Current = described.Configs // empty after any other error, so that Losses assumes the worst
	for _, warning := range change.Warnings() {
		fmt.Fprintln(out.Stderr, "warning: "+warning)
	}
	if len(change.Losses()) == 0 {
		return nil
	}
	return prompt.Confirm(cmd, "change the settings of "+target)
}

// describeForChange describes a topic or a broker. For all brokers it describes one of them, because the cluster-wide
// resource lacks the values from the configuration file.
func describeForChange(ctx context.Context, cl *kgo.Client, typ kmsg.ConfigResourceType, name string) (none kmsg.DescribeConfigsResponseResource, err error) {
	if typ == kmsg.ConfigResourceTypeBroker && name == "" {
		brokers, err := kadm.NewClient(cl).ListBrokers(ctx)
		if err != nil || len(brokers) == 0 {
			return none, err
		}
		name = strconv.Itoa(int(brokers[0].NodeID))
	}
	resp, err := request.DescribeConfigs(typ, name).RequestWith(ctx, cl)
	if err != nil || len(resp.Resources) == 0 {
		return none, err
	}
	return resp.Resources[0], nil
}
