package pages

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/barnabas-mq/barnabas/partition/record"
)

// recordFilter is the condition of a search or download, as entered in the form.
type recordFilter struct {
	With  string // the text to find
	In    string // any, key, value, header or json
	Name  string // header name or JSON path
	Match string // contains or equals
}

func parseFilter(q url.Values) recordFilter {
	return recordFilter{With: q.Get("with"), In: cmp.Or(q.Get("in"), "any"),
		Name: strings.TrimSpace(q.Get("name")), Match: cmp.Or(q.Get("match"), "contains")}
}

// Filtered reports whether the user entered a condition.
func (f recordFilter) Filtered() bool { return f.With != "" || f.Name != "" }

// Scopes lists the values of In.
func (f recordFilter) Scopes() []choice {
	return choices(f.In, "any", "whole record", "key", "key", "value", "value", "header", "header", "json", "JSON field")
}

// Operators lists the values of Match.
func (f recordFilter) Operators() []choice {
	return choices(f.Match, "contains", "contains", "equals", "equals")
}

func (f recordFilter) validate() error {
	chosen := func(c choice) bool { return c.Chosen }
	switch {
	case !slices.ContainsFunc(f.Scopes(), chosen):
		return fmt.Errorf("cannot search in %q: use any, key, value, header or json", f.In)
	case !slices.ContainsFunc(f.Operators(), chosen):
		return fmt.Errorf("unknown match %q: use contains or equals", f.Match)
	case f.Name != "" && f.In != "header" && f.In != "json":
		return errors.New("a name applies only to a header or a JSON field: search in one of those, or clear the name")
	case f.In == "json" && f.Filtered() && jsonPath(f.Name) == "":
		return errors.New("enter the JSON field as a path without wildcards, such as customer.id or items[0].sku")
	}
	return nil
}

// jsonPath translates a path such as $.items[0].sku for gjson, or returns "" if it is malformed.
// Names are escaped, because gjson's queries and modifiers can use unbounded memory.
func jsonPath(name string) string {
	const separator = "\x00"
	name = strings.NewReplacer(`\.`, ".", ".", separator, "[", separator, "]", "").Replace(name)
	name = strings.TrimPrefix(strings.TrimPrefix(name, "$"+separator), separator)
	parts := strings.Split(name, separator)
	for i, part := range parts {
		if part == "" || part == "*" {
			return ""
		}
		parts[i] = gjson.Escape(part)
	}
	return strings.Join(parts, ".")
}

// matcher applies a valid recordFilter. It is not safe for concurrent use.
type matcher struct {
	recordFilter
	text    []byte
	path    string
	decode  func(value []byte) ([]byte, error)
	notJSON int64 // values in which no field could be looked up
}

func newMatcher(ctx context.Context, node Node, topic string, f recordFilter) *matcher {
	subject := topic + "-value"
	return &matcher{recordFilter: f, text: []byte(f.With), path: jsonPath(f.Name),
		decode: func(value []byte) ([]byte, error) { return node.Decode(ctx, subject, value) }}
}

func (m *matcher) matches(r *record.Record) bool {
	if !m.Filtered() {
		return true
	}
	switch m.In {
	case "key":
		return m.matchesBytes(r.Key)
	case "value":
		return m.matchesBytes(r.Value)
	case "header":
		return m.matchesHeader(r)
	case "json":
		return len(r.Value) > 0 && m.matchesField(r.Value)
	}
	return m.matchesBytes(r.Key) || m.matchesBytes(r.Value) || m.matchesHeader(r)
}

func (m *matcher) matchesBytes(p []byte) bool {
	if m.Match == "equals" {
		return bytes.Equal(p, m.text)
	}
	return bytes.Contains(p, m.text)
}

func (m *matcher) matchesHeader(r *record.Record) bool {
	return slices.ContainsFunc(r.FirstHeaders(maxExportedHeaders), func(h record.Header) bool {
		if m.Name != "" {
			return h.Key == m.Name && m.matchesBytes(h.Value)
		}
		return m.matchesBytes(h.Value) || m.matchesBytes([]byte(h.Key))
	})
}

// matchesField compares strings unescaped, and other JSON values as they are written.
func (m *matcher) matchesField(value []byte) bool {
	if len(value) <= maxShownBytes {
		if decoded, err := m.decode(value); err == nil && decoded != nil {
			value = decoded
		}
	}
	value = bytes.TrimSpace(bytes.TrimPrefix(value, []byte("\uFEFF")))
	if len(value) == 0 || value[0] != '{' && value[0] != '[' {
		m.notJSON++
		return false
	}
	// Most records need no parsing: without escapes, a match appears literally.
	if !bytes.Contains(value, m.text) && bytes.IndexByte(value, '\\') < 0 {
		return false
	}
	field := gjson.GetBytes(value, m.path)
	if field.Type == gjson.String {
		return m.matchesBytes([]byte(field.Str))
	}
	return field.Exists() && m.matchesBytes([]byte(field.Raw))
}
