package broker

import (
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A decoded request may take 25 times the memory of its frame, and may wait for minutes.

// shape is where the values of a type have more than their own bytes.
type shape struct {
	kind   reflect.Kind // String, Pointer, Slice, Struct; Map for unknown tags
	size   int64        // of what a pointer or a slice has
	of     *shape       // of the same
	fields []fieldShape
}

type fieldShape struct {
	index      int
	expression bool // it may be long, and is no name
	*shape
}

// shapeOf is nil for types that have nothing more. Bytes are the frame's: see hasBytes.
func shapeOf(t reflect.Type) *shape {
	s := &shape{kind: t.Kind()}
	switch {
	case t == reflect.TypeFor[kmsg.Tags]():
		s.kind = reflect.Map
	case s.kind == reflect.String:
	case s.kind == reflect.Pointer, s.kind == reflect.Slice && t.Elem().Kind() != reflect.Uint8:
		s.size, s.of = int64(t.Elem().Size()), shapeOf(t.Elem())
	case s.kind == reflect.Struct:
		for i := range t.NumField() {
			if f := shapeOf(t.Field(i).Type); f != nil {
				s.fields = append(s.fields, fieldShape{i, strings.HasSuffix(t.Field(i).Name, "Regex"), f})
			}
		}
	default:
		return nil
	}
	return s
}

// A name may be said again for each item below it: in errors, in keys, in commands.
const (
	usualName    = 255      // bytes; no topic has more
	mostRepeated = 16 << 20 // of one request
)

// tally is what a value has.
type tally struct {
	bytes    int64 // of memory, about
	items    int64 // in its lists, at any depth
	long     int64 // of a string: bytes beyond usualName
	repeated int64 // such bytes, once for each item below them
}

func (t *tally) add(part tally) {
	t.bytes, t.items, t.repeated = t.bytes+part.bytes, t.items+part.items, t.repeated+part.repeated
}

// shed takes the unknown tags out of a value, and counts the rest. Tags refer to the buffer of the frame, which holds the frames of other clients next.
// Who kept or showed them would show those.
func (s *shape) shed(v reflect.Value) (t tally) {
	if s == nil {
		return t
	}
	switch s.kind {
	case reflect.Map:
		v.SetZero()
	case reflect.String:
		t.bytes, t.long = int64(v.Len()), int64(max(v.Len()-usualName, 0))
	case reflect.Pointer:
		if !v.IsNil() {
			t = s.of.shed(v.Elem())
			t.bytes += s.size
		}
	case reflect.Slice:
		t.bytes, t.items = s.size*int64(v.Cap()), int64(v.Len())
		for i := 0; s.of != nil && i < v.Len(); i++ {
			t.add(s.of.shed(v.Index(i)))
		}
	default:
		long := int64(0)
		for _, f := range s.fields {
			part := f.shed(v.Field(f.index))
			if t.add(part); !f.expression {
				long += part.long
			}
		}
		t.repeated += long * t.items
	}
	return t
}

const (
	// lightRequest is the memory up to which a request has room whatever others hold.
	lightRequest = 16 << 10
	// lightAhead is how much of such requests a connection may have unanswered, and still be read.
	lightAhead = 4 * lightRequest
	// decoders is how many large frames are decoded at a time. What they take is known only afterwards.
	decoders = 2
)
