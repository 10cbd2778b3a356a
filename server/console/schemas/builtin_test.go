package schemas

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

func field(number protowire.Number, content string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), content))
}

// A registry lists no references for built-in imports.
func TestBuiltinTypes(t *testing.T) {
	schema := `syntax = "proto3";`
	for name := range builtins {
		schema += fmt.Sprintf("import %q;", name)
	}
	schema += `message Sale {
		option (confluent.message_meta) = { doc: "A sale", tags: ["PII"] };
		confluent.type.Decimal price = 1 [(confluent.field_meta) = { params: [{ key: "scale", value: "2" }] }];
		google.type.Date day = 2;
		google.type.DayOfWeek weekday = 3;
	}`
	record := field(1, "\x0a\x01\x7b\x10\x03\x18\x02") + field(2, "\x08\xea\x0f\x10\x01\x18\x1f") + "\x18\x06"
	const want = `{"price":{"value":"ew==","precision":3,"scale":2},"day":{"year":2026,"month":1,"day":31},"weekday":"SATURDAY"}`
	assertDecodes(t, withFile(t, "s.proto", schema), "s", record, want)

	decode, err := parts{{name: "s", Schema: schema, SchemaType: "PROTOBUF"}}.decoder(t.Context(), "s")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decode([]byte("\x00" + record)); err != nil || strings.ReplaceAll(string(got), " ", "") != want {
		t.Errorf("from the registry: %s, %v", got, err)
	}
	assertDecodes(t, withFile(t, "s.proto", `import "google/type/none.proto"; message M {}`), "s", "", "invalid schema")
}

func TestAnyHoldsTypesOfTheSchema(t *testing.T) {
	s := withFile(t, "s.proto", `syntax = "proto3"; import "google/protobuf/any.proto"; import "google/type/money.proto";
		message Event { google.protobuf.Any body = 1; } message Item { int32 n = 1; }
		message Wide { repeated Wide w = 1; int32 `+strings.Repeat("n", 50_000)+` = 2; }`)
	event := func(name, value string) string {
		return field(1, field(1, "type.googleapis.com/"+name)+field(2, value))
	}
	assertDecodes(t, s, "s", event("Item", "\x08\x07"), `/Item","n":7}`)
	assertDecodes(t, s, "s", event("google.type.Money", field(1, "EUR")), `"currency_code":"EUR"`)
	assertDecodes(t, s, "s", event("google.protobuf.Duration", "\x08\x07"), `"value":"7s"`)
	assertDecodes(t, s, "s", event("Other", ""), "does not match")
	assertDecodes(t, s, "s", event("Wide", strings.Repeat("\x0a\x00", 1000)), "too large")
}
