package kafkawire

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// fitter removes the long strings from a response. Responses share memory with the metadata and with each other, so
// it copies the target of each pointer and slice before it descends.
type fitter struct {
	lost string // describes the first long string that was no message
}

// excess describes the long strings in a value for which no error has been set yet. The zero value means none.
type excess struct {
	why    string // describes the first one
	direct bool   // the value still holds a shortened one, so it is wrong without an error
}

func (e excess) join(other excess) excess {
	return excess{cmp.Or(e.why, other.why), e.direct || other.direct}
}

// isDescriptive reports whether a field remains useful when it is shortened.
func isDescriptive(field string) bool {
	return strings.HasSuffix(field, "Message") || field == "StatusDetail" || field == "Rack"
}

// value fits v, which must be settable. field is the name of the field that holds v, and owner is the Name of
// that field's struct, if it has one.
func (f *fitter) value(v reflect.Value, field, owner string) (found excess) {
	switch v.Kind() {
	case reflect.String:
		return f.text(v, field, owner)
	case reflect.Pointer:
		if !v.IsNil() {
			copied := reflect.New(v.Type().Elem())
			copied.Elem().Set(v.Elem())
			v.Set(copied)
			return f.value(copied.Elem(), field, owner)
		}
	case reflect.Slice:
		kind := v.Type().Elem().Kind()
		canHoldStrings := kind == reflect.Struct || kind == reflect.String
		if v.Len() > 0 && canHoldStrings {
			return f.list(v, field, owner)
		}
	case reflect.Struct:
		owner = ""
		if name := v.FieldByName("Name"); name.Kind() == reflect.String {
			owner = name.String()
		}
		for info, member := range v.Fields() {
			if info.IsExported() {
				found = found.join(f.value(member, info.Name, owner))
			}
		}
	}
	return found
}

func (f *fitter) text(v reflect.Value, field, owner string) excess {
	size := v.Len()
	if size <= maxString {
		return excess{}
	}
	subject := fmt.Sprintf("%s %.60q...", field, v.String())
	if owner != "" && field != "Name" {
		subject = fmt.Sprintf("%s of %.200q", field, owner)
	}
	v.SetString(Shorten(v.String()))
	if isDescriptive(field) {
		return excess{}
	}
	why := fmt.Sprintf("%s has %d bytes, but a Kafka response can carry only %d; delete it or replace it with a shorter one",
		subject, size, maxString)
	f.lost = cmp.Or(f.lost, why)
	return excess{why, true}
}

func (f *fitter) list(v reflect.Value, field, owner string) (found excess) {
	// The strings of a list, and the parts of a quota's entity, mean something else if one of them is missing.
	indivisible := v.Type().Elem().Kind() == reflect.String || field == "Entity"
	items := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
	kept := 0
	for i := range v.Len() {
		item := items.Index(kept)
		item.Set(v.Index(i))
		inItem := f.value(item, field, owner)
		kept++
		switch {
		case inItem.why == "":
		case indivisible:
			found = found.join(inItem)
		case item.FieldByName("ErrorCode").IsValid():
			setError(item, inItem.why)
		default:
			if inItem.direct {
				kept--
			}
			found = found.join(excess{why: inItem.why})
		}
	}
	v.Set(items.Slice(0, kept))
	return found
}

// setError sets the error code and message of a struct, as far as it has these fields. An earlier error stays.
func setError(v reflect.Value, why string) {
	code := v.FieldByName("ErrorCode")
	if !code.IsValid() || code.Int() != 0 {
		return
	}
	code.SetInt(int64(kerr.UnknownServerError.Code)) // clients do not retry it
	if message := v.FieldByName("ErrorMessage"); message.IsValid() {
		message.Set(reflect.ValueOf(&why))
	}
}
