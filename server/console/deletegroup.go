package console

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/kafkaext"
)

var deleteGroup = change{name: "delete-group", title: "Delete a group", up: toGroup,
	form: func(_ *visit, s formValues) ([]input, error) {
		return []input{{Name: "group", Label: "Group", Value: s.get("group"), Given: true}}, nil
	},
	plan: func(v *visit, s formValues) (*plan, error) {
		g, err := groupNamed(v, s.get("group"))
		if err != nil {
			return nil, err
		}
		if members := len(memberKinds(v.view, g)); members > 0 {
			return nil, fmt.Errorf("the group has %s: stop its consumers first", display.Count(members, "member"))
		}
		p := &plan{Does: fmt.Sprintf("The group %s will be permanently deleted, with all its committed offsets.", g.Name), Destroys: true,
			Command: command{line: shell.Barnabas("group delete", g.Name)}, Button: "Delete the group",
			Done: "The group " + g.Name + " was deleted.", Next: pageLink{"Back to groups", link("groups")}}
		basis, inUse := groupBasis(v.view, g.Name)
		p.basis = basis
		if inUse {
			p.Warnings = []string{groupInUse}
		}
		if !g.Share {
			export := shell.Barnabas("group reset-offsets", g.Name).Flag("--all-topics").With("--to", "+0").Flag("--dry-run", "--export")
			p.Notes = []note{{Text: "To be able to restore the offsets with --from-file, first save the output of this command:", Command: export.String()}}
		}
		p.do = func() error {
			coordinator, _ := v.view.Controller()
			req := kmsg.NewPtrDeleteGroupsRequest()
			req.SetVersion(2)
			req.Groups = []string{g.Name}
			req.UnknownTags.Set(kafkaext.WholeGroupTag, nil)
			resp, err := ask[*kmsg.DeleteGroupsResponse](v, coordinator, req)
			if err != nil {
				return err
			}
			return firstError(resp.Groups, func(g *kmsg.DeleteGroupsResponseGroup) error { return changeError(g.ErrorCode, nil) })
		}
		return p, nil
	}}
