package schemas

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/scanner"

	"github.com/twmb/avro"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Zero-length values and long field names can expand a few bytes into gigabytes of JSON, so a
// record's decoded size is estimated first.
const (
	maxDecodedBytes = 1 << 20 // bytes, roughly
	valueCost       = 32      // bytes charged per value, in addition to its name
	maxDepth        = 100
)

var (
	errLarge  = errors.New("the decoded record is too large")
	errBroken = errors.New("truncated data or an invalid number")
)

// maxNameBytes limits the worst-case size of the fully qualified names that a parser builds for a
// schema. It is checked before parsing.
const maxNameBytes = 64 << 20

var errSchema = errors.New("the schema is nested too deeply or its names are too long in total")

// namesOfProtobuf estimates the worst-case size of a file's fully qualified names. ok is false if
// the file is nested too deeply.
func namesOfProtobuf(text string) (bytes int64, ok bool) {
	var s scanner.Scanner
	s.Init(strings.NewReader(text))
	s.Mode = scanner.GoTokens &^ scanner.ScanRawStrings
	s.Error = func(*scanner.Scanner, string) {} // the parser reports syntax errors
	words, longest, depth, deepest := 0, 0, 0, 0
	for token := s.Scan(); token != scanner.EOF; token = s.Scan() {
		switch token {
		case scanner.Ident:
			words++
			longest = max(longest, len(s.TokenText()))
		case '{', '[', '<':
			depth++
			deepest = max(deepest, depth)
		case '}', ']', '>':
			depth = max(depth-1, 0)
		}
	}
	return int64(words) * int64(longest) * int64(deepest), deepest <= maxDepth
}

// avroNames tracks the number of JSON values in a schema and the length of its longest name.
type avroNames struct{ values, longest int64 }

func (a *avroNames) add(of any) {
	a.values++
	switch of := of.(type) {
	case map[string]any:
		for key, inner := range of {
			if name, ok := inner.(string); ok && (key == "name" || key == "namespace") {
				a.longest = max(a.longest, int64(len(name)))
			}
			a.add(inner)
		}
	case []any:
		for _, inner := range of {
			a.add(inner)
		}
	}
}

// budget is the number of decoded bytes that a record may still use.
type budget int64

// take charges for one value with n bytes of text, and reports whether the budget covers it.
func (r *budget) take(n int) bool {
	*r -= valueCost + budget(min(max(n, 0), maxDecodedBytes))
	return *r >= 0
}

// message charges for m and reports whether it fits. Unset fields count, since they are rendered.
func (r *budget) message(m protoreflect.Message, types anyTypes) bool {
	if inner, size := types.unpack(m); inner != nil {
		return r.take(size) && r.message(inner, types)
	}
	fields := m.Descriptor().Fields()
	for i := 0; i < fields.Len() && r.take(len(fields.Get(i).TextName())); i++ {
		f := fields.Get(i)
		switch v := m.Get(f); {
		case f.IsMap():
			v.Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool { return r.value(f.MapValue(), v, types) })
		case f.IsList():
			for j := range v.List().Len() {
				r.value(f, v.List().Get(j), types)
			}
		case f.Message() == nil || m.Has(f):
			r.value(f, v, types)
		}
	}
	return *r >= 0
}

func (r *budget) value(f protoreflect.FieldDescriptor, v protoreflect.Value, types anyTypes) bool {
	if f.Message() != nil {
		return r.message(v.Message(), types)
	}
	if f.Enum() != nil {
		if known := f.Enum().Values().ByNumber(v.Enum()); known != nil {
			return r.take(len(known.Name()))
		}
	}
	return true
}

// avroTypes holds named types by full name.
type avroTypes map[avroName]*avro.SchemaNode

type avroName struct{ space, name string }

func nameIn(space, name string) avroName {
	if ownSpace, last, isFull := strings.CutLast(name, "."); isFull {
		return avroName{ownSpace, last}
	}
	return avroName{space, name}
}

var (
	namedKinds = []string{"record", "error", "enum", "fixed"}
	otherKinds = []string{"null", "boolean", "int", "long", "float", "double", "bytes", "string", "array", "map", "union"}
)

func isKind(word string) bool {
	return slices.Contains(namedKinds, word) || slices.Contains(otherKinds, word)
}

