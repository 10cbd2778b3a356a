package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/internal/output"
	"github.com/barnabas-mq/barnabas/internal/display"
)

// addAssignment sets v.Assignment if the group has ZooKeeper-based members and the broker reports it.
func (v *groupView) addAssignment(ctx context.Context, cl *kgo.Client) error {
	if !slices.ContainsFunc(v.Members, func(m memberView) bool { return m.Kind == display.ZooKeeper }) {
		return nil
	}
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = []string{v.Name}
	resp, err := req.RequestWith(ctx, cl)
	if err == nil && len(resp.Groups) == 1 {
		resp.Groups[0].UnknownTags.Each(func(tag uint32, value []byte) {
			if tag == display.AssignmentTag {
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
