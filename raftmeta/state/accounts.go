package state

import (
	"math/bits"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
	sharing "github.com/barnabas-mq/barnabas/internal/cluster/usage"
)

// Every byte of ClientBytes and ZnodeBytes is charged to an account, which stands for one
// application: the groups or transactional IDs with one usage.Pattern, the configurations of one
// type, the deleted topics with one pattern, or a subtree of znodes. Accounts decide who is rejected
// at a limit, before a command is proposed. They are in neither snapshots nor the state hash, and
// Apply never reads them.
//
// There are two limits: max.metadata.bytes for View.ClientBytes, and zookeeper.max.bytes for View.ZnodeBytes
// (accounts_sizes.go estimates the sizes). A pattern is a name with its generated end masked, such as
// "sink-<id>", so that the names which one application generates fall into one account.

// accountsTables are written only by accountsOwner.
type accountsTables struct {
	accounts table[*account] // by the account's key; none has zero bytes
	ranking  table[*marker]  // by rankKey: the large accounts, largest first

	// charged is the account of the children of the last parent that chargeZnode saw. It saves the search for the
	// path's pattern, because consecutive writes usually have one parent.
	charged struct{ parent, account string }
}

// accountsOwner owns the accounts. It has no commands: the weighed tables call it on each change of
// size.
type accountsOwner struct {
	*accountsTables
}

// An account's key is the letter of its limit, followed by its name in reports.
const (
	metadataAccounts = "m"
	znodeAccounts    = "z"

	groupAccounts       = metadataAccounts + "groups "
	transactionAccounts = metadataAccounts + "transactional IDs "
	configAccounts      = metadataAccounts + "configurations of "
	deletedAccounts     = metadataAccounts + "deleted topics "
	keptMarkerAccount   = metadataAccounts + "transaction outcomes in deleted topics"

	// groupZnodes is no application's account. It is the sum of those below /consumers.
	groupZnodes = "c"
)

const (
	// minRanked is the size in bytes from which an account is in the ranking.
	minRanked = 4 << 10
	// maxCompared bounds the accounts that a report or an admission reads from the ranking.
	maxCompared = 256
	// smallestLimit is the lowest valid value of max.metadata.bytes and zookeeper.max.bytes.
	smallestLimit = 1 << 20
)

type account struct {
	marker // never encoded
	bytes  int
}

// groupAccount takes a group's name, or a key that begins with its keyName.
func groupAccount(key string) string {
	group, _, _ := strings.Cut(key, "\x00")
	return groupAccounts + sharing.Pattern(group)
}

func transactionAccount(name string) string { return transactionAccounts + sharing.Pattern(name) }

// configAccount takes a configuration's type, or its key.
func configAccount(key string) string {
	entityType, _, _ := strings.Cut(key, "\x00")
	return configAccounts + entityType
}

// znodeAccount takes a znodeKey. A znode is charged to the first two levels of its parent's path.
// The root and /consumers belong to no application, so their children are charged to themselves.
func znodeAccount(key string) string {
	path, _, _ := strings.Cut(key, "\x00")
	if !sharesAccount(path) {
		path, _ = znodePath(key)
	}
	top, below, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	second, _, deeper := strings.Cut(below, "/")
	if strings.HasPrefix(path, groupsDir) {
		return znodeAccounts + groupsDir + sharing.Pattern(second)
	}
	if deeper {
		path = "/" + top + "/" + second
	}
	return znodeAccounts + sharing.PathPattern(path)
}

// sharesAccount reports whether all children of a znode have one account.
func sharesAccount(parent string) bool {
	return parent != "" && parent != "/" && parent != groupsDir[:len(groupsDir)-1]
}

// chargeZnode, chargeGroup, chargeTransaction and chargeConfig are the charge functions of tables.
func (s *accountsOwner) chargeZnode(key string, bytes int) {
	parent, _, _ := strings.Cut(key, "\x00")
	if parent != s.charged.parent || !sharesAccount(parent) {
		s.charged.parent, s.charged.account = parent, znodeAccount(key)
	}
	owner := s.charged.account
	s.charge(owner, bytes)
	if strings.HasPrefix(owner, znodeAccounts+groupsDir) {
		s.charge(groupZnodes, bytes)
	}
}

func (s *accountsOwner) chargeGroup(key string, bytes int) {
	s.charge(groupAccount(key), bytes)
}

func (s *accountsOwner) chargeTransaction(key string, bytes int) {
	s.charge(transactionAccount(key), bytes)
}

func (s *accountsOwner) chargeConfig(key string, bytes int) {
	s.charge(configAccount(key), bytes)
}

func (s *accountsOwner) chargeKeptMarker(_ string, bytes int) {
	s.charge(keptMarkerAccount, bytes)
}

