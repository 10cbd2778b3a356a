package cli

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// Kafka's deletion requests have no validate-only mode, so dry runs describe the resources instead.

func previewTopicDeletion(ctx context.Context, printer *output.Printer, adm *kadm.Client, names []string) error {
	topics, err := adm.ListTopicsWithInternal(ctx, names...)
	if err != nil {
		return fmt.Errorf("describe topics: %w", err)
	}
	var out []outcome
	for _, t := range topics.Sorted() {
		o := outcome{Name: t.Topic, note: " with " + display.Count(len(t.Partitions), "partition")}
		if t.Err != nil {
			o.Error = t.Err.Error()
		}
		out = append(out, o)
	}
	return reportOutcomes(printer, "would delete", out)
}

func previewGroupDeletion(ctx context.Context, printer *output.Printer, cl *kgo.Client, names []string) error {
	var out []outcome
	for _, name := range names {
		o := outcome{Name: name}
		infos, err := describeGroups(ctx, cl, name)
		if err != nil {
			o.Error = err.Error()
		} else if len(infos) > 0 && infos[0].hasMembers() {
			o.Error = kerr.NonEmptyGroup.Error()
		}
		out = append(out, o)
	}
	return reportOutcomes(printer, "would delete", out)
}

func previewTrim(printer *output.Printer, where []position) error {
	var out []outcome
	for _, p := range where {
		out = append(out, outcome{Name: fmt.Sprintf("%s-%d", p.Topic, p.Partition), Begins: &p.Offset,
			note: fmt.Sprintf(": log start offset %d -> %d, end offset %d", p.start, p.Offset, p.end)})
	}
	return reportOutcomes(printer, "would trim", out)
}

func previewACLDeletion(ctx context.Context, out *output.Printer, cl *kgo.Client, principal string, filters []kmsg.DeleteACLsRequestFilter) error {
	matches := 0
	for _, f := range filters {
		req := kmsg.DescribeACLsRequest{
			ResourceType:        f.ResourceType,
			ResourceName:        f.ResourceName,
			ResourcePatternType: f.ResourcePatternType,
			Principal:           f.Principal,
			Host:                f.Host,
			Operation:           f.Operation,
			PermissionType:      f.PermissionType,
		}
		resp, err := req.RequestWith(ctx, cl)
		if err == nil {
			err = kafkaError(resp.ErrorCode, resp.ErrorMessage)
		}
		if err != nil {
			return fmt.Errorf("list ACLs of %s: %w", principal, err)
		}
		for _, r := range resp.Resources {
			matches += len(r.ACLs)
		}
	}
	if matches == 0 {
		return fmt.Errorf("no matching ACL for %s: see barnabas acl list", principal)
	}
	return out.Result(map[string]any{"principal": principal, "matched": matches}, "would delete %s of %s\n",
		display.Count(matches, "ACL"), principal)
}
