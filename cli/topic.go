package cli

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/internal/cmdline"
	"github.com/barnabas-mq/barnabas/cli/internal/connect"
	"github.com/barnabas-mq/barnabas/cli/internal/output"
	"github.com/barnabas-mq/barnabas/cli/internal/prompt"
	"github.com/barnabas-mq/barnabas/internal/display"
)

func (a *app) topicCommand() *cobra.Command {
	return group("topic", "Create, list, describe, alter, trim, delete, undelete and restore topics",
		a.topicCreate(),
		a.topicList(),
		a.topicDescribe(),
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
			adm, err := b.Admin(cmd.Context())
			if err != nil {
				return err
			}
			defer adm.Close()
			resp, err := adm.CreateTopics(cmd.Context(), partitions, replicas, set, topics...)
			if err != nil {
				return fmt.Errorf("create topics: %w", err)
			}
			return reportCreated(a.out, resp.Sorted(), ifNotExists)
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

// outcome is the result for one resource of a command that accepts several.
type outcome struct {
	Name  string `json:"name"`
	Error string `json:"error,omitempty"`
	// Begins is the log start offset after a trim.
	Begins *int64 `json:"begins,omitempty"`
	note   string
}

// reportOutcomes prints the outcomes and returns an error if any failed.
func reportOutcomes(out *output.Printer, did string, all []outcome) error {
	failed := 0
	for _, o := range all {
		if o.Error != "" {
			failed++
		}
	}
	if out.IsJSON() {
		if err := out.JSON(all); err != nil {
			return err
		}
	} else {
		for _, o := range all {
			switch {
			case o.Error != "":
				fmt.Fprintf(out.Stderr, "%s: %s\n", output.Escape(o.Name), output.Escape(o.Error))
			default:
				fmt.Fprintf(out.Stdout, "%s %s%s\n", did, output.Escape(o.Name), o.note)
			}
		}
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d failed", failed, len(all))
	}
	return nil
}

func reportCreated(printer *output.Printer, all []kadm.CreateTopicResponse, ifNotExists bool) error {
	var out []outcome
	for _, r := range all {
		o := outcome{Name: r.Topic}
		switch {
		case r.Err != nil && ifNotExists && errors.Is(r.Err, kerr.TopicAlreadyExists):
			o.note = " (already exists)"
		case r.Err != nil:
			o.Error = output.ErrorText(r.Err, r.ErrMessage)
		case r.NumPartitions > 0:
			o.note = fmt.Sprintf(" with %s and replication factor %d",
				display.Count(int(r.NumPartitions), "partition"), r.ReplicationFactor)
		}
		out = append(out, o)
	}
	return reportOutcomes(printer, "created", out)
}

// topicView is a topic as list and describe show it.
type topicView struct {
	Name       string            `json:"name"`
	ID         string            `json:"id,omitempty"`
	Partitions []partitionView   `json:"partitions"`
	Configs    map[string]string `json:"configs,omitempty"`
}

type partitionView struct {
	Partition   int32   `json:"partition"`
	Leader      int32   `json:"leader"`
	LeaderEpoch int32   `json:"leaderEpoch"`
	Replicas    []int32 `json:"replicas"`
	ISR         []int32 `json:"isr"`
	Bytes       int64   `json:"bytes"`              // of the largest replica; -1: unknown
	Eligible    []int32 `json:"eligible,omitempty"` // eligible leader replicas, which may lead if the whole ISR is down
	Offline     []int32 `json:"offline,omitempty"`  // replicas whose broker or log directory is offline
	StartOffset int64   `json:"startOffset"`        // -1: unknown
	EndOffset   int64   `json:"endOffset"`          // -1: unknown
}

func viewOf(t kadm.TopicDetail) topicView {
	v := topicView{Name: t.Topic, Partitions: []partitionView{}}
	if t.ID != (kadm.TopicID{}) {
		v.ID = base64.RawURLEncoding.EncodeToString(t.ID[:]) // Kafka's UUID format
	}
	for _, p := range t.Partitions.Sorted() {
		v.Partitions = append(v.Partitions, partitionView{
			p.Partition,
			p.Leader,
			p.LeaderEpoch,
			p.Replicas,
			p.ISR,
			-1,
			nil,
			p.OfflineReplicas,
			-1,
			-1,
		})
	}
	return v
}

func (v topicView) replication() int {
	if len(v.Partitions) == 0 {
		return 0
	}
	return len(v.Partitions[0].Replicas)
}

func (v topicView) underReplicated() (n int) {
	for _, p := range v.Partitions {
		if len(p.ISR) < len(p.Replicas) {
			n++
		}
	}
	return n
}

func (a *app) topicList() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List topics",
		Args:    cobra.NoArgs,
		Example: "  barnabas topic list -b kafka1:9092",
		RunE: b.WithAdmin(func(cmd *cobra.Command, _ []string, adm *kadm.Client) error {
			topics, err := adm.ListTopics(cmd.Context())
			if err != nil {
				return fmt.Errorf("list topics: %w", err)
			}
			views := []topicView{}
			for _, t := range topics.Sorted() {
				views = append(views, viewOf(t))
			}
			if a.out.IsJSON() {
				return a.out.JSON(views)
			}
			rows := [][]string{{"TOPIC", "PARTITIONS", "REPLICAS", "UNDER-REPLICATED"}}
			for _, v := range views {
				rows = append(rows, []string{
					v.Name,
					strconv.Itoa(len(v.Partitions)),
					strconv.Itoa(v.replication()),
					strconv.Itoa(v.underReplicated()),
				})
			}
			return a.out.Table(rows)
		}),
	}
	b.AddFlags(cmd)
	return cmd
}

