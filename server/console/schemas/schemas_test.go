package schemas

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/clock"
	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

const (
	itemAvro   = `{"type":"record","name":"Item","fields":[{"name":"n","type":"int"},{"name":"note","type":["null","string"]}]}`
	itemProto  = `syntax = "proto3"; message Item { int32 n = 1; }`
	orderProto = `syntax = "proto3"; import "item.proto"; import "google/protobuf/timestamp.proto";
		message Order { Item item = 1; google.protobuf.Timestamp at = 2; } message Outer { message Inner { string its_name = 1; } }`
)

type stoppedClock struct {
	clock.System
	boot time.Duration
}

func (c *stoppedClock) Boot() time.Duration { return c.boot }

// assertDecodes checks that the JSON without spaces, or else the error, contains want. An empty want
// means no schema. The registry's user name must never appear.
func assertDecodes(t *testing.T, s *Schemas, subject, p, want string) {
	t.Helper()
	text, err := s.JSON(t.Context(), subject, []byte(p))
	got := strings.ReplaceAll(string(text), " ", "")
	if err != nil {
		got = err.Error()
	}
	if !strings.Contains(got, want) || want == "" && got != "" || strings.Contains(got, "alice") {
		t.Errorf("%s %q: %s, want %s", subject, p, got, want)
	}
}

func TestFiles(t *testing.T) {
	fs, now := vfs.NewMem(nil), &stoppedClock{}
	write := func(name, text string) {
		if err := vfs.WriteFileAtomic(fs, name, []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	write("a.avsc", itemAvro)
	write("p.proto", orderProto)
	write("item.proto", itemProto)
	write("wrong.avsc", "{")
	s := New(Config{Folder: ".", FS: fs, Clock: now})
	assertDecodes(t, s, "a", "\x0e\x02\x04hi", `{"n":7,"note":"hi"}`)
	assertDecodes(t, s, "a", "\x0e\x00..", "2 trailing bytes")
	assertDecodes(t, s, "p", "\x0a\x02\x08\x07", `{"item":{"n":7}}`)
	assertDecodes(t, s, "p", "\x28\x07", "unknown fields of Order")
	assertDecodes(t, s, "none", "\x00\x00\x00\x00\x01x", "")
	assertDecodes(t, s, "../a", "x", "outside the schema directory")
	assertDecodes(t, s, "wrong", "\x0e", "invalid schema")
	write("wrong.avsc", `"int"`)
	now.boot += cacheTTL
	assertDecodes(t, s, "wrong", "\x0e", "7")
}

func TestRegistry(t *testing.T) {
	type object = map[string]any
	to := func(name, subject string) []object { return []object{{"name": name, "subject": subject, "version": 1}} }
	has := map[string]object{
		"/schemas/ids/1":            {"schema": `{"type":"array","items":"Item"}`, "references": to("Item", "a")},
		"/schemas/ids/2":            {"schema": orderProto, "schemaType": "PROTOBUF", "references": to("item.proto", "p")},
		"/schemas/ids/3":            {"schema": "{}", "schemaType": "JSON"},
		"/schemas/ids/4":            {"references": to("ring", "ring")},
		"/subjects/a/versions/1":    {"schema": itemAvro},
		"/subjects/p/versions/1":    {"schema": itemProto, "schemaType": "PROTOBUF"},
		"/subjects/ring/versions/1": {"references": to("ring", "ring")},
	}
	var asked atomic.Int32
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		if _, password, _ := r.BasicAuth(); password != "secret" || has[r.URL.Path] == nil {
			http.NotFound(w, r)
			return
		}
		_ = json.NewEncoder(w).Encode(has[r.URL.Path])
	}))
	defer registry.Close()
	s := New(Config{Registry: strings.Replace(registry.URL, "//", "//alice:secret@", 1), Clock: &stoppedClock{}})
	for range 2 {
		asked.Store(0)
		for p, want := range map[string]string{
			"\x00": "", "\x01\x02\x0e\x00\x00": `[{"n":7,"note":null}]`, "\x01\xfe\xff\xff\xff\x0f": "does not match",
			"\x02\x00\x0a\x02\x08\x07": `{"item":{"n":7}}`, "\x02\x04\x02\x00\x0a\x01x": `{"its_name":"x"}`, "\x02\x02\x04": "index not found", "\x02": "index not found",
			"\x03[1]": "[1]", "\x04": "cannot fetch schema 4", "\x05": "schema 5 from the Schema Registry: 404",
		} {
			assertDecodes(t, s, "t-value", "\x00\x00\x00\x00"+p, want)
		}
	}
	if n := asked.Load(); n != 0 {
		t.Errorf("%d registry requests for cached schemas", n)
	}
	registry.Close()
	assertDecodes(t, s, "t-value", "\x00\x00\x00\x00\x06", "cannot fetch schema 6")
}

func withFile(t *testing.T, name, text string) *Schemas {
	t.Helper()
	fs := vfs.NewMem(nil)
	if err := vfs.WriteFileAtomic(fs, name, []byte(text)); err != nil {
		t.Fatal(err)
	}
	return New(Config{Folder: ".", FS: fs, Clock: &stoppedClock{}})
}

