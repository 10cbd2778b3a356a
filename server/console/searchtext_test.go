package console

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/partition/record"
)

func TestSearchFindsDisplayedText(t *testing.T) {
	node := newNode(t)
	value := []byte(`{"status":"failed, twice","items":[1, {"a":null,"b":[]}],"note":"x:  y"}`)
	display := readable(beginning(value), "auto")
	// Browsers drop or replace the line breaks of pasted text.
	for _, text := range []string{display.Short(), strings.ReplaceAll(display.Text, "\n", ""), strings.ReplaceAll(display.Text, "\n", " ")} {
		for from := range len(text) {
			for to := from + 1; to <= len(text); to++ {
				m := newMatcher(t.Context(), node, "t", recordFilter{With: strings.TrimSpace(text[from:to])})
				if !m.matches(&record.Record{Value: value}) || !m.matches(&record.Record{Key: value}) {
					t.Fatalf("%q was not found", m.With)
				}
			}
		}
	}
}

func TestSearchInJSON(t *testing.T) {
	node := newNode(t)
	value := []byte(`{"city":"Z\u00fcrich","face":"\ud83d\ude00","url":"a\/b","said":"\"no, no\"","tags":"x,y","in":{"n": 12},"to":"NewYork"}`)
	for filter, want := range map[recordFilter]bool{
		{With: "Zürich"}:                true,
		{With: `"city": "Z\u00fcrich"`}: true,
		{With: `city": "Zü`}:            true,
		{With: "\U0001F600"}:            true,
		{With: "a/b"}:                   true,
		{With: `"no, no"`}:              true,
		{With: `"n":12`}:                true,
		{With: `{ "n": 12 }`, In: "json", Name: "in", Match: "equals"}:   true,
		{With: `Z\u00fcrich`, In: "json", Name: "city", Match: "equals"}: true,
		{With: readable(beginning(value), "auto").Text, Match: "equals"}: true,
		{With: `"n": 12`, Match: "equals"}:                               false,
		{With: "x, y"}:                                                   false,
		{With: "New York"}:                                               false,
		{With: `"n": 13`}:                                                false,
	} {
		m := newMatcher(t.Context(), node, "t", filter)
		if got := m.matches(&record.Record{Value: value}); got != want {
			t.Errorf("%+v: %v", filter, got)
		}
		m.decode = func([]byte) ([]byte, error) { return value, nil }
		if got := m.matches(&record.Record{Value: []byte{1}}); got != want {
			t.Errorf("%+v, with a schema: %v", filter, got)
		}
	}
}