func (a *app) topicDescribe() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "describe TOPIC...",
		Short:   "Show partitions, leaders, replicas, sizes, offsets and configuration",
		Args:    cobra.MinimumNArgs(1),
		Example: "  barnabas topic describe orders",
		RunE: b.WithClient(func(cmd *cobra.Command, names []string, cl *kgo.Client) error {
			adm := kadm.NewClient(cl)
			topics, err := adm.ListTopicsWithInternal(cmd.Context(), names...)
			if err != nil {
				return fmt.Errorf("describe topics: %w", err)
			}
			if err := topics.Error(); err != nil {
				return fmt.Errorf("describe topics: %w", err)
			}
			configs, err := adm.DescribeTopicConfigs(cmd.Context(), names...)
			if err != nil {
				return fmt.Errorf("describe configurations: %w", err)
			}
			// Sizes are best effort: an unreachable broker does not fail the command.
			dirs, _ := adm.DescribeAllLogDirs(cmd.Context(), topics.TopicsSet())
			var views []topicView
			for _, t := range topics.Sorted() {
				v := viewOf(t)
				v.Configs = ownConfigs(configs, t.Topic)
				v.addSizes(dirs)
				v.addEligible(cmd.Context(), cl)
				views = append(views, v)
			}
			addOffsets(cmd.Context(), adm, names, views)
			if a.out.IsJSON() {
				return a.out.JSON(views)
			}
			return printTopics(a.out, views)
		}),
	}
	b.AddFlags(cmd)
	return cmd
}

func (v topicView) addSizes(dirs kadm.DescribedAllLogDirs) {
	dirs.Each(func(d kadm.DescribedLogDir) {
		for i := range v.Partitions {
			if p, ok := d.Topics.Lookup(v.Name, v.Partitions[i].Partition); ok {
				v.Partitions[i].Bytes = max(v.Partitions[i].Bytes, p.Size)
			}
		}
	})
}

// addOffsets fills in the offsets of the partitions whose leaders respond in time.
func addOffsets(ctx context.Context, adm *kadm.Client, names []string, views []topicView) {
	list := func(request func(context.Context, ...string) (kadm.ListedOffsets, error)) kadm.ListedOffsets {
		ctx, cancel := context.WithTimeout(ctx, connect.ResponseTimeout/2)
		defer cancel()
		offsets, _ := request(ctx, names...) // partial after an error
		return offsets
	}
	starts, ends := list(adm.ListStartOffsets), list(adm.ListEndOffsets)
	for _, v := range views {
		for i, p := range v.Partitions {
			if o, ok := starts.Lookup(v.Name, p.Partition); ok && o.Err == nil {
				v.Partitions[i].StartOffset = o.Offset
			}
			if o, ok := ends.Lookup(v.Name, p.Partition); ok && o.Err == nil {
				v.Partitions[i].EndOffset = o.Offset
			}
		}
	}
}

