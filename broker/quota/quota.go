// Package quota decides how much a client may use, by quotas as Kafka has them: bytes (KIP-13), request time (KIP-124), changes of topics
// (KIP-599) and new connections (KIP-612).
//
// They are configurations of users, clients, a user's clients, and addresses.
package quota

import (
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Kind is what a quota is of, by the name of its setting.
type Kind string

// The kinds. Each limits what is used in a second. Connections are counted for an address, all else for a user and his client.
const (
	Produced    Kind = "producer_byte_rate"       // bytes
	Consumed    Kind = "consumer_byte_rate"       // bytes
	RequestTime Kind = "request_percentage"       // hundredths of a second of work
	Mutations   Kind = "controller_mutation_rate" // partitions created and deleted
	Connections Kind = "connection_creation_rate"
)

// kinds says of each whether its quota is a whole number, and whether it is an address's.
var kinds = map[Kind]struct{ whole, address bool }{
	Produced: {whole: true}, Consumed: {whole: true}, RequestTime: {}, Mutations: {}, Connections: {whole: true, address: true},
}

// Check says why a quota cannot be set, or removed; empty: it can.
func Check(e Entity, kind Kind, rate float64, remove bool) string {
	k, ok := kinds[kind]
	switch {
	case !ok || k.address != (e.IP != ""):
		return fmt.Sprintf("quota key %.100q is not valid for this entity type", string(kind))
	case remove:
	case k.whole && rate != math.Trunc(rate):
		return fmt.Sprintf("%s must be an integer, not %v", kind, rate)
	case !(rate > 0) || math.IsInf(rate, 1):
		return fmt.Sprintf("%s must be greater than 0, not %v", kind, rate)
	}
	return ""
}

// Default is the name of the entity that stands for all that have no quota of their own.
const Default = "<default>"

// Entity is whom a quota is for. What it says nothing of is not set; Default is all others.
type Entity struct{ User, Client, IP string }

// types are those of the state's rows.
const users, clients = "users", "clients"

// Row names the row of the state with an entity's quotas.
func (e Entity) Row() (typ, name string) {
	switch {
	case e.IP != "":
		return state.IPConfigs, escape(e.IP)
	case e.Client == "":
		return users, escape(e.User)
	case e.User == "":
		return clients, escape(e.Client)
	}
	return state.UserClientConfigs, escape(e.User) + "/" + escape(e.Client)
}

// escape writes a name as Kafka names its znode.
func escape(name string) string {
	if name == Default {
		return name
	}
	return state.ConfigName(name)
}

func entityOf(typ, row string) (e Entity, ok bool) {
	names := strings.Split(row, "/")
	for i, n := range names {
		name, err := url.QueryUnescape(n)
		if err != nil || name == "" {
			return e, false
		}
		names[i] = name
	}
	switch {
	case typ == state.UserClientConfigs && len(names) == 2:
		e.User, e.Client = names[0], names[1]
	case len(names) > 1:
		return e, false
	case typ == users:
		e.User = names[0]
	case typ == clients:
		e.Client = names[0]
	case typ == state.IPConfigs:
		e.IP = names[0]
	}
	return e, true
}

// Quotas are all quotas as they were at one time. They do not change.
type Quotas struct {
	rates  map[Entity]map[Kind]float64
	others map[Kind]float64
}

// FromView reads the quotas. others are those of each client id that has none.
func FromView(v *state.View, others map[Kind]float64) *Quotas {
	q := &Quotas{map[Entity]map[Kind]float64{}, others}
	for _, typ := range []string{users, clients, state.UserClientConfigs, state.IPConfigs} {
		v.Configs(typ, func(row *state.Config) bool {
			e, ok := entityOf(typ, row.Name)
			for _, kv := range row.Entries {
				// Old tools write what they like; a user's row has passwords too.
				rate, err := strconv.ParseFloat(kv.Value, 64)
				if _, known := kinds[Kind(kv.Name)]; !ok || !known || err != nil || !(rate > 0) {
					continue
				}
				if q.rates[e] == nil {
					q.rates[e] = map[Kind]float64{}
				}
				q.rates[e][Kind(kv.Name)] = rate
			}
			return true
		})
	}
	return q
}

// Any reports whether there is a quota at all.
func (q *Quotas) Any() bool { return len(q.rates) > 0 || len(q.others) > 0 }

// Each calls fn for each entity that has quotas, in no order.
func (q *Quotas) Each(fn func(e Entity, rates map[Kind]float64)) {
	for e, rates := range q.rates {
		fn(e, rates)
	}
}

// Share is what a quota is counted for: all to whom it applies together, or each alone when it is a default.
type Share struct {
	Kind   Kind
	Entity Entity
}

// Of returns the quota of a user's client, the most special one that there is.
func (q *Quotas) Of(kind Kind, user, client string) (rate float64, s Share, ok bool) {
	for _, e := range [...]Entity{
		{User: user, Client: client}, {User: user, Client: Default}, {User: user},
		{User: Default, Client: client}, {User: Default, Client: Default}, {User: Default},
		{Client: client}, {Client: Default},
	} {
		if rate, ok = q.rates[e][kind]; !ok {
			continue
		}
		if e.User != "" {
			e.User = user
		}
		if e.Client == Default {
			e.Client = state.ClientKey(client) // a client makes up as many ids as he likes, and as long ones
		}
		return rate, Share{kind, e}, true
	}
	rate, ok = q.others[kind]
	return rate, Share{kind, Entity{Client: state.ClientKey(client)}}, ok
}

// OfAddress returns the quota of an address.
func (q *Quotas) OfAddress(ip string) (rate float64, s Share, ok bool) {
	for _, name := range [...]string{ip, Default} {
		if rate, ok = q.rates[Entity{IP: name}][Connections]; ok {
			return rate, Share{Connections, Entity{IP: ip}}, true
		}
	}
	return 0, Share{}, false
}

// longestDebt bounds what is owed, so that a quota smaller than one batch shuts nobody out.
const longestDebt = time.Minute

// Use is what was used of a quota. Who has used nothing for a window may use a window's worth at once.
type Use struct {
	left float64
	at   time.Time
}

// Begin is the use of somebody new.
func Begin(now time.Time, rate float64, window time.Duration) Use {
	return Use{rate * window.Seconds(), now}
}

// refill adds what has come in since.
func (u *Use) refill(now time.Time, rate float64, window time.Duration) {
	u.left = min(u.left+rate*now.Sub(u.at).Seconds(), rate*window.Seconds())
	u.at = now
}

// Take uses some of a quota, and returns how long it then takes until nothing is owed.
func (u *Use) Take(now time.Time, rate float64, window time.Duration, amount float64) time.Duration {
	u.refill(now, rate, window)
	u.left = max(u.left-amount, -rate*longestDebt.Seconds())
	return u.owed(rate)
}

// Try uses some of a quota if nothing is owed.
func (u *Use) Try(now time.Time, rate float64, window time.Duration, amount float64) (wait time.Duration, ok bool) {
	u.refill(now, rate, window)
	if u.left < 0 {
		return u.owed(rate), false
	}
	return u.Take(now, rate, window, amount), true
}

func (u *Use) owed(rate float64) time.Duration {
	if u.left >= 0 {
		return 0
	}
	return time.Duration(-u.left / rate * float64(time.Second))
}

// Rested says that nothing of the last window was used: the use need not be kept.
func (u *Use) Rested(now time.Time, rate float64, window time.Duration) bool {
	return u.left+rate*now.Sub(u.at).Seconds() >= rate*window.Seconds()
}
