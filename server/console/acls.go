package console

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
)

var aclsPage = page{"GET /rights", "acls", limitConcurrency(showACLs)}

// aclRow is one ACL binding.
type aclRow struct {
	Type, Name      string
	Prefixed        bool
	Principal, Host string
	Rule, Operation string
}

// showACLs lists who may do what, as `barnabas acl list` does.
func showACLs(v *visit) (string, any, error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.SetVersion(3)
	req.ResourceType = kmsg.ACLResourceTypeAny
	req.ResourcePatternType = kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	resp, err := ask[*kmsg.DescribeACLsResponse](v, v.node.Self(), req)
	if err == nil && resp.ErrorCode == kerr.SecurityDisabled.Code {
		return "ACLs", nil, nil
	}
	if err == nil {
		err = readError(resp.ErrorCode)
	}
	if err != nil {
		return "", nil, err
	}
	var rows []aclRow
	for _, r := range resp.Resources {
		for _, e := range r.ACLs {
			rows = append(rows, aclRow{
				request.Word(r.ResourceType),
				r.ResourceName,
				r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed,
				e.Principal,
				e.Host,
				request.Word(e.PermissionType),
				request.Word(e.Operation),
			})
		}
	}
	slices.SortFunc(rows, func(x, y aclRow) int {
		return cmp.Or(
			cmp.Compare(x.Principal, y.Principal),
			cmp.Compare(x.Type, y.Type),
			cmp.Compare(x.Name, y.Name),
			cmp.Compare(x.Operation, y.Operation),
			cmp.Compare(x.Host, y.Host),
			cmp.Compare(x.Rule, y.Rule),
		)
	})
	return "ACLs", newList(v, "", "ACLs", rows, func(r *aclRow) string { return fmt.Sprint(*r) }, append([]column[aclRow]{
		{name: "Principal", render: (*aclRow).principalCell},
		{name: "Operation", render: (*aclRow).operationCell},
		{name: "Resource", render: (*aclRow).resourceCell},
	}, actionColumn(v, func(r *aclRow) cell {
		name := r.Name
		if r.Type == "cluster" {
			name = ""
		}
		return cell{actionLink("Delete", deleteACL, strings.Join([]string{r.Principal, r.Operation, r.Type, r.Name}, " "),
			"who", r.Principal,
			"host", r.Host,
			"operations", r.Operation,
			"type", r.Type,
			"name", name,
			"prefixed", yes(r.Prefixed),
			"rule", r.Rule)}
	})...)), nil
}

func (r *aclRow) principalCell() cell {
	if r.Host == "*" {
		return text(r.Principal)
	}
	return text(r.Principal).and("from " + r.Host)
}

func (r *aclRow) operationCell() cell {
	if r.Rule != "deny" {
		return text(r.Operation)
	}
	return inState(severityError, "deny "+r.Operation)
}

func (r *aclRow) resourceCell() cell {
	switch {
	case r.Type == "cluster":
		return text("the cluster")
	case r.Prefixed:
		return text(r.Type + " " + r.Name).and("prefix match")
	case r.Name == "*":
		return text("every " + r.Type)
	}
	return text(r.Type + " " + r.Name)
}

func yes(is bool) string {
	if is {
		return "yes"
	}
	return ""
}

func toACLs(formValues) pageLink { return pageLink{"ACLs", link("rights")} }

// named builds options that are labelled with their values.
func named(chosen string, values ...string) (out []choice) {
	for _, v := range values {
		out = append(out, choice{v, v, v == chosen})
	}
	return out
}

// ruleOf parses an ACL form into a rule and the equivalent CLI arguments.
func ruleOf(s formValues) (r request.Rule, operands []string, err error) {
	r.Host, r.Prefixed = cmp.Or(s.get("host"), "*"), s.get("prefixed") != ""
	if err := r.Parse(s.get("who"), s.get("operations"), s.get("type"), s.get("name")); err != nil {
		return r, nil, err
	}
	operands = []string{s.get("who"), strings.ReplaceAll(s.get("operations"), " ", ""), s.get("type")}
	if s.get("name") != "" {
		operands = append(operands, s.get("name"))
	}
	return r, operands, nil
}

// aclCommand returns a subcommand of `barnabas acl` for the results of ruleOf.
func aclCommand(subcommand string, r request.Rule, operands []string) shell.Command {
	line := shell.Barnabas("acl " + subcommand).Operands(operands...)
	if r.Prefixed {
		line = line.Flag("--prefixed")
	}
	if r.Host != "*" {
		line = line.With("--host", r.Host)
	}
	return line
}