func orUnknown(n int64) string {
	if n < 0 {
		return "unknown"
	}
	return strconv.FormatInt(n, 10)
}

// addEligible fills in the eligible leader replicas (KIP-966), if the broker reports them.
func (v topicView) addEligible(ctx context.Context, cl *kgo.Client) {
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: v.Name}}
	for {
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if i := slices.IndexFunc(v.Partitions, func(of partitionView) bool { return of.Partition == p.Partition }); i >= 0 {
					v.Partitions[i].Eligible = p.EligibleLeaderReplicas
				}
			}
		}
		if resp.NextCursor == nil {
			return
		}
		req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: resp.NextCursor.Topic, Partition: resp.NextCursor.Partition}
	}
}

// ownConfigs returns the topic's configuration overrides.
func ownConfigs(all kadm.ResourceConfigs, topic string) map[string]string {
	out := map[string]string{}
	for _, r := range all {
		if r.Name != topic {
			continue
		}
		for _, c := range r.Configs {
			if c.Source.String() == "DYNAMIC_TOPIC_CONFIG" {
				out[c.Key] = c.MaybeValue()
			}
		}
	}
	return out
}

func printTopics(out *output.Printer, views []topicView) error {
	for i, v := range views {
		if i > 0 {
			fmt.Fprintln(out.Stdout)
		}
		var configs []string
		for k, val := range v.Configs {
			configs = append(configs, k+"="+val)
		}
		sort.Strings(configs)
		fmt.Fprintf(out.Stdout, "%s: %s, replication factor %d", v.Name, display.Count(len(v.Partitions), "partition"), v.replication())
		if v.ID != "" {
			fmt.Fprintf(out.Stdout, ", id %s", v.ID)
		}
		fmt.Fprintln(out.Stdout)
		if len(configs) > 0 {
			fmt.Fprintf(out.Stdout, "configuration: %s\n", strings.Join(configs, ", "))
		}
		rows := [][]string{{"PARTITION", "LEADER", "EPOCH", "REPLICAS", "IN SYNC", "BYTES", "START", "END"}}
		eligible := slices.ContainsFunc(v.Partitions, func(p partitionView) bool { return len(p.Eligible) > 0 })
		if eligible {
			rows[0] = append(rows[0], "ELIGIBLE")
		}
		offline := slices.ContainsFunc(v.Partitions, func(p partitionView) bool { return len(p.Offline) > 0 })
		if offline {
			rows[0] = append(rows[0], "OFFLINE")
		}
		for _, p := range v.Partitions {
			leader := strconv.Itoa(int(p.Leader))
			if p.Leader < 0 {
				leader = "none"
			}
			rows = append(rows, []string{
				strconv.Itoa(int(p.Partition)),
				leader,
				strconv.Itoa(int(p.LeaderEpoch)),
				joinInts(p.Replicas),
				joinInts(p.ISR),
				orUnknown(p.Bytes),
				orUnknown(p.StartOffset),
				orUnknown(p.EndOffset),
			})
			if eligible {
				rows[len(rows)-1] = append(rows[len(rows)-1], joinInts(p.Eligible))
			}
			if offline {
				rows[len(rows)-1] = append(rows[len(rows)-1], joinInts(p.Offline))
			}
		}
		if err := out.Table(rows); err != nil {
			return err
		}
	}
	return nil
}

