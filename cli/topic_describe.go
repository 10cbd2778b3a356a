package cli

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// topicInfo is a topic as list and describe show it.
type topicInfo struct {
	Name       string            `json:"name"`
	ID         string            `json:"id,omitempty"`
	Partitions []partitionInfo   `json:"partitions"`
	Bytes      int64             `json:"bytes"`                        // of all replicas that were reported; -1: none was
	Unmeasured int               `json:"unmeasuredReplicas,omitempty"` // replicas that Bytes omits
	Configs    map[string]string `json:"configs,omitempty"`
}

type partitionInfo struct {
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

func topicInfoOf(t kadm.TopicDetail) topicInfo {
	v := topicInfo{Name: t.Topic, Partitions: []partitionInfo{}}
	if t.ID != (kadm.TopicID{}) {
		v.ID = base64.RawURLEncoding.EncodeToString(t.ID[:]) // Kafka's UUID format
	}
	for _, p := range t.Partitions.Sorted() {
		v.Partitions = append(v.Partitions, partitionInfo{
			Partition:   p.Partition,
			Leader:      p.Leader,
			LeaderEpoch: p.LeaderEpoch,
			Replicas:    p.Replicas,
			ISR:         p.ISR,
			Bytes:       -1,
			Offline:     p.OfflineReplicas,
			StartOffset: -1,
			EndOffset:   -1,
		})
	}
	return v
}

func (v topicInfo) replication() int {
	if len(v.Partitions) == 0 {
		return 0
	}
	return len(v.Partitions[0].Replicas)
}

func (v topicInfo) underReplicated() (n int) {
	for _, p := range v.Partitions {
		if len(p.ISR) < len(p.Replicas) {
			n++
		}
	}
	return n
}

func (a *app) topicList() *cobra.Command {
	var b connect.Brokers
	var order string
	cmd := &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List topics",
		Long:    "List topics. SIZE is the total of all replicas, and needs Describe on the cluster.",
		Args:    cobra.NoArgs,
		Example: "  barnabas topic list -b kafka1:9092\n  barnabas topic list --sort size",
		RunE: b.WithAdmin(func(cmd *cobra.Command, _ []string, adm *kadm.Client) error {
			if order != "name" && order != "size" {
				return usagef("--sort %q: use name or size", order)
			}
			topics, err := adm.ListTopics(cmd.Context())
			if err != nil {
				return fmt.Errorf("list topics: %w", err)
			}
			wait := incidentalSizesTimeout
			if order == "size" {
				wait = connect.ResponseTimeout / 2
			}
			infos, dirs := []topicInfo{}, describeSizes(cmd.Context(), adm, topics, wait)
			for _, t := range topics.Sorted() {
				v := topicInfoOf(t)
				v.addSizes(dirs)
				infos = append(infos, v)
			}
			if order == "size" {
				slices.SortStableFunc(infos, func(a, b topicInfo) int { return cmp.Compare(b.Bytes, a.Bytes) })
			}
			if a.out.IsJSON() {
				return a.out.JSON(infos)
			}
			rows := [][]string{{"TOPIC", "PARTITIONS", "REPLICAS", "UNDER-REPLICATED", "SIZE"}}
			for _, v := range infos {
				rows = append(rows, []string{
					v.Name,
					strconv.Itoa(len(v.Partitions)),
					strconv.Itoa(v.replication()),
					strconv.Itoa(v.underReplicated()),
					v.sizeText(),
				})
			}
			return a.out.Table(rows)
		}),
	}
	b.AddFlags(cmd)
	cmd.Flags().StringVar(&order, "sort", "name", "name, or size for the largest first")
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
			for _, c := range configs {
				if c.ErrMessage != "" {
					fmt.Fprintf(a.out.Stderr, "the configuration of %s is incomplete: %s\n", c.Name, c.ErrMessage)
				}
			}
			// Sizes are best effort: an unreachable broker does not fail the command.
			dirs, _ := adm.DescribeAllLogDirs(cmd.Context(), topics.TopicsSet())
			var infos []topicInfo
			for _, t := range topics.Sorted() {
				v := topicInfoOf(t)
				v.Configs = ownConfigs(configs, t.Topic)
				v.addSizes(dirs)
				v.addEligible(cmd.Context(), cl)
				infos = append(infos, v)
			}
			addOffsets(cmd.Context(), adm, names, infos)
			if a.out.IsJSON() {
				return a.out.JSON(infos)
			}
			return printTopics(a.out, infos)
		}),
	}
	b.AddFlags(cmd)
	return cmd
}

// incidentalSizesTimeout keeps a hung broker from delaying a list whose sizes nobody has asked for.
const incidentalSizesTimeout = 750 * time.Millisecond

// describeSizes returns the log directories of the brokers that respond in time, and admit the request.
func describeSizes(ctx context.Context, adm *kadm.Client, topics kadm.TopicDetails, wait time.Duration) kadm.DescribedAllLogDirs {
	if len(topics) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	dirs, _ := adm.DescribeAllLogDirs(ctx, topics.TopicsSet()) // partial after an error
	return dirs
}

func (v *topicInfo) addSizes(dirs kadm.DescribedAllLogDirs) {
	v.Bytes = -1
	for i := range v.Partitions {
		p := &v.Partitions[i]
		for _, broker := range p.Replicas {
			bytes := int64(-1)
			for _, d := range dirs[broker] {
				if log, ok := d.Topics.Lookup(v.Name, p.Partition); ok && !log.IsFuture {
					bytes = log.Size
				}
			}
			if bytes < 0 {
				v.Unmeasured++
				continue
			}
			p.Bytes, v.Bytes = max(p.Bytes, bytes), max(v.Bytes, 0)+bytes
		}
	}
}

func (v topicInfo) sizeText() string {
	switch {
	case v.Bytes < 0:
		return "unknown"
	case v.Unmeasured > 0:
		return "at least " + display.Bytes(v.Bytes)
	}
	return display.Bytes(v.Bytes)
}

// addOffsets fills in the offsets of the partitions whose leaders respond in time.
func addOffsets(ctx context.Context, adm *kadm.Client, names []string, infos []topicInfo) {
	list := func(request func(context.Context, ...string) (kadm.ListedOffsets, error)) kadm.ListedOffsets {
		ctx, cancel := context.WithTimeout(ctx, connect.ResponseTimeout/2)
		defer cancel()
		offsets, _ := request(ctx, names...) // partial after an error
		return offsets
	}
	starts, ends := list(adm.ListStartOffsets), list(adm.ListEndOffsets)
	for _, v := range infos {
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
func (v topicInfo) addEligible(ctx context.Context, cl *kgo.Client) {
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: v.Name}}
	for {
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if i := slices.IndexFunc(v.Partitions, func(of partitionInfo) bool { return of.Partition == p.Partition }); i >= 0 {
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

func printTopics(out *output.Printer, infos []topicInfo) error {
	for i, v := range infos {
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
		eligible := slices.ContainsFunc(v.Partitions, func(p partitionInfo) bool { return len(p.Eligible) > 0 })
		if eligible {
			rows[0] = append(rows[0], "ELIGIBLE")
		}
		offline := slices.ContainsFunc(v.Partitions, func(p partitionInfo) bool { return len(p.Offline) > 0 })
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
