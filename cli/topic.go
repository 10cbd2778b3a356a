package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
)

func (a *app) topicCommand() *cobra.Command {
	return group("topic", "Create, list, describe, alter, trim, delete, undelete and restore topics",
		a.topicCreate(),
		a.topicList(),
		a.topicDescribe(),
		a.topicClients(),
		a.topicUnused(),
		a.topicAlter(),
		a.topicReassign(),
		a.topicElect(),
		a.topicTrim(),
		a.topicRepair(),
		a.topicDelete(),
		a.topicUndelete(),
		a.topicRestore(),
	)
}

func (a *app) topicCreate() *cobra.Command {
	var b connect.Brokers
	var partitions int32
	var replicas int16
	var configs []string
	var ifNotExists bool
	cmd := &cobra.Command{
		Use:   "create TOPIC...",
		Short: "Create topics",
		Args:  cobra.MinimumNArgs(1),
		Example: "  barnabas topic create orders --partitions 12 --replication-factor 3\n" +
			"  barnabas topic create big --config max.message.bytes=4194304",
		RunE: func(cmd *cobra.Command, topics []string) error {
			set, err := configMap(configs)
			if err != nil {
				return err
			}
			for key, value := range set {
				if mistake := request.UnitMistake(key, *value); mistake != "" {
					fmt.Fprintln(a.out.Stderr, "warning: "+mistake)
				}
			}
			adm, err := b.KafkaAdmin(cmd.Context())
			if err != nil {
				return err
			}
			defer adm.Close()
			resp, err := adm.CreateTopics(cmd.Context(), partitions, replicas, set, topics...)
			if err != nil {
				return fmt.Errorf("create topics: %w", err)
			}
			var existing map[string]topicInfo
			if ifNotExists {
				existing = existingTopics(cmd.Context(), adm, resp)
				warnOfOtherShapes(a.out, existing, int(partitions), int(replicas))
			}
			return reportCreated(a.out, resp.Sorted(), existing)
		},
	}
	b.AddFlags(cmd)
	f := cmd.Flags()
	f.Int32VarP(&partitions, "partitions", "p", -1, "number of partitions; -1: the broker's num.partitions")
	f.Int16VarP(&replicas, "replication-factor", "r", -1, "number of replicas; -1: the broker's default.replication.factor")
	f.StringArrayVar(&configs, "config", nil, "topic configuration key=value; may be repeated")
	f.Var(f.Lookup("config").Value, "set", "alias of --config")
	f.BoolVar(&ifNotExists, "if-not-exists", false, "succeed if the topic already exists")
	return cmd
}

func configMap(pairs []string) (map[string]*string, error) {
	out := map[string]*string{}
	for _, kv := range pairs {
		k, v, ok := strings.Cut(kv, "=")
		if !ok || k == "" {
			return nil, usagef("--config %q is not key=value", kv)
		}
		out[k] = &v
	}
	return out, nil
}

// existingTopics returns the topics that were not created because they exist. One that cannot be described has no partitions.
func existingTopics(ctx context.Context, adm *kadm.Client, created kadm.CreateTopicResponses) map[string]topicInfo {
	existing := map[string]topicInfo{}
	for name, r := range created {
		if errors.Is(r.Err, kerr.TopicAlreadyExists) {
			existing[name] = topicInfo{}
		}
	}
	if len(existing) == 0 {
		return nil
	}
	described, _ := adm.ListTopicsWithInternal(ctx, slices.Collect(maps.Keys(existing))...) // the command has succeeded anyway
	for name := range existing {
		existing[name] = topicInfoOf(described[name])
	}
	return existing
}

// warnOfOtherShapes compares existing topics with the requested numbers, which are -1 if they were not given.
func warnOfOtherShapes(out *output.Printer, existing map[string]topicInfo, partitions, replicas int) {
	for _, name := range slices.Sorted(maps.Keys(existing)) {
		v := existing[name]
		if len(v.Partitions) == 0 {
			continue
		}
		if partitions > 0 && partitions != len(v.Partitions) {
			fmt.Fprintf(out.Stderr, "warning: %s keeps its %s instead of %d; `barnabas topic alter` can add partitions, but not remove them\n",
				name, display.Count(len(v.Partitions), "partition"), partitions)
		}
		if replicas > 0 && replicas != v.replication() {
			fmt.Fprintf(out.Stderr, "warning: %s keeps its replication factor of %d instead of %d; `barnabas topic reassign` can change it\n",
				name, v.replication(), replicas)
		}
	}
}

func topicShape(partitions, replicas int) string {
	if partitions <= 0 { // the broker has not revealed them
		return ""
	}
	return fmt.Sprintf(" with %s and replication factor %d", display.Count(partitions, "partition"), replicas)
}

// reportCreated counts the topics in existing as successes.
func reportCreated(printer *output.Printer, all []kadm.CreateTopicResponse, existing map[string]topicInfo) error {
	var out []outcome
	for _, r := range all {
		o := outcome{Name: r.Topic}
		switch v, exists := existing[r.Topic]; {
		case exists:
			o.instead = r.Topic + " already exists" + topicShape(len(v.Partitions), v.replication())
		case r.Err != nil:
			o.Error = output.ErrorText(r.Err, r.ErrMessage)
		default:
			o.note = topicShape(int(r.NumPartitions), int(r.ReplicationFactor))
		}
		out = append(out, o)
	}
	return reportOutcomes(printer, "created", out)
}

func (a *app) topicAlter() *cobra.Command {
	var b connect.Brokers
	var partitions int
	var replicas []int32
	cmd := &cobra.Command{
		Use:     "alter TOPIC...",
		Short:   "Increase the number of partitions",
		Args:    cobra.MinimumNArgs(1),
		Long:    "Increase the number of partitions. This changes which partition a key maps to; existing records do not move.",
		Example: "  barnabas topic alter orders --partitions 24",
		RunE: func(cmd *cobra.Command, names []string) error {
			if partitions < 1 {
				return usagef("--partitions is required")
			}
			cl, err := b.Client(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if len(replicas) > 0 {
				return addPartitionsOn(cmd.Context(), a.out, cl, names, partitions, replicas)
			}
			resp, err := kadm.NewClient(cl).UpdatePartitions(cmd.Context(), partitions, names...)
			if err != nil {
				return fmt.Errorf("alter topics: %w", err)
			}
			var out []outcome
			for _, r := range resp.Sorted() {
				o := outcome{Name: r.Topic, note: fmt.Sprintf(" to %d partitions", partitions)}
				if r.Err != nil {
					o.Error = output.ErrorText(r.Err, r.ErrMessage)
				}
				out = append(out, o)
			}
			return reportOutcomes(a.out, "altered", out)
		},
	}
	b.AddFlags(cmd)
	cmd.Flags().IntVarP(&partitions, "partitions", "p", 0, "the new number of partitions")
	cmd.Flags().Int32SliceVar(&replicas, "brokers", nil,
		"IDs of the brokers that are to hold each new partition; by default the cluster chooses")
	return cmd
}
