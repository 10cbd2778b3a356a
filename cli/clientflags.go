package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// topicList is a --topic flag that keeps every distinct value.
type topicList []string

func (l *topicList) String() string { return strings.Join(*l, ",") }
func (l *topicList) Type() string   { return "string" }

func (l *topicList) Set(value string) error {
	for _, topic := range splitList(value) {
		if !slices.Contains(*l, topic) {
			*l = append(*l, topic)
		}
	}
	return nil
}

// clientSettings reads --command-config. It warns about keys that neither configure security nor are among those that the caller uses.
func (a *app) clientSettings(file string, used ...string) (map[string]string, error) {
	who, err := readAccount(file)
	if err != nil {
		return nil, err
	}
	ignored := slices.DeleteFunc(slices.Sorted(maps.Keys(who.settings)), func(key string) bool {
		family, _, _ := strings.Cut(key, ".")
		return slices.Contains([]string{"security", "ssl", "sasl", "config"}, family) || slices.Contains(used, key)
	})
	if len(ignored) > 0 {
		fmt.Fprintf(a.Err, "warning: --command-config: ignoring %s; use this command's flags instead\n", strings.Join(ignored, ", "))
	}
	return who.settings, nil
}
