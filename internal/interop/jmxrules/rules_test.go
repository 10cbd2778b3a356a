package jmxrules

import (
	"archive/zip"
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const (
	sizeBean  = "kafka.log:type=Log,name=Size,topic=orders,partition=3"
	bytesBean = "kafka.server:type=BrokerTopicMetrics,name=BytesInPerSec"
)

var attributes = []Attribute{
	{sizeBean, "Value", int64(2000)},
	{bytesBean, "Count", int64(7)},
	{bytesBean, "OneMinuteRate", 0.5},
	{"kafka.server:type=KafkaServer,name=ClusterId", "Value", "abc"},
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func translator(t *testing.T, text, version string) *Translator {
	t.Helper()
	file, err := Parse(text, version)
	must(t, err)
	return NewTranslator(file)
}

var comments = regexp.MustCompile(`(?m)^#.*\n`)

// scrape returns the samples, separated by semicolons.
func scrape(t *testing.T, tr *Translator, attributes ...Attribute) string {
	t.Helper()
	s, err := tr.Translate(slices.Values(attributes))
	must(t, err)
	var out strings.Builder
	must(t, s.Write(&out, func(string) bool { return true }))
	return strings.ReplaceAll(strings.TrimSpace(comments.ReplaceAllString(out.String(), "")), "\n", "; ")
}

func TestRulesFollowTheAgent(t *testing.T) {
	const (
		byAttribute = "\nrules: [{pattern: '<>(\\w+)', name: $1}]"
		types       = `rules: [{pattern: Count, name: c, type: COUNTER}, {pattern: Rate, name: r_total, type: GAUGE}]`
		duplicates  = `rules: [{pattern: BytesIn, name: x}]`
	)
	for _, c := range []struct{ name, version, file, want string }{
		{"default format", "", "", `kafka_log_Log_Value{name="Size",partition="3",topic="orders"} 2000; ` +
			`kafka_server_BrokerTopicMetrics_Count{name="BytesInPerSec"} 7; kafka_server_BrokerTopicMetrics_OneMinuteRate{name="BytesInPerSec"} 0.5`},
		{"empty list of rules", "", "rules: []", ""},
		{"snake case", "", `rules: [{pattern: one_minute, attrNameSnakeCase: yes}]`, `kafka_server_BrokerTopicMetrics_one_minute_rate{name="BytesInPerSec"} 0.5`},
		{"lowercase", "", `{lowercaseOutputName: true, lowercaseOutputLabelNames: true, rules: [{pattern: (Size), name: 1.-$1, labels: {A-$1: $1, e: ""}}]}`, `_1_size{a_size="Size"} 2000`},
		{"alternatives", "", `rules: [{pattern: '(Count|Bytes|Sec)In(Out)?(?i:PERSEC)><>(Value|Count)|none', name: $1}]`, "Bytes 7"},
		{"greedy prefix", "", `rules: [{pattern: '(\w+)PerSec><>Count', name: x_$1}]`, "x_n 7"},
		{"empty name drops", "", `rules: [{pattern: Bytes, name: ""}, {pattern: ., name: x}]`, "x 2000"},
		{"Java syntax", "", `rules: [{pattern: '\Qname=\E(?!Bytes)(?<n>\p{Alpha}++),\h(?<=, )(t)(x)?', name: '${n}_$20$3', labels: {l: '\$"'}}]`, `Size_t0{l="$\""} 2000`},
		{"value and factor", "", `rules: [{pattern: 'Value: (.{3})', name: x, value: $1, valueFactor: 0.5}]`, "x 100"},
		{"text as a label", "", `rules: [{pattern: 'Id><>Value: (.+)', name: x, value: 1, labels: {id: $1}}]`, `x{id="abc"} 1`},
		{"cache hides the value", "", `rules: [{pattern: 'Count: \d', name: x, cache: true}]`, ""},
		{"cache before 0.14", "0.12.0", `rules: [{pattern: 'Count: \d', name: x, cache: true}]`, "x 7"},
		{"repeated key", "", `rules: [{pattern: Size, name: x, name: z}]`, "z 2000"},
		{"old lists", "", "whitelistObjectNames: ['kafka.*:*']\nblacklistObjectNames: ['*:name=Bytes*,type=*', 'kafka.log:type=Log']" + byAttribute, "Value 2000"},
		{"new list wins", "", "whitelistObjectNames: []\nincludeObjectNames: ['kafka.lo?:type=Log,*']" + byAttribute, "Value 2000"},
		{"new list before 0.20", "0.19.0", "excludeObjectNames: ['*:*']" + byAttribute, "Count 7; OneMinuteRate 0.5; Value 2000"},
		{"excluded attribute", "", "excludeObjectNameAttributes: {'kafka.server:name=BytesInPerSec,type=BrokerTopicMetrics': [Count]}" + byAttribute, "OneMinuteRate 0.5; Value 2000"},
		{"included attribute", "1.1.0", "includeObjectNameAttributes: {'" + bytesBean + "': [Count]}" + byAttribute, "Count 7"},
		{"suffixes before 0.15", "0.12.0", types, "c 7; r_total 0.5"},
		{"suffixes before 1.0", "0.20.0", types, "c 7; r_total 0.5"},
		{"suffixes from 1.0", "1.0.1", types, "c_total 7; r 0.5"},
		{"inferred counter", "1.4.0", "inferCounterTypeFromName: true\n" + types, "c_total 7; r_total 0.5"},
		{"mixed types", "1.0.1", `rules: [{pattern: Size, name: x_total, type: COUNTER}, {pattern: Count, name: x_total, labels: {a: b}}]`, `x 2000; x{a="b"} 7`},
		{"duplicates before 1.0", "", duplicates, "x 7"},
		{"duplicates from 1.0", "1.0.1", duplicates, `x{_objectname="kafka.server<type=BrokerTopicMetrics, name=BytesInPerSec><>Count"} 7; ` +
			`x{_objectname="kafka.server<type=BrokerTopicMetrics, name=BytesInPerSec><>OneMinuteRate"} 0.5`},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := scrape(t, translator(t, c.file, c.version), attributes...)
			if got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

func TestRememberedTranslationsEqualFreshOnes(t *testing.T) {
	for _, first := range []string{
		`{pattern: 'Value: 1', name: x}`, `{pattern: 'Value: \d$', name: x}`, `{pattern: 'Value: -', name: x}`,
		`{pattern: 'Value: (.+)', name: x, value: $1}`, `{pattern: 'Value', name: x, labels: {all: $0}}`, `{pattern: ': (?<d>.)\k<d>', name: x}`,
	} {
		file := "rules: [" + first + ", {pattern: ., name: other}]"
		reused := translator(t, file, "")
		for _, value := range []int64{0, 1, 2, 22, 23, -1, 12} {
			a := Attribute{sizeBean, "Value", value}
			got := scrape(t, reused, a)
			want := scrape(t, translator(t, file, ""), a)
			if got != want {
				t.Errorf("%s: got %s, want %s", first, got, want)
			}
		}
	}
}

func TestTranslationIsKeptWhileItsAttributeExists(t *testing.T) {
	tr := translator(t, `rules: [{pattern: 99thPercentile}, {pattern: 'partition=([0-9]+)><>(.+):', name: $2}]`, "")
	key := attributeKey{sizeBean, "Value"}
	scrape(t, tr, attributes...)
	before := tr.known[key]
	got := scrape(t, tr, Attribute{sizeBean, "Value", int64(2001)})
	if got != "Value 2001" || tr.known[key] != before || len(tr.known) != 1 {
		t.Errorf("got %s, with translations %v instead of %p", got, tr.known, before)
	}
}

func TestUnusableFilesAreExplained(t *testing.T) {
	for text, want := range map[string]string{
		"rules: [":                                             "line 1",
		"rules: [{}, {pattern: '('}]":                          "rule 2",
		"rules: [{pattern: '[a-z&&[^b]]'}]":                    "intersections",
		"rules: [{name: x}]":                                   "needs a pattern",
		"rules: [{labels: {a: b}}]":                            "need a name",
		"rules: [{valueFactor: x}]":                            "not a number",
		"whitelistObjectNames: [kafka]":                        "not an object name",
		"httpServer: [ssl]":                                    "not a mapping",
		"httpServer: {allow: 10.0.0.1}":                        "httpServer.allow is not supported",
		"httpServer: {ssl: }":                                  "location is missing",
		"httpServer: {authentication: }":                       "incomplete",
		"httpServer: {authentication: {plugin: {class: X}}}":   "plugin is not supported",
		"httpServer: {authentication: {basic: {username: u}}}": "incomplete",
		"httpServer: {authentication: {basic: {username: u, password: '${NOT_SET}'}}}":    "variable NOT_SET",
		"httpServer: {authentication: {basic: {username: u, algorithm: MD5}}}":            `"MD5" is not supported`,
		"httpServer: {authentication: {basic: {username: u, algorithm: SHA-1, salt: s}}}": "passwordHash is invalid",
	} {
		path := filepath.Join(t.TempDir(), "rules.yml")
		must(t, os.WriteFile(path, []byte(text), 0o600))
		err := Check(path, "")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestPasswordAlgorithms(t *testing.T) {
	t.Setenv("SCRAPE_PASSWORD", "secret")
	for _, stored := range []string{
		"password: secret",
		"password: '${SCRAPE_PASSWORD}'",
		"algorithm: SHA-1, salt: pepper, passwordHash: b7d984a49bf04676f05a92a52f777052a3f554ea",
		"algorithm: PBKDF2WithHmacSHA256, iterations: 3, salt: pepper, passwordHash: '05:3E:49:E1:09:7B:EF:A5:A3:61:2A:F6:79:05:DA:85'",
	} {
		valid, err := translator(t, "httpServer: {authentication: {basic: {username: u, "+stored+"}}}", "").file.Access.Authenticator()
		must(t, err)
		if !valid("u", "secret") || valid("v", "secret") || valid("u", "other") || valid("u", "") {
			t.Errorf("%s: the wrong credentials are accepted", stored)
		}
	}
}

func TestAgentVersion(t *testing.T) {
	var jar bytes.Buffer
	w := zip.NewWriter(&jar)
	files := fstest.MapFS{"META-INF/MANIFEST.MF": {Data: []byte("Manifest-Version: 1.0\r\nImplementation-Version: 0.16.1\r\n")}}
	dir := t.TempDir()
	must(t, errors.Join(w.AddFS(files), w.Close(), os.WriteFile(filepath.Join(dir, "renamed-2.0.jar"), jar.Bytes(), 0o600)))
	for name, want := range map[string]string{"renamed-2.0.jar": "0.16.1", "missing-1.0.1.jar": "1.0.1", "missing.jar": ""} {
		got := AgentVersion(filepath.Join(dir, name))
		if got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}
