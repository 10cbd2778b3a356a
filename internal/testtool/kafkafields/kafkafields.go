// Package kafkafields fills Kafka messages for tests that try every string field.
package kafkafields

import "reflect"

// Fill adds one item to each list of a kmsg message, allocates its optional parts and sets each string to "t".
// It returns the settable strings by their path, such as ".Topics.Topic".
func Fill(message any) map[string]reflect.Value {
	found := map[string]reflect.Value{}
	fill(reflect.ValueOf(message).Elem(), "", found)
	return found
}

func fill(v reflect.Value, path string, found map[string]reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("t")
		found[path] = v
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), path, found)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), path, found)
	case reflect.Struct:
		if defaulted, ok := v.Addr().Interface().(interface{ Default() }); ok {
			defaulted.Default()
		}
		for field, member := range v.Fields() {
			if field.IsExported() {
				fill(member, path+"."+field.Name, found)
			}
		}
	}
}
