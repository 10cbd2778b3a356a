package plan

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Mistakes collects the errors in a plan. The zero value serves a plan that has no file.
type Mistakes struct {
	lines  map[string]int // by path, such as /events/0/kind
	all    []error
	values int // decoded so far
}

// Add records a mistake, with the line of the path or of its nearest ancestor in the file.
func (m *Mistakes) Add(path, format string, args ...any) {
	for path != "" && m.lines[path] == 0 {
		path = path[:strings.LastIndexByte(path, '/')]
	}
	err := fmt.Errorf(format, args...)
	if path != "" {
		err = fmt.Errorf("line %d: %w", m.lines[path], err)
	}
	m.all = append(m.all, err)
}

// Require records a mistake unless ok is true.
func (m *Mistakes) Require(ok bool, path, format string, args ...any) {
	if !ok {
		m.Add(path, format, args...)
	}
}

// Err returns all mistakes, one per line, or nil.
func (m *Mistakes) Err() error { return errors.Join(m.all...) }

// Parse reads YAML or JSON. prepare must call Plan.Validate; it may also amend the plan, and check what
// its program supports.
func Parse(text string, prepare func(*Plan, *Mistakes)) (Plan, error) {
	if len(text) > maxFileMiB<<20 {
		return Plan{}, fmt.Errorf("the plan exceeds the limit of %d MiB: use `repeat` and `count`, or split it", maxFileMiB)
	}
	if json.Valid([]byte(text)) { // YAML forbids indentation by tabs
		text = strings.ReplaceAll(text, "\t", " ")
	}
	var root, second yaml.Node
	in := yaml.NewDecoder(strings.NewReader(text))
	if err := in.Decode(&root); errors.Is(err, io.EOF) {
		return Plan{}, errors.New("the plan is empty")
	} else if err != nil {
		return Plan{}, locateSyntaxError(text, err)
	}
	if err := in.Decode(&second); !errors.Is(err, io.EOF) {
		return Plan{}, cmp.Or(err, fmt.Errorf("line %d: a file holds only one plan", second.Line))
	}
	p, m := New(), &Mistakes{lines: map[string]int{}}
	if m.decode(root.Content[0], reflect.ValueOf(&p).Elem(), "", "the plan"); m.Err() == nil {
		prepare(&p, m)
	}
	if m.Err() != nil {
		return Plan{}, m.Err()
	}
	p.expand()
	return p, nil
}

// expand replaces Repeat with copies of the events. Timed events repeat as new episodes.
func (p *Plan) expand() {
	once := p.Events
	for round := 1; round < p.Repeat; round++ {
		for _, e := range once {
			// A single episode of events in turn (Event.After) only grows longer.
			if last := once[len(once)-1]; last.After == nil || last.Episode > 0 {
				e.Episode += round * (last.Episode + 1)
			}
			p.Events = append(p.Events, e)
		}
	}
	p.Repeat = 0
}

// decode fills v by its JSON field names. Unlike the library, it records lines and lists the valid keys.
func (m *Mistakes) decode(n *yaml.Node, v reflect.Value, path, name string) {
	m.values++
	if m.values > maxValues {
		// Only the first value beyond the limit is reported.
		m.Require(m.values > maxValues+1, "", "the plan has more than %d values with its aliases expanded: shorten it", maxValues)
		return
	}
	n = cmp.Or(n.Alias, n)
	m.lines[path] = cmp.Or(m.lines[path], n.Line)
	switch kind := v.Kind(); {
	case n.Tag == "!!null":
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		m.decode(n, v.Elem(), path, name)
	case kind == reflect.Slice && n.Kind == yaml.SequenceNode:
		v.Set(reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content)))
		for i, item := range n.Content {
			m.decode(item, v.Index(i), fmt.Sprint(path, "/", i), "each item of "+name)
		}
	case (kind == reflect.Struct || kind == reflect.Map) && n.Kind == yaml.MappingNode:
		for pair := range slices.Chunk(n.Content, 2) {
			key := pair[0].Value
			at := path + "/" + key
			repeated := m.lines[at] != 0
			m.lines[at] = pair[0].Line
			m.Require(!repeated, at, "%s appears twice", key)
			m.decodeEntry(pair[1], v, at, key)
		}
	case kind == reflect.Slice:
		m.Add(path, "%s must be a list", name)
	case kind == reflect.Struct || kind == reflect.Map:
		m.Add(path, "%s must consist of `key: value` pairs", name)
	case v.Type() == reflect.TypeFor[Duration]():
		err := v.Addr().Interface().(*Duration).UnmarshalText([]byte(n.Value))
		m.Require(err == nil && v.Int() >= 0, path, "%s must be a duration such as 500ms, 10s or 2m, not %q", name, n.Value)
	case kind == reflect.String:
		v.SetString(n.Value)
		m.Require(n.Kind == yaml.ScalarNode, path, "%s must be text", name)
	case kind == reflect.Bool:
		m.Require(n.Decode(v.Addr().Interface()) == nil, path, "%s must be true or false, not %q", name, n.Value)
	default:
		negative := strings.HasPrefix(n.Value, "-") && name != "node" // see FirstNode
		ok := n.Tag == "!!int" && !negative && n.Decode(v.Addr().Interface()) == nil
		m.Require(ok, path, "%s must be a whole number of at least 0, not %q", name, n.Value)
	}
}

func (m *Mistakes) decodeEntry(n *yaml.Node, parent reflect.Value, path, key string) {
	if parent.Kind() == reflect.Map {
		if parent.IsNil() {
			parent.Set(reflect.MakeMap(parent.Type()))
		}
		value := reflect.New(parent.Type().Elem()).Elem()
		m.decode(n, value, path, key)
		parent.SetMapIndex(reflect.ValueOf(key), value)
		return
	}
	var keys []string
	for i := range parent.NumField() {
		name, _, _ := strings.Cut(parent.Type().Field(i).Tag.Get("json"), ",")
		if name == key {
			m.decode(n, parent.Field(i), path, key)
			return
		}
		keys = append(keys, name)
	}
	m.Add(path, "%v", unknown("key", key, keys))
}

// YAML returns the plan as a file, with one event per line.
func (p Plan) YAML() ([]byte, error) {
	text, err := json.Marshal(p)
	var root yaml.Node
	if err = cmp.Or(err, yaml.Unmarshal(text, &root)); err != nil {
		return nil, err
	}
	clearStyle(&root)
	fields := root.Content[0].Content
	for _, event := range fields[len(fields)-1].Content {
		event.Style = yaml.FlowStyle
	}
	return yaml.Marshal(&root)
}

func clearStyle(n *yaml.Node) {
	n.Style = 0
	for _, child := range n.Content {
		clearStyle(child)
	}
}
