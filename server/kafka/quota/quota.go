// Package quota resolves and meters Kafka's client quotas: byte rates (KIP-13), request time
// (KIP-124), partition mutations (KIP-599) and connection creation (KIP-612).
//
// Quotas is an immutable snapshot of the rates configured for each Entity. It maps a client to a
// Share, the key of a token bucket (Use). Callers own the buckets, synchronize access to them and
// supply the time.
package quota

import (
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// Kind is a quota's configuration key.
type Kind string

// All quotas are rates per second. Connections applies to IP addresses, and the others to users and
// client IDs.
const (
	Produced    Kind = "producer_byte_rate"       // bytes
	Consumed    Kind = "consumer_byte_rate"       // bytes
	RequestTime Kind = "request_percentage"       // hundredths of a second of work
	Mutations   Kind = "controller_mutation_rate" // partitions created and deleted
	Connections Kind = "connection_creation_rate"
)

// kinds records which quotas must be integers, and which apply to IP addresses.
var kinds = map[Kind]struct{ whole, address bool }{
	Produced: {whole: true}, Consumed: {whole: true}, RequestTime: {}, Mutations: {}, Connections: {whole: true, address: true},
}

// Kinds returns all quota keys, sorted.
func Kinds() []Kind { return slices.Sorted(maps.Keys(kinds)) }

// Check returns why a quota change is invalid, or "".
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

// namedDefault represents a user or client whose actual name is "<default>". It is invalid UTF-8,
// and so differs from every name.
const namedDefault = "\xff" + Default

// Named returns the Entity field for a user name or client ID. It is never Default.
func Named(name string) string {
	if name == Default {
		return namedDefault
	}
	return name
}

// NameOf is the inverse of Named.
func NameOf(field string) string {
	if field == namedDefault {
		return Default
	}
	return field
}

// Entity is the subject of a quota. Each field is a name (see Named), Default, or empty if it is
// not part of the entity.
type Entity struct{ User, Client, IP string }

// Config types in the metadata.
const users, clients = "users", "clients"

// Row returns the config type and name under which the entity's quotas are stored.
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
	return state.ConfigName(NameOf(name))
}

func entityOf(typ, row string) (e Entity, ok bool) {
	names := strings.Split(row, "/")
	for i, n := range names {
		name, err := url.QueryUnescape(n)
		if err != nil || name == "" {
			return e, false
		}
		if n != Default {
			names[i] = Named(name)
		}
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

// Quotas is an immutable snapshot of all configured quotas.
type Quotas struct {
	rates  map[Entity]map[Kind]float64
	others map[Kind]float64
}

// FromView reads the quotas from the metadata. others are the fallback rates per client ID.
func FromView(v *state.View, others map[Kind]float64) *Quotas {
	q := &Quotas{map[Entity]map[Kind]float64{}, others}
	for _, typ := range []string{users, clients, state.UserClientConfigs, state.IPConfigs} {
		v.Configs(typ, func(row *state.Config) bool {
			e, ok := entityOf(typ, row.Name)
			for _, kv := range row.Entries {
				// Skip SCRAM credentials, and invalid values written by ZooKeeper-based tools.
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

// Share identifies a token bucket. Clients that match a named entity share one, while a default
// quota gives each name its own.
type Share struct {
	Kind   Kind
	Entity Entity
}

// Of returns the most specific quota for a user and client ID.
func (q *Quotas) Of(kind Kind, user, client string) (rate float64, s Share, ok bool) {
	user, client = Named(user), Named(client)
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
			e.Client = state.ClientKey(client) // bounds the length of a client-chosen ID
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

// longestDebt caps the throttle time, so that a quota smaller than one batch cannot lock a client
// out.
const longestDebt = time.Minute

// Use is a token bucket that holds up to one window of quota and can go into debt.
//
// It is not a ratelimit.Limiter, which keeps debt as time: a changed quota must apply to the
// existing debt at once.
type Use struct {
	left float64
	at   time.Time
}

// Begin returns a full bucket.
func Begin(now time.Time, rate float64, window time.Duration) Use {
	return Use{rate * window.Seconds(), now}
}

// refill adds the tokens accrued since the last call.
func (u *Use) refill(now time.Time, rate float64, window time.Duration) {
	u.left = min(u.left+rate*now.Sub(u.at).Seconds(), rate*window.Seconds())
	u.at = now
}

// Take consumes amount and returns the time until the bucket is out of debt.
func (u *Use) Take(now time.Time, rate float64, window time.Duration, amount float64) time.Duration {
	u.refill(now, rate, window)
	u.left = max(u.left-amount, -rate*longestDebt.Seconds())
	return u.owed(rate)
}

// Try is like Take, but consumes nothing and returns false if the bucket is already in debt.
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

// Rested reports whether the bucket has refilled completely, and can therefore be discarded.
func (u *Use) Rested(now time.Time, rate float64, window time.Duration) bool {
	return u.left+rate*now.Sub(u.at).Seconds() >= rate*window.Seconds()
}
