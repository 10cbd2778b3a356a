package config

import (
	"slices"
	"strings"
)

// KeyOfVariable returns the key that an environment variable sets, given its name without the
// prefix, and whether Kafka or barnabas has such a key. As in Kafka's container images, _ stands
// for a dot, __ for an underscore and ___ for a dash. In the name of a SASL mechanism, or of a
// listener in listeners, a single underscore is enough.
func KeyOfVariable(name, listeners string) (key string, recognized bool) {
	key = strings.NewReplacer("___", "-", "__", "_", "_", ".").Replace(strings.ToLower(name))
	if rest, ok := strings.CutPrefix(key, listenerPrefix); ok {
		var names []string
		for item := range strings.SplitSeq(listeners, ",") {
			listener, _, _ := strings.Cut(strings.TrimSpace(item), ":")
			names = append(names, listener)
		}
		slices.SortFunc(names, func(a, b string) int { return len(a) - len(b) })
		for _, candidate := range names { // with listeners A and A_SSL, a.ssl.client.auth is A's and a.ssl.ssl.client.auth is A_SSL's
			listener, bare := cutName(rest, candidate)
			if listener == "" {
				continue
			}
			mechanism, bare := cutName(bare, mechanisms...)
			key = listenerPrefix + listener + mechanism + bare
			if _, ok := listenerKeySpec(key); ok {
				break
			}
		}
	}
	_, recognized = known[key]
	return key, recognized || whyIgnored(key) != unknownKey
}

// cutName removes one of names and a dot from the start of key, treating all separators alike. It
// returns that prefix as a file would spell it.
func cutName(key string, names ...string) (prefix, rest string) {
	dotted := strings.NewReplacer("_", ".", "-", ".").Replace
	for _, name := range names {
		if prefix = strings.ToLower(name) + "."; strings.HasPrefix(dotted(key), dotted(prefix)) {
			return prefix, key[len(prefix):]
		}
	}
	return "", key
}

// NormalizeKey returns the key that a node reads, whatever its case and the spaces around it.
func NormalizeKey(key string) string { return strings.ToLower(strings.TrimSpace(key)) }
