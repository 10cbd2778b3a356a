package broker

import (
	"reflect"
	"sync"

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
	index int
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
				s.fields = append(s.fields, fieldShape{i, f})
			}
		}
	default:
		return nil
	}
	return s
}

// shed takes the unknown tags out of a value, and returns about how much memory the rest has. Tags refer to the buffer of the frame, which holds
// the frames of other clients next. Who kept or showed them would show those.
func (s *shape) shed(v reflect.Value) (n int64) {
	if s == nil {
		return 0
	}
	switch s.kind {
	case reflect.Map:
		v.SetZero()
	case reflect.String:
		n = int64(v.Len())
	case reflect.Pointer:
		if !v.IsNil() {
			n = s.size + s.of.shed(v.Elem())
		}
	case reflect.Slice:
		n = s.size * int64(v.Cap())
		for i := 0; s.of != nil && i < v.Len(); i++ {
			n += s.of.shed(v.Index(i))
		}
	default:
		for _, f := range s.fields {
			n += f.shed(v.Field(f.index))
		}
	}
	return n
}

const (
	// lightRequest is the memory up to which a request has room whatever others hold.
	lightRequest = 16 << 10
	// decoders is how many large frames are decoded at a time. What they take is known only afterwards.
	decoders = 2
)

// unanswered bounds the memory of decoded requests, over all connections. When most is taken, an address gets a 64th of that, up to as much again for
// all of them. So a client is served beside a stranger's crowd.
type unanswered struct {
	most int64

	mu     sync.Mutex
	all    int64
	byHost map[string]int64
}

// take says whether there is room. Nobody waits for it: his request would be in memory meanwhile.
func (u *unanswered) take(host string, n int64) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.all+n > 2*u.most || u.all+n > u.most && u.byHost[host]+n > u.most/64 {
		return false
	}
	u.all += n
	u.byHost[host] += n
	return true
}

func (u *unanswered) give(host string, n int64) {
	if n == 0 {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.all -= n
	if u.byHost[host] -= n; u.byHost[host] == 0 {
		delete(u.byHost, host)
	}
}
