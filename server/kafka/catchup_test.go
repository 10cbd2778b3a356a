package kafka

import (
	"context"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-mq/barnabas/raftmeta/acl"
)

// withOneItem gives each list in a request one element.
func withOneItem(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		withOneItem(v.Index(0))
	case v.Kind() == reflect.Struct && v.Type() != reflect.TypeFor[kmsg.Tags]():
		for _, field := range v.Fields() {
			withOneItem(field)
		}
	}
}

func TestChangesAreRetriableWithoutCurrentMetadata(t *testing.T) {
	f := newFixture(t, "127.0.0.1:1", nil)
	f.deps.CatchUp = func(context.Context) error { return context.DeadlineExceeded }
	before := f.meta.proposals
	for _, key := range []int16{19, 20, 30, 31, 33, 37, 38, 39, 40, 43, 44, 45, 49, 51, 57, 64, 94} {
		a := f.apis[key]
		req := a.newRequest(a.max)
		withOneItem(reflect.ValueOf(req).Elem())
		resp, err := f.Ask(t.Context(), acl.Client{}, "test", req)
		if err != nil || a.errors.first(reflect.ValueOf(resp).Elem()) != kerr.RequestTimedOut.Code || f.meta.proposals != before {
			t.Errorf("%s: %+v, %v, %d proposals", a.name, resp, err, f.meta.proposals-before)
		}
	}
}
