package acl

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Filter chooses entries, as DescribeAcls and DeleteAcls do. Nil and "any" choose all.
type Filter struct {
	Type       kmsg.ACLResourceType
	Name       *string
	Kind       kmsg.ACLResourcePatternType
	Principal  *string
	Host       *string
	Operation  kmsg.ACLOperation
	Permission kmsg.ACLPermissionType
}

// Valid says that every part of a filter is known.
func (f *Filter) Valid() bool {
	return (f.Type == kmsg.ACLResourceTypeAny || typeNames[f.Type] != "") && (f.Operation == kmsg.ACLOperationAny || operationNames[f.Operation] != "") &&
		f.Kind >= kmsg.ACLResourcePatternTypeAny && f.Kind <= kmsg.ACLResourcePatternTypePrefixed &&
		f.Permission >= kmsg.ACLPermissionTypeAny && f.Permission <= kmsg.ACLPermissionTypeAllow
}

// Kind is the pattern's, as it is in requests.
func (p Pattern) Kind() kmsg.ACLResourcePatternType {
	if p.Prefixed {
		return kmsg.ACLResourcePatternTypePrefixed
	}
	return kmsg.ACLResourcePatternTypeLiteral
}

// Permission is the entry's, as it is in requests.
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
	if f.Kind == kmsg.ACLResourcePatternTypeMatch { // all lists that decide about the name
		return f.Name == nil || p.Name == *f.Name || !p.Prefixed && p.Name == wildcard || p.Prefixed && strings.HasPrefix(*f.Name, p.Name)
	}
	return (f.Kind == kmsg.ACLResourcePatternTypeAny || f.Kind == p.Kind()) && (f.Name == nil || *f.Name == p.Name)
}

func (f *Filter) matchesEntry(e Entry) bool {
	return (f.Principal == nil || *f.Principal == e.Principal) && (f.Host == nil || *f.Host == e.Host) &&
		(f.Operation == kmsg.ACLOperationAny || f.Operation == e.Operation) && (f.Permission == kmsg.ACLPermissionTypeAny || f.Permission == e.Permission())
}

// List is a list with the entries of it that a filter chose.
type List struct {
	Pattern
	Entries []Entry
}

// Chosen returns what a filter chooses, in order of type and name.
func (r *Rules) Chosen(f *Filter) (out []List) {
	for p, entries := range r.lists {
		if !f.matchesPattern(p) {
			continue
		}
		l := List{Pattern: p}
		for _, e := range entries {
			if f.matchesEntry(e) {
				l.Entries = append(l.Entries, e)
			}
		}
		if l.Entries != nil {
			out = append(out, l)
		}
	}
	slices.SortFunc(out, func(a, b List) int { return strings.Compare(a.Path(), b.Path()) })
	return out
}
