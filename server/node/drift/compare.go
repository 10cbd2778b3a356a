package drift

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/id"
)

// Member is a registered node with its settings in force.
type Member struct {
	ID             id.BrokerID `json:"id"`
	ControllerOnly bool        `json:"controllerOnly,omitempty"`
	Values         Values      `json:"values"` // nil if the node did not respond
}

// Objections describes each setting in which a new node is laxer than every member. Matching one
// member suffices, so that a node can join during a rolling change.
// Each entry of rules names a setting, and its laxer function is nil if a difference is only reported. Values are
// compared by their meaning, which is the same for all spellings with the same effect.
func Objections(own Values, members []Member) (out []string) {
	members = references(members)
	for _, r := range rules {
		value, applies := own[r.key]
		theirs := distinctValues(members, r.key)
		if !applies || r.laxer == nil || len(theirs) == 0 {
			continue
		}
		if !slices.ContainsFunc(theirs, func(other string) bool { return !r.laxer(meaning(r.key, value), meaning(r.key, other)) }) {
			out = append(out, fmt.Sprintf("%s is %s here, but %s", r.key, shown(value), describe(members, r.key)))
		}
	}
	return out
}

// references returns the members that a new node must match. Controller-only nodes often have a
// minimal file, so they count only in place of brokers that are all down.
func references(members []Member) []Member {
	brokers := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.ControllerOnly })
	if len(brokers) == 0 || slices.ContainsFunc(brokers, func(m Member) bool { return m.Values != nil }) {
		return brokers
	}
	return members
}

// Differences maps each key on which members disagree to a text such as "-1 on nodes 1, 2 and 5 on node 3".
func Differences(members []Member) map[string]string {
	out := map[string]string{}
	for _, r := range rules {
		if len(distinctValues(members, r.key)) > 1 {
			out[r.key] = describe(members, r.key)
		}
	}
	return out
}

// Unguarded returns the controller-only nodes that serve ZooKeeper clients without an authorizer, although a broker
// has one. A migrated ZooKeeper host is such a node unless it was given the brokers' settings.
func Unguarded(members []Member) (nodes []id.BrokerID) {
	hasAuthorizer := func(m Member) bool { return m.Values[keyAuthorizer] == isSet }
	if !slices.ContainsFunc(members, func(m Member) bool { return !m.ControllerOnly && hasAuthorizer(m) }) {
		return nil
	}
	for _, m := range members {
		_, servesZooKeeper := m.Values[keySetACL] // that rule applies only then
		if m.ControllerOnly && servesZooKeeper && !hasAuthorizer(m) {
			nodes = append(nodes, m.ID)
		}
	}
	return nodes
}

func distinctValues(members []Member, key string) (values []string) {
	for _, m := range members {
		value, ok := m.Values[key]
		if ok && !slices.ContainsFunc(values, func(seen string) bool { return equivalent(key, seen, value) }) {
			values = append(values, value)
		}
	}
	return values
}

func describe(members []Member, key string) string {
	var groups []string
	for _, value := range distinctValues(members, key) {
		var ids []string
		for _, m := range members {
			if own, ok := m.Values[key]; ok && equivalent(key, own, value) {
				ids = append(ids, fmt.Sprint(m.ID))
			}
		}
		groups = append(groups, fmt.Sprintf("%s on %s %s", shown(value), choose(len(ids) == 1, "node", "nodes"), strings.Join(ids, ", ")))
	}
	return strings.Join(groups, " and ")
}

// shown abbreviates a long set, such as the CAs of a system's trust store.
func shown(value string) string {
	const most = 10
	if items := split(value, setSeparator); len(items) > most {
		return fmt.Sprintf("%s (and %d more)", strings.Join(items[:most], setSeparator), len(items)-most)
	}
	return cmp.Or(value, "unset")
}
