package jmxrules

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unique"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
)

// ruleDocument is the YAML form of rule.
type ruleDocument struct {
	Pattern     *string           `yaml:"pattern"`
	Name        *string           `yaml:"name"` // nil selects the default format, and "" drops the attribute
	Value       string            `yaml:"value"`
	ValueFactor string            `yaml:"valueFactor"`
	Help        string            `yaml:"help"`
	Type        string            `yaml:"type"`
	Labels      map[string]string `yaml:"labels"`
	SnakeCase   bool              `yaml:"attrNameSnakeCase"`
	Cache       bool              `yaml:"cache"`
}

type rule struct {
	pattern     *pattern
	name        *string
	value, help string
	labels      []pair
	factor      float64
	kind        string
	snakeCase   bool
	hidesValue  bool // the pattern sees "<cache>" in place of the value
}

// The metric types of Prometheus's text format that a rule can produce.
const (
	counter = "counter"
	gauge   = "gauge"
	untyped = "untyped"
)

func newRule(d ruleDocument, version Version) (r rule, err error) {
	if d.Name == nil && (d.Labels != nil || d.Help != "") {
		return r, errors.New("labels and help need a name")
	}
	if d.Name != nil && d.Pattern == nil {
		return r, errors.New("a name needs a pattern")
	}
	r = rule{name: d.Name, value: d.Value, help: d.Help, kind: untyped, snakeCase: d.SnakeCase, hidesValue: d.Cache && version.atLeast(0, 14)}
	if d.Type == "COUNTER" || d.Type == "GAUGE" {
		r.kind = strings.ToLower(d.Type)
	}
	for name, value := range d.Labels {
		r.labels = append(r.labels, pair{name, value})
	}
	slices.SortFunc(r.labels, compareKeys)
	r.factor, err = strconv.ParseFloat(cmp.Or(d.ValueFactor, "1"), 64)
	if err != nil {
		return r, fmt.Errorf("valueFactor %q is not a number", d.ValueFactor)
	}
	r.pattern, err = compilePattern(*cmp.Or(d.Pattern, new("")))
	return r, err
}

// descriptor holds what the series of one rule and name share.
type descriptor struct {
	name, kind, help string
	factor           float64
	snakeCase        bool
}

// series is the result of applying a rule to an attribute.
type series struct {
	descriptor unique.Handle[descriptor]
	labels     string   // in the text format, sorted, without braces
	value      *float64 // replaces the attribute's value, unless it is nil
}

// translation is the result of applying a file to an attribute.
type translation struct {
	series *series // nil if the attribute is not exported
	value  string  // of the attribute when it was translated
	exact  bool    // the result may depend on the digits of value
}

// validFor reports whether a new value would have the same translation.
//
// Values change at every scrape, but mostly only in their digits. That matters only if exact is set: a
// pattern that was tried can tell digits apart, or a template has copied from the value.
func (t *translation) validFor(value []byte) bool {
	if len(value) != len(t.value) {
		return false
	}
	for i, c := range value {
		interchangeable := !t.exact && isDigit(c) && isDigit(t.value[i])
		if c != t.value[i] && !interchangeable {
			return false
		}
	}
	return true
}

// translate applies the first rule that matches.
func (f *File) translate(bean objectName, attribute, value string) (translation, error) {
	t := translation{value: value}
	prefix := bean.subject()
	for i := range f.rules {
		r := &f.rules[i]
		shownName := attribute
		if r.snakeCase {
			shownName = snakeCase(attribute)
		}
		shownValue := value
		if r.hidesValue {
			shownValue = "<cache>"
		}
		subject := prefix + shownName + ": " + shownValue
		t.exact = t.exact || r.pattern.seesDigits && !r.hidesValue
		match, err := r.pattern.match(subject)
		if match != nil {
			e := expansion{match: match}
			t.series = f.apply(r, &e, bean, shownName)
			t.exact = t.exact || e.end > len(subject)-len(shownValue)
			err = e.err
		}
		if err != nil {
			return translation{}, fmt.Errorf("rule %d: %w: correct or remove the rule", i+1, err)
		}
		if match != nil {
			break
		}
	}
	return t, nil
}

// apply returns nil if the rule drops the attribute.
func (f *File) apply(r *rule, e *expansion, bean objectName, attribute string) *series {
	s := new(series)
	if r.value != "" {
		value, err := strconv.ParseFloat(strings.TrimSpace(e.expand(r.value)), 64)
		if err != nil {
			return nil
		}
		s.value = &value
	}
	d := descriptor{kind: r.kind, help: e.expand(r.help), factor: r.factor, snakeCase: r.snakeCase}
	var labels []pair
	// In the default format, the first property is part of the name, and the others become labels.
	if r.name == nil {
		d.name = safeName(bean.domain+"_"+bean.properties[0].value+"_"+attribute, f.lowercaseNames)
		labels = slices.Clone(bean.properties[1:])
	} else {
		d.name = safeName(e.expand(*r.name), f.lowercaseNames)
		for _, l := range r.labels {
			labels = append(labels, pair{e.expand(l.key), e.expand(l.value)})
		}
	}
	if f.inferCounters && strings.HasSuffix(d.name, "_total") {
		d.kind = counter
	}
	if f.version.atLeast(1, 0) {
		d.name = trimReservedSuffixes(d.name)
	}
	if d.name == "" {
		return nil
	}
	s.descriptor = unique.Make(d)
	s.labels = f.formatLabels(labels)
	return s
}

var labelEscaper = strings.NewReplacer(`\`, `\\`, "\n", `\n`, `"`, `\"`)

// formatLabels omits empty labels, as the agent does. It also omits repeated names and replaces
// colons in names, for either of which Prometheus would reject the whole scrape.
func (f *File) formatLabels(labels []pair) string {
	labels = slices.DeleteFunc(labels, func(l pair) bool { return l.key == "" || l.value == "" })
	for i := range labels {
		labels[i].key = safeName(strings.ReplaceAll(labels[i].key, ":", "_"), f.lowercaseLabels)
	}
	slices.SortStableFunc(labels, compareKeys)
	var texts []string
	for _, l := range slices.CompactFunc(labels, func(a, b pair) bool { return a.key == b.key }) {
		texts = append(texts, l.key+`="`+labelEscaper.Replace(l.value)+`"`)
	}
	return strings.Join(texts, ",")
}

// safeName replaces each run of underscores and invalid characters by one underscore.
func safeName(name string, lowercase bool) string {
	out := make([]byte, 0, len(name)+1)
	if name != "" && isDigit(name[0]) {
		out = append(out, '_')
	}
	for _, c := range []byte(name) {
		switch {
		case 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || isDigit(c) || c == ':':
			out = append(out, c)
		case len(out) == 0 || out[len(out)-1] != '_':
			out = append(out, '_')
		}
	}
	if lowercase {
		return strings.ToLower(string(out))
	}
	return string(out)
}

func trimReservedSuffixes(name string) string {
	for _, suffix := range []string{"_total", "_created", "_bucket", "_info"} {
		if before, ok := strings.CutSuffix(name, suffix); ok {
			return trimReservedSuffixes(before)
		}
	}
	return name
}

var wordStart = lazyregexp.New(`([^A-Z_])([A-Z])`)

func snakeCase(name string) string {
	return strings.ToLower(wordStart.ReplaceAllString(name, "${1}_$2"))
}
