package request

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Each names, in place of a user, a client id or an address, all who have no quota of their own.
const Each = "*"

// Whose says for whom a quota is; "" says nothing.
type Whose struct{ User, ClientID, IP string }

// Types of what quotas are for, in requests.
const (
	quotaUser   = "user"
	quotaClient = "client-id"
	quotaIP     = "ip"
)

// WhoseOf reads for whom a quota is that a broker lists.
func WhoseOf(entry *kmsg.DescribeClientQuotasResponseEntry) (w Whose) {
	for _, e := range entry.Entity {
		name := Each
		if e.Name != nil {
			name = *e.Name
		}
		switch e.Type {
		case quotaUser:
			w.User = name
		case quotaClient:
			w.ClientID = name
		case quotaIP:
			w.IP = name
		}
	}
	return w
}

// ParseRate reads the value of a quota.
func ParseRate(text string) (float64, error) {
	n, err := strconv.ParseFloat(text, 64)
	if err != nil || !(n > 0) {
		return 0, fmt.Errorf("%q is not a positive number", text)
	}
	return n, nil
}

// Alter sets quotas, and removes those without a value.
func (w Whose) Alter(rates map[string]*float64) (*kmsg.AlterClientQuotasRequest, error) {
	entry := kmsg.NewAlterClientQuotasRequestEntry()
	for _, of := range []struct{ typ, name string }{{quotaUser, w.User}, {quotaClient, w.ClientID}, {quotaIP, w.IP}} {
		if of.name == "" {
			continue
		}
		e := kmsg.NewAlterClientQuotasRequestEntryEntity()
		if e.Type = of.typ; of.name != Each {
			e.Name = &of.name
		}
		entry.Entity = append(entry.Entity, e)
	}
	if entry.Entity == nil {
		return nil, errors.New("specify a user, a client ID, a user and client ID, or an IP address for the quota")
	}
	for name, rate := range rates {
		op := kmsg.NewAlterClientQuotasRequestEntryOp()
		if op.Key, op.Remove = name, rate == nil; rate != nil {
			op.Value = *rate
		}
		entry.Ops = append(entry.Ops, op)
	}
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Entries = append(req.Entries, entry)
	return req, nil
}
