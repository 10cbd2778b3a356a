package jmxrules

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/dlclark/regexp2/v2"
)

// Attribute is one value of an MBean.
type Attribute struct {
	Bean  string // such as kafka.log:type=Log,name=Size,topic=orders,partition=0
	Name  string
	Value any // int64, float64 or string
}

// appendValue appends the value as patterns see it. Fractions have a fixed length, so that their
// translations stay valid.
func (a Attribute) appendValue(out []byte) []byte {
	switch v := a.Value.(type) {
	case int64:
		return strconv.AppendInt(out, v, 10)
	case float64:
		if v == math.Trunc(v) {
			return strconv.AppendFloat(out, v, 'f', 1, 64)
		}
		return strconv.AppendFloat(out, v, 'f', 9, 64)
	}
	return fmt.Append(out, a.Value)
}

// valueOf returns false if neither the attribute nor the rule supplies a number.
func (s *series) valueOf(a Attribute) (float64, bool) {
	if s.value != nil {
		return *s.value, true
	}
	switch v := a.Value.(type) {
	case int64:
		return float64(v), true
	case float64:
		return v, true
	}
	return 0, false
}

// Translator applies a File. It remembers the translations of the previous scrape, because matching
// dominates the cost. It is not safe for concurrent use.
type Translator struct {
	file    *File
	known   map[attributeKey]*remembered
	scrapes int
}

type attributeKey struct{ bean, name string }

type remembered struct {
	attributeKey // immutable
	translation
	scrape int // the last one that had the attribute
}

// NewTranslator returns a Translator that remembers nothing yet.
func NewTranslator(file *File) *Translator {
	return &Translator{file: file, known: map[attributeKey]*remembered{}}
}

// Scrape is a set of series. It shares no mutable state with its Translator.
type Scrape struct {
	version  Version
	families map[string][]sample
}

type sample struct {
	source *attributeKey
	series *series
	value  float64
}

// Translate returns the series of the attributes. If a rule fails, it returns the error together
// with the series that it could produce.
func (t *Translator) Translate(attributes iter.Seq[Attribute]) (_ Scrape, failure error) {
	t.scrapes++
	out := Scrape{t.file.version, map[string][]sample{}}
	var text []byte
	for a := range attributes {
		text = a.appendValue(text[:0])
		r, err := t.lookUp(attributeKey{a.Bean, a.Name}, text)
		if errors.Is(err, regexp2.ErrMatchTimeout) { // each further attribute could take as long
			return out, err
		}
		if err != nil {
			failure = err
			continue
		}
		if r == nil || r.series == nil {
			continue
		}
		value, isNumber := r.series.valueOf(a)
		if isNumber {
			d := r.series.descriptor.Value()
			out.families[d.name] = append(out.families[d.name], sample{&r.attributeKey, r.series, value * d.factor})
		}
	}
	maps.DeleteFunc(t.known, func(_ attributeKey, r *remembered) bool { return r.scrape != t.scrapes })
	return out, failure
}

// lookUp returns nil for an attribute that the file excludes, which therefore takes no memory.
func (t *Translator) lookUp(key attributeKey, value []byte) (*remembered, error) {
	r := t.known[key]
	if r == nil || !r.validFor(value) {
		bean := parseObjectName(key.bean)
		if !t.file.filter.selects(bean, key.name) {
			return nil, nil
		}
		translated, err := t.file.translate(bean, key.name, string(value))
		if err != nil {
			return nil, err
		}
		r = &remembered{attributeKey: key, translation: translated}
		t.known[key] = r
	}
	r.scrape = t.scrapes
	return r, nil
}

var helpEscaper = strings.NewReplacer(`\`, `\\`, "\n", `\n`)

// Write writes the metrics whose names are wanted in Prometheus's text format.
func (s Scrape) Write(w io.Writer, wanted func(name string) bool) error {
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(s.families)) {
		samples := s.families[name]
		d := s.describe(samples)
		if !wanted(d.name) {
			continue
		}
		text = text[:0]
		if d.help != "" {
			text = fmt.Appendf(text, "# HELP %s %s\n", d.name, helpEscaper.Replace(d.help))
		}
		text = fmt.Appendf(text, "# TYPE %s %s\n", d.name, d.kind)
		text = s.appendSamples(text, d.name, samples)
		_, err := w.Write(text)
		if err != nil {
			return err
		}
	}
	return nil
}

// describe returns the name and type of a family. From version 1.0 on, the agent appends _total to
// the name if every sample is a counter.
func (s Scrape) describe(samples []sample) descriptor {
	d := samples[0].series.descriptor.Value()
	if !s.version.atLeast(1, 0) {
		return d
	}
	if slices.ContainsFunc(samples, func(other sample) bool { return other.series.descriptor.Value().kind != d.kind }) {
		d.kind = untyped
	}
	if d.kind == counter {
		d.name += "_total"
	}
	return d
}

// appendSamples keeps the first of several samples with equal labels. From version 1.0 on, the agent
// instead adds the label _objectname to their whole family.
func (s Scrape) appendSamples(out []byte, name string, samples []sample) []byte {
	first := make(map[string]int, len(samples))
	for i, sm := range slices.Backward(samples) {
		first[sm.series.labels] = i
	}
	namesSources := len(first) < len(samples) && s.version.atLeast(1, 0)
	for i, sm := range samples {
		labels := sm.series.labels
		if namesSources {
			labels = strings.TrimSuffix(sm.sourceLabel()+","+labels, ",")
		} else if first[labels] != i {
			continue
		}
		out = append(out, name...)
		if labels != "" {
			out = append(append(append(out, '{'), labels...), '}')
		}
		out = strconv.AppendFloat(append(out, ' '), sm.value, 'g', -1, 64)
		out = append(out, '\n')
	}
	return out
}

func (s sample) sourceLabel() string {
	attribute := s.source.name
	if s.series.descriptor.Value().snakeCase {
		attribute = snakeCase(attribute)
	}
	return `_objectname="` + labelEscaper.Replace(parseObjectName(s.source.bean).subject()+attribute) + `"`
}