func joinInts(ns []int32) string {
	var out []string
	for _, n := range ns {
		out = append(out, strconv.Itoa(int(n)))
	}
	return strings.Join(out, ",")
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

func (a *app) topicTrim() *cobra.Command {
	var b connect.Brokers
	var to string
	cmd := &cobra.Command{
		Use:   "trim TOPIC[:PARTITION,...]...",
		Short: "Delete the oldest records",
		Args:  cobra.MinimumNArgs(1),
		Long: "Delete all records before --to: an offset, latest (all records), a time such as 2026-01-31T12:00:00Z, or a duration ago.\n" +
			"The command returns when all in-sync replicas have deleted them.",
		Example: "  barnabas topic trim orders --to 48h\n  barnabas topic trim orders:3 --to 120000",
		RunE: func(cmd *cobra.Command, topics []string) error {
			if to == "" {
				return usagef("--to is required")
			}
			at, err := parseTo(to)
			if err != nil {
				return err
			}
			wanted, err := partitionSets(topics)
			if err != nil {
				return err
			}
			adm, err := b.Admin(cmd.Context())
			if err != nil {
				return err
			}
			defer adm.Close()
			where, err := resolvePositions(cmd.Context(), adm, wanted, at)
			if err != nil {
				return fmt.Errorf("trim: %w", err)
			}
			var offsets kadm.Offsets
			var deleted, held int64
			for _, o := range where {
				if at.Above(o.Offset) {
					return fmt.Errorf("trim: %s-%d ends at %d, and --to is %s: nothing was deleted; --to latest deletes all",
						o.Topic, o.Partition, o.Offset, to)
				}
				offsets.AddOffset(o.Topic, o.Partition, o.Offset, -1)
				deleted, held = deleted+o.Offset-o.start, held+o.end-o.start
			}
			warnClamped(a.out, where, to)
			if err := prompt.Confirm(cmd, fmt.Sprintf("delete the records at %d of %d offsets of %s", deleted, held, strings.Join(topics, ", "))); err != nil {
				return err
			}
			if cmdline.IsDryRun(cmd) {
				return previewTrim(a.out, where)
			}
			resp, err := adm.DeleteRecords(cmd.Context(), offsets)
			if err != nil {
				return fmt.Errorf("trim: %w", err)
			}
			var out []outcome
			for _, r := range resp.Sorted() {
				o := outcome{
					Name:   fmt.Sprintf("%s-%d", r.Topic, r.Partition),
					note:   fmt.Sprintf(": log start offset is %d", r.LowWatermark),
					Begins: &r.LowWatermark,
				}
				if r.Err != nil {
					o.Error, o.Begins = r.Err.Error(), nil
				}
				if errors.Is(r.Err, kerr.PolicyViolation) { // DeleteRecords responses have no error message
					o.Error = output.ErrorText(r.Err,
						"either the topic's cleanup.policy is compact, or it is mirrored and must be trimmed at its source (see `barnabas mirror list`)")
				}
				out = append(out, o)
			}
			return reportOutcomes(a.out, "trimmed", out)
		},
	}
	prompt.SafeguardFlags(cmd)
	b.AddFlags(cmd)
	cmd.Flags().StringVar(&to, "to", "", "an offset, latest, a time, or a duration ago")
	return cmd
}

func (a *app) topicDelete() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "delete TOPIC...",
		Aliases: []string{"rm"},
		Short:   "Delete topics and all their records",
		Args:    cobra.MinimumNArgs(1),
		Example: "  barnabas topic delete orders",
		RunE: b.WithAdmin(func(cmd *cobra.Command, names []string, adm *kadm.Client) error {
			if err := prompt.Confirm(cmd, "delete topic "+strings.Join(names, ", ")); err != nil {
				return err
			}
			if cmdline.IsDryRun(cmd) {
				return previewTopicDeletion(cmd.Context(), a.out, adm, names)
			}
			resp, err := adm.DeleteTopics(cmd.Context(), names...)
			if err != nil {
				return fmt.Errorf("delete topics: %w", err)
			}
			var out []outcome
			for _, r := range resp.Sorted() {
				o := outcome{Name: r.Topic}
				if r.Err != nil {
					o.Error = output.ErrorText(r.Err, r.ErrMessage)
				}
				out = append(out, o)
			}
			return reportOutcomes(a.out, "deleted", out)
		}),
	}
	prompt.SafeguardFlags(cmd)
	b.AddFlags(cmd)
	return cmd
}
