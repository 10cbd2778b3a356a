package console

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
)

var usersPage = page{"GET /users", "users", limitConcurrency(showUsers)}

type userRow struct{ Name, Mechanisms string }

// showUsers lists who has a password, as `barnabas user list` does.
func showUsers(v *visit) (string, any, error) {
	all, err := describeUsers(v)
	if err != nil {
		return "", nil, err
	}
	var rows []userRow
	for _, u := range all {
		var by []string
		for _, c := range u.CredentialInfos {
			by = append(by, map[int8]string{1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}[c.Mechanism])
		}
		rows = append(rows, userRow{u.User, strings.Join(by, ", ")})
	}
	slices.SortFunc(rows, func(x, y userRow) int { return cmp.Compare(x.Name, y.Name) })
	return "Users", newList(v, "", "Users", rows, func(r *userRow) string { return r.Name }, append([]column[userRow]{
		{name: "User", render: func(r *userRow) cell { return text(r.Name) }},
		{name: "SASL mechanisms", class: "wide", render: func(r *userRow) cell { return text(r.Mechanisms) }},
	}, actionColumn(v, func(r *userRow) cell {
		return cell{
			actionLink("Change the password", setUser, r.Name, "user", r.Name),
			actionLink("Delete", deleteUser, r.Name, "user", r.Name),
		}
	})...)), nil
}

func describeUsers(v *visit, names ...string) ([]kmsg.DescribeUserSCRAMCredentialsResponseResult, error) {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, name := range names {
		req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
	}
	resp, err := ask[*kmsg.DescribeUserSCRAMCredentialsResponse](v, v.node.Self(), req)
	if err != nil {
		return nil, err
	}
	return resp.Results, readError(resp.ErrorCode)
}

func toUsers(formValues) pageLink { return pageLink{"Users", link("users")} }

var setUser = change{name: "set-user", title: "Set a user's password", up: toUsers,
	form: func(_ *visit, s formValues) ([]input, error) {
		return []input{
			{Name: "user", Label: "User", Value: s.get("user")},
			{Name: "password", Label: "Password", Value: s.get("password"), Password: true},
		}, nil
	},
	plan: func(v *visit, s formValues) (*plan, error) {
		name := s.get("user")
		has, err := describeUsers(v, name)
		if err != nil {
			return nil, err
		}
		p := &plan{
			Does:    fmt.Sprintf("This creates the user %s with the password that you enter here.", name),
			Button:  "Create the user",
			Done:    fmt.Sprintf("The user %s was created.", name),
			Command: command{line: shell.Barnabas("user set", name), after: " < password.txt"},
			Next:    toUsers(s),
			basis:   credentialsBasis(v.view, name),
		}
		if len(has) == 1 && has[0].CredentialInfos != nil {
			p.Does = fmt.Sprintf("This changes the password of the user %s. Existing connections stay open.", name)
			p.Button = "Change the password"
			p.Done = fmt.Sprintf("The password of the user %s was changed.", name)
		}
		p.do = func() error {
			changes, err := request.SetPassword(name, s.get("password"))
			if err != nil {
				return err
			}
			return changeUser(v, changes)
		}
		return p, nil
	}}

var deleteUser = change{name: "delete-user", title: "Delete a user", up: toUsers,
	form: func(_ *visit, s formValues) ([]input, error) {
		return []input{{Name: "user", Label: "User", Value: s.get("user"), Given: true}}, nil
	},
	plan: func(v *visit, s formValues) (*plan, error) {
		name := s.get("user")
		has, err := describeUsers(v, name)
		switch {
		case err != nil:
			return nil, err
		case len(has) != 1 || has[0].CredentialInfos == nil:
			return nil, errors.New("unknown user " + name)
		}
		p := &plan{
			Does: fmt.Sprintf("The user %s will no longer be able to authenticate. "+
				"Existing connections and the user's ACLs remain.", name),
			Destroys: true,
			Button:   "Delete the user " + name,
			Done:     fmt.Sprintf("The user %s was deleted.", name),
			Command:  command{line: shell.Barnabas("user delete", name)},
			Next:     toUsers(s),
			basis:    credentialsBasis(v.view, name),
		}
		p.do = func() error { return changeUser(v, request.DeleteUsers(has)) }
		return p, nil
	}}

func changeUser(v *visit, changes []*kmsg.AlterUserSCRAMCredentialsRequest) error {
	for _, req := range changes {
		resp, err := ask[*kmsg.AlterUserSCRAMCredentialsResponse](v, v.node.Self(), req)
		if err == nil {
			err = firstError(resp.Results, func(r *kmsg.AlterUserSCRAMCredentialsResponseResult) error {
				return changeError(r.ErrorCode, r.ErrorMessage)
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
