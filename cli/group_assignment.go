package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// addAssignment sets v.Assignment if the group has ZooKeeper-based members and the broker reports it.
func (v *groupInfo) addAssignment(ctx context.Context, cl *kgo.Client) error {
	if !slices.ContainsFunc(v.Members, func(m memberInfo) bool { return m.Kind == display.ZooKeeper }) {
		return nil
	}
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = []string{v.Name}
	resp, err := req.RequestWith(ctx, cl)
	if err == nil && len(resp.Groups) == 1 {
		resp.Groups[0].UnknownTags.Each(func(tag uint32, value []byte) {
			if tag == kafkaext.AssignmentTag {
				err = json.Unmarshal(value, &v.Assignment)
			}
		})
	}
	if err != nil {
		return fmt.Errorf("describe groups: %s: %w", v.Name, err)
	}
	return nil
}

func printAssignment(out *output.Printer, assignment *display.Assignment) {
	if assignment == nil {
		return
	}
	out.Printf("%s\n", assignment.String())
	for _, moved := range assignment.Moved {
		out.Printf("    last moved: %s\n", moved)
	}
}

// warnOfIneffectiveAssignment warns if changes, which have been applied, set legacy.assignment on a group with separate sides.
func warnOfIneffectiveAssignment(ctx context.Context, out *output.Printer, cl *kgo.Client, group string,
	changes []kmsg.IncrementalAlterConfigsRequestResourceConfig) {
	values := map[string]string{}
	for _, c := range changes {
		values[c.Name] = deref(c.Value)
	}
	if values[setting.LegacyAssignment.Name] == "" {
		return
	}
	sides := values[setting.LegacySides.Name] // the broker that is asked below may not have applied this change yet
	if sides == "" {
		sides = sidesSetting(ctx, cl, group)
	}
	if sides == setting.SidesSeparate {
		fmt.Fprintf(out.Stderr, "warning: %s has no effect while the sides of group %s are separate; if they belong to one application, run `%s`\n",
			setting.LegacyAssignment.Name, output.Escape(group), display.JoinSidesCommand(group))
	}
}

// sidesSetting returns the value of legacy.sides that is in force for a group, which need not exist yet. It returns "" if
// the cluster does not report one.
func sidesSetting(ctx context.Context, cl *kgo.Client, group string) string {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group, ConfigNames: []string{setting.LegacySides.Name}},
	}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return ""
	}
	for _, r := range resp.Resources {
		for _, c := range r.Configs {
			if c.Name == setting.LegacySides.Name {
				return deref(c.Value)
			}
		}
	}
	return ""
}
