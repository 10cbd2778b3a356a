package acl

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func anyFilter() Filter {
	return Filter{Type: kmsg.ACLResourceTypeAny, Kind: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, Permission: kmsg.ACLPermissionTypeAny}
}

// The rules are those of KIP-290. DeleteAcls removes whatever a filter selects.
func TestFilterSelectsPatterns(t *testing.T) {
	lists := map[Pattern][]Entry{}
	for label, p := range map[string]Pattern{
		"group": {Group, "ab", false}, "ab": {Topic, "ab", false}, "a": {Topic, "a", false}, "*": {Topic, "*", false},
		"ab..": {Topic, "ab", true}, "a..": {Topic, "a", true}, "b..": {Topic, "b", true}, "*..": {Topic, "*", true},
	} {
		lists[p] = []Entry{{Principal: label}}
	}
	rules := NewRules(lists)
	for _, c := range []struct {
		typ  kmsg.ACLResourceType
		kind kmsg.ACLResourcePatternType
		name *string
		want string
	}{
		{kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny, new("ab"), "ab.. group ab"},
		{Topic, kmsg.ACLResourcePatternTypeAny, new("ab"), "ab.. ab"},
		{Topic, kmsg.ACLResourcePatternTypeLiteral, new("ab"), "ab"},
		{Topic, kmsg.ACLResourcePatternTypeLiteral, nil, "* a ab"},
		{Topic, kmsg.ACLResourcePatternTypePrefixed, new("ab"), "ab.."},
		{Topic, kmsg.ACLResourcePatternTypeMatch, new("ab"), "a.. ab.. * ab"},
		{Topic, kmsg.ACLResourcePatternTypeMatch, nil, "*.. a.. ab.. b.. * a ab"},
	} {
		f := anyFilter()
		f.Type, f.Kind, f.Name = c.typ, c.kind, c.name
		var got []string
		for _, l := range rules.Chosen(&f) {
			got = append(got, l.Entries[0].Principal)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%v %v: %q, want %q", c.typ, c.kind, got, c.want)
		}
	}
}

func TestFilterSelectsEntriesByExactValues(t *testing.T) {
	rules := NewRules(map[Pattern][]Entry{{Type: Topic, Name: "t"}: {{"User:*", "*", All, true}}})
	for _, c := range []struct {
		what     string
		narrow   func(*Filter)
		selected bool
	}{
		{"its principal", func(f *Filter) { f.Principal = new("User:*") }, true},
		{"a user", func(f *Filter) { f.Principal = new("User:ann") }, false},
		{"its host", func(f *Filter) { f.Host = new("*") }, true},
		{"an address", func(f *Filter) { f.Host = new("10.0.0.1") }, false},
		{"its operation", func(f *Filter) { f.Operation = All }, true},
		{"an operation that it implies", func(f *Filter) { f.Operation = Read }, false},
		{"allow", func(f *Filter) { f.Permission = kmsg.ACLPermissionTypeAllow }, true},
		{"deny", func(f *Filter) { f.Permission = kmsg.ACLPermissionTypeDeny }, false},
	} {
		f := anyFilter()
		c.narrow(&f)
		if got := rules.Chosen(&f); (len(got) == 1) != c.selected || !f.Valid() {
			t.Errorf("%s: %v, valid %t", c.what, got, f.Valid())
		}
	}
}

func TestUnknownEnumValuesAreInvalid(t *testing.T) {
	f := anyFilter()
	f.Type, f.Kind = Topic, kmsg.ACLResourcePatternTypePrefixed
	if !f.Valid() || !Known(Topic, Read) {
		t.Error("known values are invalid")
	}
	for _, unknown := range []int8{0, 100} {
		for field, set := range map[string]func(*Filter){
			"type":       func(f *Filter) { f.Type = kmsg.ACLResourceType(unknown) },
			"kind":       func(f *Filter) { f.Kind = kmsg.ACLResourcePatternType(unknown) },
			"operation":  func(f *Filter) { f.Operation = Operation(unknown) },
			"permission": func(f *Filter) { f.Permission = kmsg.ACLPermissionType(unknown) },
		} {
			f := anyFilter()
			set(&f)
			if f.Valid() {
				t.Errorf("%s %d is valid", field, unknown)
			}
		}
	}
	if Known(kmsg.ACLResourceTypeAny, Read) || Known(Topic, kmsg.ACLOperationAny) {
		t.Error("ANY is valid in an ACL")
	}
}

func TestChoosingAllRulesAllocatesNothingForEachPattern(t *testing.T) {
	const patterns = 1000
	lists := map[Pattern][]Entry{}
	for i := range patterns {
		lists[Pattern{Type: Topic, Name: fmt.Sprint("topic-with-a-long-name-", i)}] = []Entry{{Principal: "a"}, {Principal: "b"}}
	}
	rules, f := NewRules(lists), anyFilter()
	if n := testing.AllocsPerRun(1, func() { rules.Chosen(&f) }); n > patterns/10 {
		t.Errorf("%v allocations for %d patterns", n, patterns)
	}
}

func TestChoosingSomeEntriesLeavesTheRulesUnchanged(t *testing.T) {
	p, entries := Pattern{Type: Topic, Name: "t"}, []Entry{{Principal: "a"}, {Principal: "b"}, {Principal: "c"}}
	rules, f := NewRules(map[Pattern][]Entry{p: slices.Clone(entries)}), anyFilter()
	f.Principal = new("b")
	if got := rules.Chosen(&f)[0].Entries; !slices.Equal(got, entries[1:2]) {
		t.Errorf("entries of one principal: %v", got)
	}
	f.Principal = nil
	if got := rules.Chosen(&f)[0].Entries; !slices.Equal(got, entries) {
		t.Errorf("all entries: %v", got)
	}
}
