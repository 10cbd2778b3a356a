package request

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Each is the name of the default quota entity for users, client IDs or IP addresses.
const Each = "*"

// Whose is a client quota entity. Empty fields are not part of it.
type Whose struct{ User, ClientID, IP string }

// Entity types in quota requests.
const (
	quotaUser   = "user"
	quotaClient = "client-id"
	quotaIP     = "ip"
)

// WhoseOf returns the entity of a DescribeClientQuotas entry.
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

// Alter builds a request that sets the entity's quotas. A nil rate removes that quota.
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
