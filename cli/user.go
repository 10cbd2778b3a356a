package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
)

func (a *app) userCommand() *cobra.Command {
	return group("user", "Manage SCRAM users", a.userList(), a.userSet(), a.userDelete())
}

func (a *app) userList() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List users and their SASL mechanisms",
		Args:    cobra.NoArgs,
		Example: "  barnabas user list",
		RunE: b.WithAdmin(func(cmd *cobra.Command, _ []string, adm *kadm.Client) error {
			all, err := adm.DescribeUserSCRAMs(cmd.Context())
			if err != nil {
				return fmt.Errorf("list users: %w", err)
			}
			type userInfo struct {
				Name       string   `json:"name"`
				Mechanisms []string `json:"mechanisms"`
			}
			users, rows := []userInfo{}, [][]string{{"USER", "MECHANISMS"}}
			for _, u := range all.Sorted() {
				v := userInfo{Name: u.User}
				for _, c := range u.CredInfos {
					v.Mechanisms = append(v.Mechanisms, c.Mechanism.String())
				}
				users, rows = append(users, v), append(rows, []string{v.Name, strings.Join(v.Mechanisms, ", ")})
			}
			if a.out.IsJSON() {
				return a.out.JSON(users)
			}
			return a.out.Table(rows)
		}),
	}
	b.AddFlags(cmd)
	return cmd
}

func (a *app) userSet() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "set NAME",
		Short:   "Create a user or change a password, read from standard input",
		Args:    cobra.ExactArgs(1),
		Example: "  barnabas user set alice < password.txt",
		RunE: func(cmd *cobra.Command, args []string) error {
			password, err := prompt.ReadPassword(cmd.Context(), a.in, a.out.Stderr)
			if err != nil {
				return err
			}
			changes, err := request.SetPassword(args[0], password)
			if err != nil {
				return err
			}
			cl, err := b.Client(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			return changeUser(cmd.Context(), a.out, cl, "changed", args[0], changes)
		},
	}
	b.AddFlags(cmd)
	return cmd
}

func (a *app) userDelete() *cobra.Command {
	var b connect.Brokers
	cmd := &cobra.Command{
		Use:     "delete NAME",
		Short:   "Delete a user; existing connections stay open",
		Args:    cobra.ExactArgs(1),
		Example: "  barnabas user delete alice",
		RunE: b.WithClient(func(cmd *cobra.Command, args []string, cl *kgo.Client) error {
			req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
			req.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: args[0]}}
			has, err := req.RequestWith(cmd.Context(), cl)
			if err == nil {
				err = kafkaError(has.ErrorCode, has.ErrorMessage)
			}
			if err == nil && len(has.Results) == 1 {
				err = kafkaError(has.Results[0].ErrorCode, has.Results[0].ErrorMessage)
			}
			switch {
			case errors.Is(err, kerr.ResourceNotFound):
				return fmt.Errorf("user %s does not exist", strconv.Quote(args[0]))
			case err != nil:
				return fmt.Errorf("delete user %s: %w", args[0], err)
			}
			if err := prompt.Confirm(cmd, "delete user "+args[0]); err != nil {
				return err
			}
			if cmdline.IsDryRun(cmd) {
				return a.out.Result(map[string]string{"user": args[0], "result": "would delete"}, "would delete %s\n", args[0])
			}
			return changeUser(cmd.Context(), a.out, cl, "deleted", args[0], request.DeleteUsers(has.Results))
		}),
	}
	prompt.SafeguardFlags(cmd)
	b.AddFlags(cmd)
	return cmd
}

func changeUser(ctx context.Context, out *output.Printer, cl *kgo.Client, did, name string, changes []*kmsg.AlterUserSCRAMCredentialsRequest) error {
	for _, c := range changes {
		resp, err := c.RequestWith(ctx, cl)
		if err == nil {
			for _, r := range resp.Results {
				err = errors.Join(err, kafkaError(r.ErrorCode, r.ErrorMessage))
			}
		}
		if err != nil {
			return fmt.Errorf("user %s was not %s: %w", name, did, err)
		}
	}
	return out.Result(map[string]string{"user": name, "result": did}, "%s %s\n", did, name)
}
