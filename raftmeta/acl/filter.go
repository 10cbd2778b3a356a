package acl

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Filter selects entries for DescribeAcls and DeleteAcls. Nil and ANY fields match everything.
type Filter struct {
	Type       kmsg.ACLResourceType
	Name       *string
	Kind       kmsg.ACLResourcePatternType
	Principal  *string
	Host       *string
	Operation  kmsg.ACLOperation
	Permission kmsg.ACLPermissionType
}

// Valid reports whether all enum fields have known values.
func (f *Filter) Valid() bool {
	validType := f.Type == kmsg.ACLResourceTypeAny || typeNames[f.Type] != ""
	validOperation := f.Operation == kmsg.ACLOperationAny || operationNames[f.Operation] != ""
	validKind := f.Kind >= kmsg.ACLResourcePatternTypeAny && f.Kind <= kmsg.ACLResourcePatternTypePrefixed
	validPermission := f.Permission >= kmsg.ACLPermissionTypeAny && f.Permission <= kmsg.ACLPermissionTypeAllow
	return validType && validOperation && validKind && validPermission
}

// Kind returns the pattern type's wire value.
func (p Pattern) Kind() kmsg.ACLResourcePatternType {
	if p.Prefixed {
		return kmsg.ACLResourcePatternTypePrefixed
	}
	return kmsg.ACLResourcePatternTypeLiteral
}

// Permission returns the permission type's wire value.
func (e Entry) Permission() kmsg.ACLPermissionType {
	if e.Allow {
		return kmsg.ACLPermissionTypeAllow
	}
	return kmsg.ACLPermissionTypeDeny
}

func (f *Filter) matchesPattern(p Pattern) bool {
	if f.Type != kmsg.ACLResourceTypeAny && f.Type != p.Type {
		return false
	}
	if f.Kind == kmsg.ACLResourcePatternTypeMatch {
		return f.Name == nil || p.matchesName(*f.Name)
	}
	kindMatches := f.Kind == kmsg.ACLResourcePatternTypeAny || f.Kind == p.Kind()
	nameMatches := f.Name == nil || *f.Name == p.Name
	return kindMatches && nameMatches
}

// matchesName reports whether the pattern applies to the resource of that name.
func (p Pattern) matchesName(name string) bool {
	if p.Prefixed {
		return strings.HasPrefix(name, p.Name)
	}
	return p.Name == name || p.Name == wildcard
}

func (f *Filter) matchesEntry(e Entry) bool {
	principalMatches := f.Principal == nil || *f.Principal == e.Principal
	hostMatches := f.Host == nil || *f.Host == e.Host
	operationMatches := f.Operation == kmsg.ACLOperationAny || f.Operation == e.Operation
	permissionMatches := f.Permission == kmsg.ACLPermissionTypeAny || f.Permission == e.Permission()
	return principalMatches && hostMatches && operationMatches && permissionMatches
}

// List is a pattern with those of its entries that match a filter.
type List struct {
	Pattern
	Entries []Entry
}

// Chosen returns the entries that match f, sorted by pattern. The caller must not modify the entries.
func (r *Rules) Chosen(f *Filter) (out []List) {
	for p, entries := range r.lists {
		if !f.matchesPattern(p) {
			continue
		}
		if matches := f.matchingEntries(entries); len(matches) > 0 {
			out = append(out, List{p, matches})
		}
	}
	slices.SortFunc(out, func(a, b List) int { return a.compare(b.Pattern) })
	return out
}

// matchingEntries copies the entries only if f matches some but not all of them.
func (f *Filter) matchingEntries(entries []Entry) (out []Entry) {
	if !slices.ContainsFunc(entries, func(e Entry) bool { return !f.matchesEntry(e) }) {
		return slices.Clip(entries)
	}
	for _, e := range entries {
		if f.matchesEntry(e) {
			out = append(out, e)
		}
	}
	return out
}

// compare sorts prefixed patterns first, then by the name of the resource type, and then by name.
func (p Pattern) compare(other Pattern) int {
	switch {
	case p.Prefixed != other.Prefixed:
		return cmp.Compare(other.Kind(), p.Kind())
	case p.Type != other.Type:
		return strings.Compare(typeNames[p.Type], typeNames[other.Type])
	}
	return strings.Compare(p.Name, other.Name)
}
