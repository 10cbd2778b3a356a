package cli

import (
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
