package state

import (
	"fmt"
	"reflect"
	"testing"
)

// fill recursively sets every field of v to a distinct non-zero value.
func fill(t *testing.T, v reflect.Value, n *int) {
	*n++
	if v.Type() == reflect.TypeFor[Dialect]() { // an enum with few values
		v.Set(reflect.ValueOf(DialectWvanbergen))
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64, reflect.Int:
		v.SetInt(int64(*n))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uint:
		v.SetUint(uint64(*n))
	case reflect.String:
		v.SetString(fmt.Sprint("s", *n))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, v.Elem(), n)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			fill(t, v.Index(i), n)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() { // unexported fields are derived
				fill(t, v.Field(i), n)
			}
		}
	default:
		t.Fatalf("a row has a field of kind %s", v.Kind())
	}
}

// Every field survives encoding. Snapshot tests would miss an omitted field, because the state hash
// covers only the encoding.
func TestEveryFieldOfARowIsEncoded(t *testing.T) {
	for _, r := range []interface {
		encode(*enc)
		decode(*dec)
	}{new(Znode), new(Broker), new(Topic), new(Partition), new(Config), new(Session), new(Offset), new(Group), new(ZooKeeperGroup), new(FetchBlock), new(meta),
		new(Tier), new(TopicRestore), new(RestoreTarget), new(RestoreGap), new(KeptMarker)} {
		n := 0
		fill(t, reflect.ValueOf(r).Elem(), &n)
		if g, ok := r.(*Group); ok {
			for _, m := range g.Members {
				m.bytes = m.size()
			}
		}
		var e enc
		r.encode(&e)
		got := reflect.New(reflect.TypeOf(r).Elem()).Interface().(interface{ decode(*dec) })
		d := dec{b: e.b}
		got.decode(&d)
		if m, ok := got.(*meta); ok {
			m.encode(&enc{}) // caches protobuf's size in Backup, as in r
		}
		if d.err != nil || !reflect.DeepEqual(got, r) {
			t.Errorf("%T: %v\n%+v\nbecame\n%+v", r, d.err, r, got)
		}
	}
}
