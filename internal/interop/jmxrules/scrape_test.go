package jmxrules

import (
	"slices"
	"testing"
)

func TestExcludedAttributesAreNotRemembered(t *testing.T) {
	attributes := []Attribute{{"a:type=Kept", "Count", int64(1)}, {"a:type=Omitted", "Count", int64(1)}}
	for _, text := range []string{
		`blacklistObjectNames: ["a:type=Omitted,*"]`,
		`whitelistObjectNames: ["a:type=Kept"]`,
		`excludeObjectNameAttributes: {"a:type=Omitted": [Count]}`,
	} {
		file, err := Parse(text, "")
		if err != nil {
			t.Fatal(err)
		}
		translator := NewTranslator(file)
		scrape, err := translator.Translate(slices.Values(attributes))
		if err != nil || len(scrape.families) != 1 || len(translator.known) != 1 {
			t.Errorf("%s: %d families and %d remembered attributes, want 1 of each; error %v", text, len(scrape.families), len(translator.known), err)
		}
	}
}
