package kafka

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file finds the first error code in a response of any API, for the metrics. It uses reflection, because
// the response types of package kmsg share only the field name ErrorCode.

// firstError is the first error code of a response, at any depth; 0: it has none.
func (a *api) firstError(resp kmsg.Response) int16 {
	switch r := resp.(type) {
	case *fetchResponse:
		resp = r.FetchResponse
	case *shareFetchResponse:
		resp = r.ShareFetchResponse
	case bareToken:
		resp = r.SASLAuthenticateResponse
	}
	v := reflect.Indirect(reflect.ValueOf(resp))
	if !v.IsValid() || v.Type() != a.errors.of {
		return 0
	}
	return a.errors.first(v)
}

// errorFields locates the ErrorCode fields of a response type. It is computed once per API.
type errorFields struct {
	of    reflect.Type
	code  int // index of the ErrorCode field, or -1
	lists []errorList
}

// errorList is a field whose items have error codes.
type errorList struct {
	field int
	items *errorFields
}

func errorFieldsOf(t reflect.Type) *errorFields {
	e := &errorFields{of: t, code: -1}
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case f.Name == "ErrorCode":
			e.code = i
		case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
			if items := errorFieldsOf(f.Type.Elem()); items.code >= 0 || items.lists != nil {
				e.lists = append(e.lists, errorList{i, items})
			}
		}
	}
	return e
}

func (e *errorFields) first(v reflect.Value) int16 {
	if e.code >= 0 {
		if code := v.Field(e.code).Int(); code != 0 {
			return int16(code)
		}
	}
	for _, l := range e.lists {
		list := v.Field(l.field)
		for i := range list.Len() {
			if code := l.items.first(list.Index(i)); code != 0 {
				return code
			}
		}
	}
	return 0
}