// The size check before decoding handles every Avro type.
func TestAllAvroTypes(t *testing.T) {
	s := withFile(t, "a.avsc", `{"type":"record","name":"A","namespace":"x.y","fields":[{"name":"b","type":"boolean"},{"name":"f","type":"float"},{"name":"d","type":"double"},
		{"name":"x","type":{"type":"fixed","name":"z.X","size":2}},{"name":"m","type":{"type":"map","values":"z.X"}},{"name":"default","type":"bytes","default":""},
		{"name":"e","type":{"type":"enum","name":"E","symbols":["P","Q"]}},{"name":"next","type":["null","A"],"default":null}]}`)
	one := "\x01" + strings.Repeat("\x00", 12) + "ab" + "\x01\x08\x02kcd\x00" + "\x02z" + "\x02"
	assertDecodes(t, s, "a", one+"\x02"+one+"\x00", `"x":"ab","m":{"k":"cd"},"default":"z","e":"Q","next":null}}`)
}

// No schema can expand a small record into a large allocation or error message.
func TestHostileSchemas(t *testing.T) {
	array := func(of string) string { return `{"type":"array","items":` + of + `}` }
	thousand := func(item string) string { return "\xd0\x0f" + strings.Repeat(item, 1000) + "\x00" }
	doubled := func(leaf, more string) string {
		text := `{"type":"record","name":"R0","fields":[` + leaf + `]}`
		for i := range 20 {
			text = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s%s},{"name":"b","type":"R%d"%[3]s}]}`, i+1, text, more, i)
		}
		return text
	}
	long := strings.Repeat("n", 50_000)
	numbered := func(format string) (text string) {
		for i := range 1000 {
			text += fmt.Sprintf(format, i+1)
		}
		return text
	}
	for name, c := range map[string]struct{ schema, record string }{
		"nulls.avsc":    {array(array(`"null"`)), thousand("\xc0\x3e\x00")},
		"doubled.avsc":  {doubled("", ""), ""},
		"defaults.avsc": {doubled(`{"name":"n","type":"string","default":"`+long[:100]+`"}`, `,"default":{}`), ""},
		"fields.avsc":   {array(`{"type":"record","name":"R","fields":[{"name":"` + long + `","type":"int"}]}`), thousand("\x00")},
		"symbols.avsc":  {array(`{"type":"enum","name":"E","symbols":["` + long + `"]}`), thousand("\x00")},
		"scale.avsc":    {array(`{"type":"bytes","logicalType":"decimal","precision":60000,"scale":60000}`), thousand("\x02\x01")},
		"big.avsc":      {array(`{"type":"bytes","logicalType":"big-decimal"}`), thousand("\x0a\x02\x01\xc0\xa9\x07")},
		"space.avsc":    {`{"type":"record","name":"R","namespace":"` + long + `","fields":[` + numbered(`{"name":"f%d","type":{"type":"fixed","name":"F%[1]d","size":1}},`) + `{"name":"n","type":"int"}]}`, ""},
		"scope.proto":   {`syntax = "proto3"; message ` + long + ` {` + numbered("int32 f%d = %[1]d;") + `}`, "\x08"},
		"deep.proto":    {strings.Repeat("message M { /* } */", 10_000) + strings.Repeat("}", 10_000), ""},
		"option.proto":  {"option (a) = {" + strings.Repeat("b: '>' a <", 10_000) + strings.Repeat(">", 10_000) + "}; message M {}", ""},
		"unknown.proto": {`syntax = "proto3"; message M { ` + long + ` m = 1; }`, ""},
		"known.proto":   {`syntax = "proto3"; package google.protobuf; message Timestamp { string other = 7; }`, ""},
		"fields.proto":  {`syntax = "proto3"; message M { repeated M m = 1; int32 ` + long + ` = 2; }`, strings.Repeat("\x0a\x00", 1000)},
		"symbols.proto": {`syntax = "proto3"; message M { repeated E e = 1; } enum E { ` + long + ` = 0; }`, strings.Repeat("\x08\x00", 1000)},
	} {
		subject, _, _ := strings.Cut(name, ".")
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := withFile(t, name, c.schema).JSON(t.Context(), subject, []byte(c.record))
		runtime.ReadMemStats(&after)
		if took := (after.TotalAlloc - before.TotalAlloc) >> 20; err == nil || took > 16 || len(err.Error()) > 1000 {
			t.Errorf("%s took %d MB: %.200v", name, took, err)
		}
	}
}

func TestSchemaMayHaveInvalidBytesOnlyInComments(t *testing.T) {
	const schema = "syntax = \"proto3\"; // \xbc\xe0\n/* J\xfcrgen\n*/ message M { int32 n = 1; }"
	assertDecodes(t, withFile(t, "s.proto", schema), "s", "\x08\x07", `{"n":7}`)
	assertDecodes(t, withFile(t, "s.proto", schema+"option go_package = \"//\xfc\";"), "s", "\x08\x07", "line 3 is not valid UTF-8")
}
