package ignored

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

// This file says why ZooKeeper ignores a line of zoo.cfg that a barnabas node would apply. In an entry, e.java is the
// line as ZooKeeper parses it, and e.key the node's normalized key. The zero Reason means that there is no such
// difference.

// ZooKeeper is a ZooKeeper server.
type ZooKeeper struct {
	// Version returns the three numbers of its release, or nil if that is unknown. It is called only when needed,
	// and may be nil itself.
	Version func() []int
}

// zooKey is a key of zoo.cfg that affects a node.
type zooKey struct {
	name  string
	first []int // the release that added it, unless 3.4.6 has it
	// isProperty means that ZooKeeper reads it as the system property zookeeper.NAME, which a node accepts as a key.
	isProperty bool
}

const (
	readOnlyProperty = "readonlymode.enabled"
	wordsKey         = "4lw.commands.whitelist"
)

var zooKeys = []zooKey{
	{name: "clientPort"},
	{name: "clientPortAddress"},
	{name: "dataDir"},
	{name: "dataLogDir"},
	{name: "maxClientCnxns"},
	{name: "maxSessionTimeout"},
	{name: "minSessionTimeout"},
	{name: "sasl.serverconfig"},
	{name: "tickTime"},
	{name: "DigestAuthenticationProvider.superDigest", isProperty: true},
	{name: "skipACL", isProperty: true},
	{name: wordsKey, first: []int{3, 4, 10}},
	{name: "sessionRequireClientSASLAuth", first: []int{3, 5, 9}},
	{name: "enforce.auth.enabled", first: []int{3, 7, 0}},
	{name: "enforce.auth.schemes", first: []int{3, 7, 0}},
	{name: "enforceQuota", first: []int{3, 7, 0}, isProperty: true},
}

func zooKeyOf(key string) (_ zooKey, found bool) {
	i := slices.IndexFunc(zooKeys, func(k zooKey) bool { return strings.EqualFold(k.name, key) })
	if i < 0 {
		return zooKey{}, false
	}
	return zooKeys[i], true
}

// isProperty reports whether a key in lower case is one of ZooKeeper's system properties that a node accepts.
func isProperty(key string) bool {
	name, hasPrefix := strings.CutPrefix(key, "zookeeper.")
	k, _ := zooKeyOf(name)
	isKnown := hasPrefix && k.isProperty
	return isKnown || key == readOnlyProperty
}

func isOfZooKeeper(key string) bool {
	_, found := zooKeyOf(key)
	return found || isProperty(key)
}

// IsMisspelledProperty reports whether a system property differs from one of ZooKeeper's only in case.
func IsMisspelledProperty(name string) bool {
	k, found := zooKeyOf(strings.TrimPrefix(strings.ToLower(name), "zookeeper."))
	return found && name != "zookeeper."+k.name
}

func (z ZooKeeper) reason(e entry) Reason {
	k, found := zooKeyOf(e.key)
	value := javaconf.Trim(e.java.Value)
	switch {
	case isProperty(e.key):
		return Reason{Why: "it reads this key only as a system property"}
	case !found:
		return Reason{}
	case javaconf.Trim(e.java.Key) != k.name:
		return e.misspelling(k.name)
	case k.name == "skipACL" && value != "yes":
		return Reason{Why: "it accepts no other value than yes"}
	case k.first == nil, z.Version == nil:
		return Reason{}
	case k.name == wordsKey && value == "*": // a release without the list serves all words too
		return Reason{}
	}
	if version := z.Version(); version != nil && slices.Compare(version, k.first) < 0 {
		return Reason{Why: fmt.Sprintf("the key came with release %d.%d.%d", k.first[0], k.first[1], k.first[2]), NeedsLaterRelease: true}
	}
	return Reason{}
}
