package transport

import (
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/state"
)

// A decoded request may take 25 times the memory of its frame, and may wait for minutes.

// Shape describes where a type references memory beyond its own size, for Weigh.
type Shape struct {
	kind   reflect.Kind // String, Pointer, Slice, Struct; Map for unknown tags
	size   int64        // element size of a pointer or slice
	of     *Shape       // element shape of a pointer or slice
	fields []fieldShape
}

type fieldShape struct {
	index      int
	expression bool // a regex, which is exempt from the limit on long names
	*Shape
}

// ShapeOf returns the shape of t, or nil if t references no memory. Byte slices count as part of
// the frame.
func ShapeOf(t reflect.Type) *Shape {
	s := &Shape{kind: t.Kind()}
	switch {
	case t == reflect.TypeFor[kmsg.Tags]():
		s.kind = reflect.Map
	case s.kind == reflect.String:
	case s.kind == reflect.Pointer, s.kind == reflect.Slice && t.Elem().Kind() != reflect.Uint8:
		s.size, s.of = int64(t.Elem().Size()), ShapeOf(t.Elem())
	case s.kind == reflect.Struct:
		for i := range t.NumField() {
			if f := ShapeOf(t.Field(i).Type); f != nil {
				s.fields = append(s.fields, fieldShape{i, strings.HasSuffix(t.Field(i).Name, "Regex"), f})
			}
		}
	default:
		return nil
	}
	return s
}

// A name may be copied into an error, key or command for each item listed under it. These limits
// bound that amplification.
const (
	usualName        = 255      // bytes; covers every valid topic name
	maxRepeatedBytes = 16 << 20 // per request
)

// tally is the measured size of a decoded value.
type tally struct {
	bytes    int64 // estimated memory
	items    int64 // in its lists, at any depth
	long     int64 // of a string: bytes beyond usualName
	repeated int64 // such bytes, once for each item below them
	longest  int   // bytes of its longest string
}

func (t *tally) add(part tally) {
	t.bytes, t.items, t.repeated = t.bytes+part.bytes, t.items+part.items, t.repeated+part.repeated
	t.longest = max(t.longest, part.longest)
}

// shed removes the unknown tagged fields from a value and measures the rest. Tags alias the frame
// buffer, which is reused, so retaining or echoing them would leak other clients' requests.
func (s *Shape) shed(v reflect.Value) (t tally) {
	if s == nil {
		return t
	}
	switch s.kind {
	case reflect.Map:
		v.SetZero()
	case reflect.String:
		t.bytes, t.long, t.longest = int64(v.Len()), int64(max(v.Len()-usualName, 0)), v.Len()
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

// Weigh removes the unknown tags of a decoded request and estimates its memory. Like Kafka, it rejects a
// request with a string above state.MaxText, which flexible versions can encode but no response can repeat.
func (s *Shape) Weigh(req kmsg.Request) (int64, error) {
	t := s.shed(reflect.ValueOf(req))
	if t.longest > state.MaxText {
		return 0, fmt.Errorf("a name or value has %d bytes, but at most %d are allowed", t.longest, state.MaxText)
	}
	if t.repeated > maxRepeatedBytes {
		return 0, errors.New("a name is too long for the number of items listed under it")
	}
	return t.bytes, nil
}