// link replaces each type reference with its definition. It rejects names that the decoder might
// resolve differently. space is the enclosing namespace.
func (all avroTypes) link(n *avro.SchemaNode, space string) error {
	if !isKind(n.Type) {
		definition := cmp.Or(all[nameIn(space, n.Type)], all[nameIn("", n.Type)])
		if definition == nil {
			return fmt.Errorf("%.100s is used before it is defined", n.Type)
		}
		*n = *definition // they share their fields
		return nil
	}
	if refersToTypeNamedLikeKind(n) {
		return fmt.Errorf("the type name %s is reused", n.Type)
	}
	if slices.Contains(namedKinds, n.Type) {
		name := nameIn(n.Namespace, n.Name)
		all[name], space = n, name.space
	}
	for _, child := range childrenOf(n) {
		if err := all.link(child, space); err != nil {
			return err
		}
	}
	return nil
}

// refersToTypeNamedLikeKind reports whether n is a reference to a type that the schema has named
// "record", "array" or the like. It looks like a definition of that kind, but lacks the name or the
// element type that a definition must have.
func refersToTypeNamedLikeKind(n *avro.SchemaNode) bool {
	if slices.Contains(namedKinds, n.Type) {
		return nameIn(n.Namespace, n.Name).name == ""
	}
	return slices.Contains(childrenOf(n), nil)
}

// childrenOf returns the types of n's fields, branches or elements.
func childrenOf(n *avro.SchemaNode) (children []*avro.SchemaNode) {
	switch n.Type {
	case "record", "error":
		for i := range n.Fields {
			children = append(children, &n.Fields[i].Type)
		}
	case "union":
		for i := range n.Branches {
			children = append(children, &n.Branches[i])
		}
	case "array":
		children = append(children, n.Items)
	case "map":
		children = append(children, n.Values)
	}
	return children
}

// avroWalk scans an Avro record to check its decoded size, without building values.
type avroWalk struct {
	rest   []byte // the unread part of the record
	budget budget
	err    error // the first error
}

// check records the error unless ok, and reports whether the walk can continue.
func (w *avroWalk) check(ok bool, otherwise error) bool {
	if !ok && w.err == nil {
		w.err = otherwise
	}
	return w.err == nil
}

func (w *avroWalk) take(n int) bool { return w.check(w.budget.take(n), errLarge) }

func (w *avroWalk) bytes(n int64) (p []byte) {
	if w.check(n >= 0 && n <= int64(len(w.rest)), errBroken) {
		p, w.rest = w.rest[:n], w.rest[n:]
	}
	return p
}

func (w *avroWalk) number() int64 {
	v, n := binary.Varint(w.rest)
	w.check(n > 0, errBroken)
	w.bytes(int64(n))
	return v
}

// index reads the position of an enum symbol or union branch.
func (w *avroWalk) index(among int) (int64, bool) {
	i := w.number()
	return i, w.check(i >= 0 && i < int64(among), errBroken)
}

// value skips one value of type n, and charges for it.
func (w *avroWalk) value(n *avro.SchemaNode, depth int) {
	// A decimal expands to Scale fractional digits, however short its encoding. Other types have no scale.
	if !w.take(n.Scale) || !w.check(depth < maxDepth, errLarge) {
		return
	}
	switch n.Type {
	case "boolean":
		w.bytes(1)
	case "float":
		w.bytes(4)
	case "double":
		w.bytes(8)
	case "fixed":
		w.bytes(int64(n.Size))
	case "int", "long":
		w.number()
	case "string", "bytes":
		content := w.bytes(w.number())
		if n.LogicalType == "big-decimal" { // each value carries its own scale
			decimal := avroWalk{rest: content}
			decimal.bytes(decimal.number()) // the unscaled value
			scale := int(decimal.number())
			w.take(max(scale, -scale))
		}
	case "enum":
		if i, ok := w.index(len(n.Symbols)); ok {
			w.take(len(n.Symbols[i]))
		}
	case "union":
		if i, ok := w.index(len(n.Branches)); ok {
			w.value(&n.Branches[i], depth+1)
		}
	case "record", "error":
		for i := 0; i < len(n.Fields) && w.take(len(n.Fields[i].Name)); i++ {
			w.value(&n.Fields[i].Type, depth+1)
		}
	case "array":
		w.blocks(func() { w.value(n.Items, depth+1) })
	case "map":
		w.blocks(func() { w.bytes(w.number()); w.value(n.Values, depth+1) })
	}
}

// blocks calls item for each element of an array or map, which Avro encodes in counted blocks.
func (w *avroWalk) blocks(item func()) {
	for count := w.number(); count != 0 && w.err == nil; count = w.number() {
		if count < 0 {
			count = -count
			w.number() // block size in bytes
		}
		for ; count != 0 && w.err == nil; count-- {
			item()
		}
	}
}
