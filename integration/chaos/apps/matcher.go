package apps

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

// This file recognizes records in an application's output. A record's identity is the text that stands for it both in
// the topic and in that output: a generated value, a match of the test plan's `id` pattern, or a whole value from the
// user's input file. A failure word, such as "error", makes a printed line count as a failure (lines.go).

// matcher finds the identities of records in text.
type matcher struct {
	pattern  *regexp.Regexp // its first group, or else its match, is an identity
	foldCase bool
	orWhole  bool // a text without a match is itself an identity

	// labels holds the texts that stand for the binary values of an input file, by value.
	labels map[string]string

	// alarming holds the lines of an input file that have a failure word, by identity.
	alarming map[string]string

	// An input file without a pattern has these.
	values  map[string]bool
	lengths []int // of the values that may be part of a line, longest first
	hasJSON bool
}

// minEmbedded is the length from which a value is recognized inside a line. Shorter ones would match
// log messages, and hide losses.
const minEmbedded = 8

// matchNumbered recognizes generated values, such as orders-00000042.
func matchNumbered(topic string) *matcher {
	return &matcher{pattern: regexp.MustCompile(regexp.QuoteMeta(strings.ToLower(topic)) + `-\d{8}`), foldCase: true}
}

// matchForeign serves a topic whose values the run does not know in advance.
func matchForeign(topic string) *matcher {
	m := matchNumbered(topic)
	m.orWhole = true
	return m
}

func matchValues(values []string) *matcher {
	m := &matcher{values: map[string]bool{}}
	for _, v := range values {
		v = strings.TrimSpace(v)
		if canonical, length := leadingJSON(v); length == len(v) && length > 0 {
			m.values[canonical] = true
			m.hasJSON = true
			continue
		}
		m.values[v] = true
		if len(v) >= minEmbedded {
			m.lengths = append(m.lengths, len(v))
		}
	}
	slices.SortFunc(m.lengths, func(a, b int) int { return b - a })
	m.lengths = slices.Compact(m.lengths)
	return m
}

// leadingJSON returns the JSON object with which a text begins, and its length there, or 0. The result
// does not depend on spaces, escapes or the order of keys.
func leadingJSON(text string) (canonical string, length int) {
	if !strings.HasPrefix(text, "{") {
		return "", 0
	}
	in := json.NewDecoder(strings.NewReader(text))
	in.UseNumber()
	var object map[string]any
	err := in.Decode(&object)
	if err != nil {
		return "", 0
	}
	encoded, _ := json.Marshal(object) // it was decoded from JSON
	return string(encoded), int(in.InputOffset())
}

// noteAlarming remembers a record of the input file if a line that shows it could be taken for a failure.
func (m *matcher) noteAlarming(key, value string) {
	text := key + " " + value
	if !failureWord.MatchString(text) {
		return
	}
	if m.alarming == nil {
		m.alarming = map[string]string{}
	}
	m.alarming[m.identity(value)] = text
}

// textOf returns the label of a value, or else the value.
func (m *matcher) textOf(value string) string { return cmp.Or(m.labels[value], value) }

// identity returns the identity of a stored value.
func (m *matcher) identity(value string) string { return append(m.find(value), value)[0] }

// find returns the identities in a text. A pattern yields each once, because a line may show both a
// record's key and its value.
func (m *matcher) find(text string) (ids []string) {
	text = strings.TrimSpace(m.textOf(text))
	if m.pattern == nil {
		return m.findValues(text)
	}
	searched := text
	if m.foldCase {
		searched = strings.ToLower(text)
	}
	for _, match := range m.pattern.FindAllStringSubmatch(searched, -1) {
		if id := match[min(1, len(match)-1)]; !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	if ids == nil && m.orWhole {
		return []string{text}
	}
	return ids
}

func (m *matcher) findValues(text string) (ids []string) {
	if m.values[text] {
		return []string{text}
	}
	for text != "" {
		id, length := m.leadingValue(text)
		if length > 0 {
			ids = append(ids, id)
		}
		text = text[max(length, 1):]
	}
	return ids
}

// leadingValue returns the longest value with which a text begins, and its length there, or 0.
func (m *matcher) leadingValue(text string) (id string, length int) {
	for _, n := range m.lengths {
		if n <= len(text) && m.values[text[:n]] {
			return text[:n], n
		}
	}
	if m.hasJSON {
		if canonical, n := leadingJSON(text); m.values[canonical] {
			return canonical, n
		}
	}
	return "", 0
}
