// Package usage describes resources that all clients share, and attributes them to applications.
// An application is recognized by the Pattern of the names that it chooses. A Cleanup deletes the unused metadata
// that one has left behind. The package is pure. See docs/reference/limits.md.
package usage

import (
	"cmp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
)

// Dynamic broker configuration keys that govern shared resources.
const (
	MetadataKey             = setting.MaxMetadataBytesKey
	ZnodesKey               = setting.ZooKeeperMaxBytesKey
	ProducerStateKey        = setting.MaxProducerStateBytesKey
	ZooKeeperConnectionsKey = setting.ZooKeeperMaxClientCnxnsKey
	TransactionExpiryKey    = setting.TransactionalIDExpirationMsKey
)

// Listed is the number of users that a report names.
const Listed = 5

// User is an application, address or topic, with the amount of a resource that it holds.
type User struct {
	Name   string
	Amount int
}

// Largest returns the Listed largest users, in descending order.
func Largest(amounts map[string]int) []User {
	var users []User
	for name, amount := range amounts {
		users = append(users, User{name, amount})
	}
	slices.SortFunc(users, func(a, b User) int {
		return cmp.Or(cmp.Compare(b.Amount, a.Amount), strings.Compare(a.Name, b.Name))
	})
	return users[:min(len(users), Listed)]
}

// Limit is the state of one shared resource on one node. Nodes exchange it as JSON.
type Limit struct {
	Resource   string // the metrics label
	Title      string
	Used, Max  int
	Bytes      bool // amounts are bytes, not counts
	Replicated bool // Used and Users are the same on every node
	Users      []User
	Remedy     string
}

// NearlyFull reports whether over 80% are used. The alert BarnabasLimitNearlyReached has the same
// threshold.
func (l *Limit) NearlyFull() bool { return l.Max > 0 && float64(l.Used) > 0.8*float64(l.Max) }

// maxTallied bounds the names in a Tally.
const maxTallied = 256

// Tally finds the most frequent names of a stream in bounded memory (Misra and Gries). A count is
// too low by at most the stream's length divided by maxTallied.
type Tally map[string]int

// Add counts one occurrence.
func (t Tally) Add(name string) {
	if t[name] > 0 || len(t) < maxTallied {
		t[name]++
		return
	}
	for other := range t {
		if t[other]--; t[other] == 0 {
			delete(t, other)
		}
	}
}
