package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
)

func (a *app) aclCommand() *cobra.Command {
	return group("acl", "Manage access control lists (ACLs)",
		a.aclList(),
		a.aclAdd("allow", kmsg.ACLPermissionTypeAllow),
		a.aclAdd("deny", kmsg.ACLPermissionTypeDeny),
		a.aclDelete(),
	)
}

const aclArgs = " PRINCIPAL OPERATION,... TYPE [NAME]"

func ruleFlags(cmd *cobra.Command, r *request.Rule) {
	cmd.Args = cobra.RangeArgs(3, 4)
	last := len(request.Operations) - 1
	cmd.Long = cmd.Short + ".\n\nTYPE is " + strings.Join(request.ResourceTypes, ", ") +
		". Every type except cluster takes a NAME; * matches any name.\n" +
		"OPERATION is " + strings.Join(request.Operations[:last], ", ") + " or " + request.Operations[last] + "."
	cmd.Flags().StringVar(&r.Host, "host", "*", "client IP address; * matches any")
	cmd.Flags().BoolVar(&r.Prefixed, "prefixed", false, "match all resource names that start with NAME")
}

func parseRule(r *request.Rule, args []string) error {
	if err := r.Parse(args[0], args[1], args[2], strings.Join(args[3:], "")); err != nil {
		return Usage(err)
	}
	return nil
}

func (a *app) aclAdd(action string, permission kmsg.ACLPermissionType) *cobra.Command {
	var b connect.Brokers
	var r request.Rule
	cmd := &cobra.Command{
		Use: action + aclArgs,
		Short: map[string]string{
			"allow": "Add ACLs that allow operations",
			"deny":  "Add ACLs that deny operations; deny overrides allow",
		}[action],
		Example: "  barnabas acl " + action + " User:alice read,describe topic orders\n" +
			"  barnabas acl " + action + " User:ANONYMOUS read group billing --prefixed --host 10.1.2.3",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := parseRule(&r, args); err != nil {
				return err
			}
			cl, err := b.Client(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			resp, err := r.Add(permission).RequestWith(cmd.Context(), cl)
			if err != nil {
				return fmt.Errorf("%s %s: %w", action, r.Principal, err)
			}
			for i := range resp.Results {
				err = errors.Join(err, kafkaError(resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage))
			}
			if err != nil {
				return fmt.Errorf("%s %s: %w", action, r.Principal, err)
			}
			return a.out.Result(map[string]any{"principal": r.Principal, "changed": r.Len()}, "changed %s of %s\n",
				display.Count(r.Len(), "ACL"), r.Principal)
		},
	}
	ruleFlags(cmd, &r)
	b.AddFlags(cmd)
	return cmd
}

func (a *app) aclDelete() *cobra.Command {
	var b connect.Brokers
	var r request.Rule
	var rule string
	cmd := &cobra.Command{
		Use:     "delete" + aclArgs,
		Short:   "Delete ACLs",
		Example: "  barnabas acl delete User:alice read,describe topic orders",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := parseRule(&r, args); err != nil {
				return err
			}
			permission := kmsg.ACLPermissionTypeAny
			if rule != "" {
				var err error
				if permission, err = kmsg.ParseACLPermissionType(rule); err != nil {
					return fmt.Errorf("--rule %s: use allow or deny", rule)
				}
			}
			cl, err := b.Client(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			if err := prompt.Confirm(cmd, "delete the ACLs "+strings.Join(args, " ")); err != nil {
				return err
			}
			if cmdline.IsDryRun(cmd) {
				return previewACLDeletion(cmd.Context(), a.out, cl, r.Principal, r.Delete(permission).Filters)
			}
			resp, err := r.Delete(permission).RequestWith(cmd.Context(), cl)
			if err != nil {
				return fmt.Errorf("delete ACLs of %s: %w", r.Principal, err)
			}
			gone := 0
			for i := range resp.Results {
				err = errors.Join(err, kafkaError(resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage))
				gone += len(resp.Results[i].MatchingACLs)
			}
			switch {
			case err != nil:
				return fmt.Errorf("delete ACLs of %s: %w", r.Principal, err)
			case gone == 0:
				return fmt.Errorf("no matching ACL for %s: see barnabas acl list", r.Principal)
			}
			return a.out.Result(map[string]any{"principal": r.Principal, "deleted": gone}, "deleted %s of %s\n",
				display.Count(gone, "ACL"), r.Principal)
		},
	}
	cmd.Flags().StringVar(&rule, "rule", "", "delete only ACLs of this permission type: allow or deny")
	ruleFlags(cmd, &r)
	prompt.SafeguardFlags(cmd)
	b.AddFlags(cmd)
	return cmd
}

func (a *app) aclList() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List ACLs",
		Args:    cobra.NoArgs,
		Example: "  barnabas acl list",
		RunE: b.WithClient(func(cmd *cobra.Command, _ []string, cl *kgo.Client) error {
			req := kmsg.NewPtrDescribeACLsRequest()
			req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
			req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
			resp, err := req.RequestWith(cmd.Context(), cl)
			if err == nil {
				err = kafkaError(resp.ErrorCode, resp.ErrorMessage)
			}
			if err != nil {
				return fmt.Errorf("list ACLs: %w", err)
			}
			type aclEntry struct {
				Type      string `json:"type"`
				Name      string `json:"name"`
				Prefixed  bool   `json:"prefixed"`
				Principal string `json:"principal"`
				Host      string `json:"host"`
				Rule      string `json:"rule"`
				Operation string `json:"operation"`
			}
			all := []aclEntry{}
			for _, r := range resp.Resources {
				for _, e := range r.ACLs {
					all = append(all, aclEntry{
						Type:      request.Word(r.ResourceType),
						Name:      r.ResourceName,
						Prefixed:  r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed,
						Principal: e.Principal,
						Host:      e.Host,
						Rule:      request.Word(e.PermissionType),
						Operation: request.Word(e.Operation),
					})
				}
			}
			slices.SortFunc(all, func(a, b aclEntry) int {
				return cmp.Or(
					cmp.Compare(a.Type, b.Type),
					cmp.Compare(a.Name, b.Name),
					cmp.Compare(a.Principal, b.Principal),
					cmp.Compare(a.Rule, b.Rule),
					cmp.Compare(a.Operation, b.Operation),
					cmp.Compare(a.Host, b.Host),
				)
			})
			if a.out.IsJSON() {
				return a.out.JSON(all)
			}
			rows := [][]string{{"TYPE", "NAME", "PRINCIPAL", "HOST", "PERMISSION", "OPERATION"}}
			for _, v := range all {
				if v.Prefixed {
					v.Name += " (prefix)"
				}
				rows = append(rows, []string{v.Type, v.Name, v.Principal, v.Host, v.Rule, v.Operation})
			}
			return a.out.Table(rows)
		}),
	}
	b.AddFlags(cmd)
	return cmd
}

// kafkaError converts a response's error code and message to an error, or nil on success.
func kafkaError(code int16, message *string) error {
	err := kerr.ErrorForCode(code)
	if err != nil && message != nil && *message != "" {
		return fmt.Errorf("%w: %s", err, *message)
	}
	return err
}