// chargeDeletedTopic leaves each group's positions on that group's account, so that deleting a topic
// gives its readers no new space.
func (s *accountsOwner) chargeDeletedTopic(old, next *DeletedTopic) {
	var removed, added []deletedPositions
	if old != nil {
		s.charge(deletedAccounts+sharing.Pattern(old.Topic.Name), -old.ownSize())
		removed = old.groups
	}
	if next != nil {
		s.charge(deletedAccounts+sharing.Pattern(next.Topic.Name), next.ownSize())
		added = next.groups
	}
	// A command changes at most one of what may be thousands of groups.
	unchanged := func(i, j int) bool {
		return min(len(removed), len(added)) > 0 && removed[i].bytes == added[j].bytes && removed[i].group == added[j].group
	}
	for unchanged(0, 0) {
		removed, added = removed[1:], added[1:]
	}
	for unchanged(len(removed)-1, len(added)-1) {
		removed, added = removed[:len(removed)-1], added[:len(added)-1]
	}
	for i := range removed {
		s.chargeGroup(removed[i].group, -removed[i].bytes)
	}
	for i := range added {
		s.chargeGroup(added[i].group, added[i].bytes)
	}
}

// charge adds bytes, which may be negative, to an account.
func (s *accountsOwner) charge(key string, bytes int) {
	before := s.balance(key)
	after := before + bytes
	if after == 0 {
		s.accounts.del(key)
	} else {
		s.accounts.put(key, &account{bytes: after})
	}
	if sizeClass(before) == sizeClass(after) {
		return
	}
	if before >= minRanked {
		s.ranking.del(rankKey(key, before))
	}
	if after >= minRanked {
		s.ranking.put(rankKey(key, after), &marker{})
	}
}

func (t *accountsTables) balance(key string) int {
	if a, ok := t.accounts.get(key); ok {
		return a.bytes
	}
	return 0
}

// sizeClass falls by one at each power of two, so that the ranking rarely changes.
func sizeClass(bytes int) byte { return byte(bits.LeadingZeros64(uint64(bytes))) }

// rankKey is the letter of the limit, the size class and the account's key.
func rankKey(key string, bytes int) string { return string([]byte{key[0], sizeClass(bytes)}) + key }

// largeAccounts calls fn for the largest accounts of a limit that hold at least the given bytes. limit is the
// letter that begins their keys.
func (v *View) largeAccounts(limit string, least int, fn func(key string, bytes int)) {
	compared := 0
	walkKeys(v.ranking.rows, limit, func(rank string, _ *marker) bool {
		class, key := rank[1], rank[2:]
		if bytes := v.balance(key); bytes >= least {
			fn(key, bytes)
		}
		compared++
		return class <= sizeClass(least) && compared < maxCompared
	})
}

// headroom returns how far the total may exceed limit when an account grows by the given bytes.
//
// What much larger accounts hold does not count against a small one, so the limit falls on the
// application that filled it. That is capped at half the limit, which bounds memory. The account's
// own size is deducted, so a second leak cannot use up the headroom of everyone else.
func (v *View) headroom(key string, growth, limit int) int {
	own := v.balance(key) + growth
	larger, largest := 0, 0
	v.largeAccounts(key[:1], max(2*own, limit/16), func(_ string, bytes int) {
		larger += bytes
		largest = max(largest, bytes)
	})
	// Names without a common pattern form no large account. They still cannot lock out the other kind.
	transactions := v.transactions.weight
	groups := v.ClientBytes() - transactions - v.configs.weight - v.deletedTopicBytes()
	switch {
	case strings.HasPrefix(key, groupAccounts) && transactions > 2*groups:
		larger = max(larger, transactions)
	case strings.HasPrefix(key, transactionAccounts) && groups > 2*transactions:
		larger = max(larger, groups)
	}
	// One account can be beyond the limit by itself, for example after the limit was lowered.
	overdraft := max(largest-limit, 0)
	return max(min(larger, limit/2+overdraft)-own, 0)
}

// ZnodeHeadroom returns how far ZnodeBytes may exceed limit for a write of the given size to path,
// because other applications hold the space.
func (v *View) ZnodeHeadroom(path string, bytes, limit int) int {
	headroom := v.headroom(znodeAccount(znodeKey(path)), bytes, limit)
	if strings.HasPrefix(path, groupsDir) {
		return headroom
	}
	// Commits through the Kafka port create znodes that only max.metadata.bytes bounds. However
	// many applications they belong to, they take at most half the limit from ZooKeeper's clients.
	return max(headroom, v.balance(groupZnodes)-limit/2)
}

// SharedLimit returns the dynamic value of max.metadata.bytes or zookeeper.max.bytes, or else
// static. An invalid value, which a znode write can store, is ignored.
func (v *View) SharedLimit(key string, static int) int {
	if dynamic := v.BrokerSettings(id.NoBroker).Number(key, 0); dynamic >= smallestLimit && dynamic < 1<<31 {
		return int(dynamic)
	}
	return static
}

// LargestUsers returns the applications that hold the most of ClientBytes and of ZnodeBytes.
func (v *View) LargestUsers() (metadata, znodes []sharing.User) {
	largest := func(limit string) []sharing.User {
		amounts := map[string]int{}
		v.largeAccounts(limit, minRanked, func(key string, bytes int) { amounts[key[1:]] = bytes })
		return sharing.Largest(amounts)
	}
	return largest(metadataAccounts), largest(znodeAccounts)
}