var addACL = change{name: "add-right", title: "Add an ACL", up: toACLs,
	form: func(_ *visit, s formValues) ([]input, error) {
		return []input{
			{
				Name:    "rule",
				Label:   "Permission",
				Value:   cmp.Or(s.get("rule"), "allow"),
				Choices: choices(s.get("rule"), "allow", "Allow", "deny", "Deny (overrides allow)"),
			},
			{
				Name:  "who",
				Label: "Principal",
				Value: s.get("who"),
				Help:  "User:alice, User:ANONYMOUS for unauthenticated clients, or User:* for all",
			},
			{
				Name:  "operations",
				Label: "Operations",
				Value: s.get("operations"),
				Help:  strings.Join(request.Operations, ", ") + "; separate several with commas",
			},
			{
				Name:    "type",
				Label:   "Resource type",
				Value:   cmp.Or(s.get("type"), "topic"),
				Choices: named(cmp.Or(s.get("type"), "topic"), request.ResourceTypes...),
			},
			{
				Name:     "name",
				Label:    "Resource name",
				Value:    s.get("name"),
				Optional: true,
				Help:     "* matches any name. Leave empty for the cluster.",
			},
			{
				Name:     "prefixed",
				Label:    "Pattern type",
				Value:    s.get("prefixed"),
				Optional: true,
				Choices:  choices(s.get("prefixed"), "", "literal", "yes", "prefixed"),
			},
			{Name: "host", Label: "Host", Value: s.get("host"), Optional: true, Help: "Leave empty for any host."},
		}, nil
	},
	plan: func(v *visit, s formValues) (*plan, error) {
		r, operands, err := ruleOf(s)
		if err != nil {
			return nil, err
		}
		permission, subcommand := kmsg.ACLPermissionTypeAllow, "allow"
		if s.get("rule") == "deny" {
			permission, subcommand = kmsg.ACLPermissionTypeDeny, "deny"
		}
		p := &plan{
			Does: fmt.Sprintf("This adds %s for %s, effective on all ports within a second.",
				display.Count(r.Len(), "ACL"), r.Principal),
			Command: command{line: aclCommand(subcommand, r, operands)},
			Button:  map[string]string{"allow": "Allow", "deny": "Deny"}[subcommand],
			Done:    "The ACLs were added.",
			Next:    toACLs(s),
		}
		p.do = func() error {
			req := r.Add(permission)
			req.SetVersion(3)
			resp, err := ask[*kmsg.CreateACLsResponse](v, v.node.Self(), req)
			if err != nil {
				return err
			}
			return firstError(resp.Results, func(r *kmsg.CreateACLsResponseResult) error {
				return changeError(r.ErrorCode, r.ErrorMessage)
			})
		}
		return p, nil
	}}

var deleteACL = change{name: "delete-right", title: "Delete an ACL", up: toACLs,
	form: func(_ *visit, s formValues) (out []input, err error) {
		for _, name := range []string{"who", "host", "operations", "type", "name", "prefixed", "rule"} {
			out = append(out, input{Name: name, Value: s.get(name), Given: true, Optional: true})
		}
		return out, nil
	},
	plan: func(v *visit, s formValues) (*plan, error) {
		r, operands, err := ruleOf(s)
		if err != nil {
			return nil, err
		}
		permission, does := kmsg.ACLPermissionTypeAllow, "allow"
		if s.get("rule") == "deny" {
			permission, does = kmsg.ACLPermissionTypeDeny, "deny"
		}
		scope := strings.Join(operands[1:], " ")
		if r.Prefixed {
			scope += " (prefixed)"
		}
		if r.Host != "*" {
			scope += " from " + r.Host
		}
		p := &plan{Does: fmt.Sprintf("This deletes the %s ACL of %s: %s", does, r.Principal, scope), Destroys: true,
			Command: command{line: aclCommand("delete", r, operands).With("--rule", does)},
			Button:  "Delete the ACL", Done: "The ACL was deleted.", Next: toACLs(s),
			Afterwards: []note{{Text: "This command adds it again:", Command: aclCommand(does, r, operands).String()}}}
		p.do = func() error {
			req := r.Delete(permission)
			req.SetVersion(3)
			resp, err := ask[*kmsg.DeleteACLsResponse](v, v.node.Self(), req)
			if err != nil {
				return err
			}
			gone := 0
			for _, f := range resp.Results {
				gone += len(f.MatchingACLs)
			}
			err = firstError(resp.Results, func(r *kmsg.DeleteACLsResponseResult) error { return changeError(r.ErrorCode, r.ErrorMessage) })
			if err == nil && gone == 0 {
				return errors.New("no matching ACL")
			}
			return err
		}
		return p, nil
	}}
