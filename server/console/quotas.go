package console

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/internal/base/shell"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
	"github.com/barnabas-mq/barnabas/internal/cluster/request"
)

var quotasPage = page{"GET /quotas", "quotas", limitConcurrency(showQuotas)}

type quotaRow struct {
	Whose request.Whose
	Key   string
	Rate  float64
}

// quotaKind describes how to display a quota key.
type quotaKind struct{ key, title, unit string }

var quotaKinds = []quotaKind{
	{"producer_byte_rate", "Produce byte rate", "/s"},
	{"consumer_byte_rate", "Consume byte rate", "/s"},
	{"request_percentage", "Request time", " %"},
	{"controller_mutation_rate", "Partition mutation rate", "/s"},
	{"connection_creation_rate", "Connection creation rate", "/s"},
}

// kindOf looks up a quota key, with a fallback for keys from newer brokers.
func kindOf(key string) quotaKind {
	if i := slices.IndexFunc(quotaKinds, func(k quotaKind) bool { return k.key == key }); i >= 0 {
		return quotaKinds[i]
	}
	return quotaKind{key: key, title: key}
}

// showQuotas is the equivalent of `barnabas quota list`.
func showQuotas(v *visit) (string, any, error) {
	req := kmsg.NewPtrDescribeClientQuotasRequest()
	req.SetVersion(1)
	resp, err := ask[*kmsg.DescribeClientQuotasResponse](v, v.node.Self(), req)
	if err == nil {
		err = readError(resp.ErrorCode)
	}
	if err != nil {
		return "", nil, err
	}
	var rows []quotaRow
	for i := range resp.Entries {
		for _, q := range resp.Entries[i].Values {
			rows = append(rows, quotaRow{request.WhoseOf(&resp.Entries[i]), q.Key, q.Value})
		}
	}
	return "Quotas", newList(v, "", "Quotas", rows,
		func(r *quotaRow) string { return quotaEntity(r.Whose) + " " + r.Key + " " + kindOf(r.Key).title },
		append([]column[quotaRow]{
			{name: "Entity", render: func(r *quotaRow) cell { return text(quotaEntity(r.Whose)) }},
			{name: "Quota", render: func(r *quotaRow) cell { return cell{{Text: kindOf(r.Key).title, Help: r.Key}} }},
			{name: "Limit", help: "Per broker. A request time of 100 % is one CPU.", class: "n", render: (*quotaRow).limitCell},
		}, actionColumn(v, func(r *quotaRow) cell {
			return cell{
				actionLink("Change", setQuota, r.Key+" of "+quotaEntity(r.Whose),
					"user", r.Whose.User,
					"client", r.Whose.ClientID,
					"ip", r.Whose.IP,
					"key", r.Key,
					"rate", inDigits(r.Rate)),
			}
		})...)), nil
}

func inDigits(rate float64) string { return strconv.FormatFloat(rate, 'f', -1, 64) }

func (r *quotaRow) limitCell() cell {
	amount := inDigits(r.Rate)
	if strings.HasSuffix(r.Key, "_byte_rate") {
		amount = display.Bytes(int64(r.Rate))
	}
	return text(amount + kindOf(r.Key).unit)
}

func quotaEntity(w request.Whose) string {
	say := func(what, name string) string {
		if name == request.Each {
			return "default " + what
		}
		return what + " " + name
	}
	switch {
	case w.IP != "":
		return say("address", w.IP)
	case w.User == "":
		return say("client id", w.ClientID)
	case w.ClientID == "":
		return say("user", w.User)
	}
	return say("user", w.User) + ", " + say("client id", w.ClientID)
}

var setQuota = change{name: "set-quota", title: "Set a quota", up: func(formValues) pageLink { return pageLink{"Quotas", link("quotas")} },
	form: func(_ *visit, s formValues) ([]input, error) {
		key := input{Name: "key", Label: "Quota", Value: s.get("key"), Choices: []choice{{"", "Choose one", false}}}
		for _, k := range quotaKinds {
			key.Choices = append(key.Choices, choice{k.key, k.title, k.key == key.Value})
		}
		return []input{
			{
				Name:     "user",
				Label:    "User",
				Value:    s.get("user"),
				Optional: true,
				Help:     "Use * as the user, client ID or address to set the default.",
			},
			{
				Name:     "client",
				Label:    "Client ID",
				Value:    s.get("client"),
				Optional: true,
				Help:     "Combined with a user, applies to that user's clients with this ID.",
			},
			{
				Name:     "ip",
				Label:    "Address",
				Value:    s.get("ip"),
				Optional: true,
				Help:     "Only for the connection creation rate, without a user or client ID.",
			},
			key,
			{
				Name:     "rate",
				Label:    "Limit",
				Value:    s.get("rate"),
				Optional: true,
				Help:     "Per second and broker. A request time of 100 is one CPU. Leave empty to remove the quota.",
			},
		}, nil
	},
	plan: func(v *visit, s formValues) (*plan, error) {
		w := request.Whose{User: s.get("user"), ClientID: s.get("client"), IP: s.get("ip")}
		key := s.get("key")
		rates := map[string]*float64{}
		subcommand, setting := "unset", key
		rates[key] = nil
		if s.get("rate") != "" {
			rate, err := request.ParseRate(s.get("rate"))
			if err != nil {
				return nil, err
			}
			subcommand = "set"
			setting = key + "=" + s.get("rate")
			rates[key] = &rate
		}
		req, err := w.Alter(rates)
		if err != nil {
			return nil, err
		}
		line := shell.Barnabas("quota "+subcommand, setting)
		for _, of := range [][2]string{{"--user", w.User}, {"--client-id", w.ClientID}, {"--ip", w.IP}} {
			if of[1] != "" {
				line = line.With(of[0], of[1])
			}
		}
		p := &plan{
			Does:    fmt.Sprintf("This sets a quota for %s: %s.", quotaEntity(w), setting),
			Command: command{line: line},
			Button:  "Set the quota",
			Done:    "The quota was set.",
			Next:    pageLink{"Quotas", link("quotas")},
		}
		if subcommand == "unset" {
			p.Does = fmt.Sprintf("This removes a quota for %s: %s.", quotaEntity(w), key)
			p.Button = "Remove the quota"
			p.Done = "The quota was removed."
		}
		return p.withDryRun(func(trial bool) error {
			req.SetVersion(1)
			req.ValidateOnly = trial
			resp, err := ask[*kmsg.AlterClientQuotasResponse](v, v.node.Self(), req)
			if err != nil {
				return err
			}
			return firstError(resp.Entries, func(e *kmsg.AlterClientQuotasResponseEntry) error {
				return changeError(e.ErrorCode, e.ErrorMessage)
			})
		}), nil
	}}
