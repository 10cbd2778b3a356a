package console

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

	IgnoreCase bool // of With, but not of Name
}

func parseFilter(q url.Values) recordFilter {
	return recordFilter{With: q.Get("with"), In: cmp.Or(q.Get("in"), "any"),
		Name: strings.TrimSpace(q.Get("name")), Match: cmp.Or(q.Get("match"), "contains"), IgnoreCase: q.Get("case") == "any"}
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

// Cases lists the values of the parameter that sets IgnoreCase.
func (f recordFilter) Cases() []choice {
	return []choice{{"exact", "as entered", !f.IgnoreCase}, {"any", "any", f.IgnoreCase}}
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
	text              *searchText
	path              string
	decode, decodeKey schemaDecoder
	notJSON           int64 // values in which no field could be looked up
}

func newMatcher(ctx context.Context, node Node, topic string, f recordFilter) *matcher {
	return &matcher{recordFilter: f, text: newSearchText(f.With, f.Match == "equals", f.IgnoreCase), path: jsonPath(f.Name),
		decode: newSchemaDecoder(ctx, node, topic+"-value"), decodeKey: newSchemaDecoder(ctx, node, topic+"-key")}
}

// schemaDecoder converts a key or value to JSON. It returns nil if there is no schema.
type schemaDecoder func([]byte) ([]byte, error)

// maxFailedSchemas limits the futile registry lookups of a matcher. Any binary data that begins with
// a zero byte appears to have a schema ID.
const maxFailedSchemas = 64

// newSchemaDecoder returns a decoder that gives up once maxFailedSchemas different IDs have failed, unless it
// has decoded any record.
func newSchemaDecoder(ctx context.Context, node Node, subject string) schemaDecoder {
	type schemaPrefix [5]byte
	failed, decoded := map[schemaPrefix]bool{}, false
	return func(p []byte) ([]byte, error) {
		if hasNoSchemas := !decoded && len(failed) >= maxFailedSchemas; hasNoSchemas {
			return nil, nil
		}
		text, err := node.Decode(ctx, subject, p)
		decoded = decoded || text != nil
		if err != nil && !decoded && len(p) >= len(schemaPrefix{}) && p[0] == 0 {
			failed[schemaPrefix(p)] = true
		}
		return text, err
	}
}

func (m *matcher) matches(r *record.Record) bool {
	if !m.Filtered() {
		return true
	}
	switch m.In {
	case "key":
		return m.matchesDecoded(r.Key, m.decodeKey)
	case "value":
		return m.matchesDecoded(r.Value, m.decode)
	case "header":
		return m.matchesHeader(r)
	case "json":
		return len(r.Value) > 0 && m.matchesField(r.Value)
	}
	return m.matchesDecoded(r.Key, m.decodeKey) || m.matchesDecoded(r.Value, m.decode) || m.matchesHeader(r)
}

// matchesDecoded searches p, and the JSON that the console displays for it if it has a schema.
func (m *matcher) matchesDecoded(p []byte, decode schemaDecoder) bool {
	if m.text.matches(p) {
		return true
	}
	if len(p) == 0 || len(p) > maxShownBytes {
		return false
	}
	decoded, err := decode(p)
	return err == nil && decoded != nil && m.text.matches(decoded)
}

func (m *matcher) matchesHeader(r *record.Record) bool {
	return slices.ContainsFunc(r.FirstHeaders(maxExportedHeaders), func(h record.Header) bool {
		if m.Name != "" {
			return h.Key == m.Name && m.text.matches(h.Value)
		}
		if m.text.matches(h.Value) || m.text.matches([]byte(h.Key)) {
			return true
		}
		// The form that produces a record takes a header as name=value.
		return strings.Contains(m.With, "=") && m.text.matches(slices.Concat([]byte(h.Key), []byte("="), h.Value))
	})
}

// matchesField compares a string without its quotes, both unescaped and as it is displayed.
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
	// Most records need no parsing: without escapes, the words of a match appear literally.
	if !m.text.mayMatch(m.text.folded(value)) {
		return false
	}
	field := gjson.GetBytes(value, m.path)
	if field.Type == gjson.String {
		displayed := strings.TrimSuffix(strings.TrimPrefix(field.Raw, `"`), `"`)
		return m.text.matches([]byte(field.Str)) || strings.Contains(m.With, `\`) && m.text.matches([]byte(displayed))
	}
	return field.Exists() && m.text.matches([]byte(field.Raw))
}
