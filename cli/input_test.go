package cli

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/barnabas-mq/barnabas/cli/connect"
	"github.com/barnabas-mq/barnabas/cli/prompt"
	"github.com/barnabas-mq/barnabas/cli/records"
)

// asUTF16 encodes ASCII text as Windows PowerShell does.
func asUTF16(ascii string) string {
	return "\xff\xfe" + strings.Join(strings.Split(ascii, ""), "\x00") + "\x00"
}

func TestProduceInputForms(t *testing.T) {
	do := runnerFor(t, fakeCluster(t))
	const record = `{"key":"k","value":"v"}` + "\r\n"
	for i, c := range []struct{ flags, in, want string }{
		{"", "\ufeffa\n\ufeffb\n\n", "=a;=\ufeffb;=;"},
		{"--keep-cr", "\ufeffa\r\n", "=\ufeffa\r;"},
		{"-k split", "\ufeffk\tv\n\nl\tw\r\n\r\n", "k=v;=;l=w;"},
		{"-f json", "\ufeff" + record + " \r\n\ufeff" + record + "\n", "k=v;k=v;"},
		{"", asUTF16("a\r\nb\r\n"), "=a;=b;"},
		{"-k split", "\xfe\xff\x00k\x00\t\x01\x0a\x00\n", "k=\u010a;"},
		{"-f json", `{"key":"k","value":null}`, "k=;"},
		{"-f json --tombstone", `{"key":"k"}`, "k=;"},
		{"-f json", asUTF16(record), "k=v;"},
		{"-f json", `{"key":{"base64":"/w=="},"value":"v","headers":[{"key":"h","value":{"base64":"gA=="}}]}`, "\xff=vh\x80;"},
		{"-f json", `{"offset":0,"key":"k","value":"v","producerId":7}` + "\n" + `{"offset":1,"key":null,"value":null,"marker":"commit","producerId":7}`, "k=v;"},
	} {
		topic := string(rune('a' + i))
		do(c.in, "produce "+c.flags, "-t", topic)
		if got := do("", "consume --from-beginning -e -f %k=%v%h{%k%v}; -t", topic); got != c.want {
			t.Errorf("%q: %q", c, got)
		}
	}
	for _, line := range []string{`{}`, `{"key":"k"}`, `{"key":"k","valueBase64":null}`, `{"value":{"order":1}}`, `{"value":{}}`, `{"value":1}`, `{"value":"v","headersLeftOut":1}`} {
		if r, err := records.ParseJSON([]byte(line)); err == nil {
			t.Errorf("%s became %+v", line, r)
		}
	}
}

func TestProduceWarnsOfGarbledText(t *testing.T) {
	brokers := fakeCluster(t)
	wide := asUTF16("one\ntwo\n")
	for in, want := range map[string]bool{
		wide: false, "a\n\x00\x00\x01\n": false, wide[2:]: true, wide + "x": true, "plain\n" + wide: true,
		"\xff\xfe\x00\x00a\x00\x00\x00": true, "\x00\x00\xfe\xff\x00\x00\x00a": true, // UTF-32
	} {
		if r := run(t, in, "produce", "-t", "t", "-b", brokers); r.failure != nil || strings.Contains(r.err, "may be garbled") != want {
			t.Errorf("%q: %+v", in, r)
		}
	}
}

func TestProduceWithoutAValue(t *testing.T) {
	args := []string{"produce", "-t", "t", "-f", "json", "-b", fakeCluster(t)}
	if r := run(t, `{"key":"k"}`, args...); !strings.Contains(fmt.Sprint(r.failure), "--tombstone") || !strings.Contains(r.err, "0 lines written") {
		t.Errorf("with a key: %+v", r)
	}
	if r := run(t, `{}`, args...); r.failure != nil || !strings.Contains(r.err, "got a null value") {
		t.Errorf("without a key: %+v", r)
	}
}

func TestLongLinesAreDiscarded(t *testing.T) {
	long := strings.Repeat("x", 3<<20)
	r := run(t, "short\n"+long, "produce", "-t", "t", "-b", fakeCluster(t))
	if r.failure == nil || !strings.Contains(r.failure.Error(), "line 2 is too long") || !strings.Contains(r.err, "1 line written, 1 failed") {
		t.Errorf("%+v", r)
	}
}

func TestOffsetFileForms(t *testing.T) {
	for _, content := range []string{"\ufefft,1,6\r\n \r\n", asUTF16("t,1,6\r\n"), "Topic;Partition;Offset\nt;1;6 \n;;\n", "t\t0\t5\rt\t1\t6", `[{"topic":"t","partition":1,"offset":6}]`} {
		if got, err := readOffsets(fileWith(t, content)); err != nil || len(got) != 1 || got["t"][1].At != 6 {
			t.Errorf("%q: %v, %v", content, got, err)
		}
	}
	for _, content := range []string{"t,1,6,000", "t;1;6.000", "topic,offset,partition\nt,6,1", `[{"topic":"t","partition":1}]`, "[]"} {
		if got, err := readOffsets(fileWith(t, content)); err == nil {
			t.Errorf("%q: %v", content, got)
		}
	}
}

func TestPasswordFileForms(t *testing.T) {
	for _, content := range []string{"p w", "\ufeffp w\r\n\r\n", asUTF16("p w\r\n")} {
		if got, err := prompt.ReadPassword(t.Context(), strings.NewReader(content), io.Discard); got != "p w" || err != nil {
			t.Errorf("%q: %q, %v", content, got, err)
		}
	}
}

func TestPasswordInAnotherEncodingIsRefused(t *testing.T) {
	for content, want := range map[string]string{
		"gr\xfcn\n": "not valid UTF-8", asUTF16("pw\r\n")[2:]: "UTF-16 without a byte order mark", asUTF16("pw") + "\n": "not valid UTF-16",
	} {
		if got, err := prompt.ReadPassword(t.Context(), strings.NewReader(content), io.Discard); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: %q, %v", content, got, err)
		}
	}
}

func TestClientPropertiesMayBeLatin1OnlyInComments(t *testing.T) {
	if got, err := connect.ReadProperties(fileWith(t, "# J\xfcrgen\nsasl.password=grün"), nil); got["sasl.password"] != "grün" || err != nil {
		t.Errorf("properties: %q, %v", got, err)
	}
	for _, content := range []string{"\nsasl.password=gr\xfcn", "{\n\"sasl.password\":\"gr\xfcn\"}"} {
		if got, err := connect.ReadProperties(fileWith(t, content), nil); !strings.Contains(fmt.Sprint(err), "line 2 is not valid UTF-8") {
			t.Errorf("%q: %q, %v", content, got, err)
		}
	}
}

func TestImportOfShownProfileKeepsSecrets(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	mustRun(t, "", "profile", "set", "p", `sasl.username=a\b`, "sasl.password=secret")
	text, asJSON := mustRun(t, "", "profile", "show", "p"), mustRun(t, "", "profile", "show", "p", "-o", "json")
	for _, shown := range []string{text, asJSON, "\ufeff" + asJSON + "\r\n", asUTF16(asJSON)} {
		mustRun(t, "", "profile", "set", "p", "sasl.username=changed")
		mustRun(t, "", "profile", "set", "p", "--from-file", fileWith(t, shown))
		if p, err := connect.LoadProfile("p"); err != nil || p.Settings["sasl.username"] != `a\b` || p.Settings["sasl.password"] != "secret" {
			t.Errorf("%q: %v, %v", shown, p, err)
		}
	}
	if r := run(t, "", "profile", "set", "p", "--from-file", fileWith(t, `{"sasl.username":1}`)); !strings.Contains(fmt.Sprint(r.failure), "string values") {
		t.Errorf("malformed JSON: %+v", r)
	}
}

func TestCompletionOffersTopicsAndGroups(t *testing.T) {
	t.Setenv("BARNABAS_BOOTSTRAP_SERVER", fakeCluster(t, kfake.SeedTopics(1, "orders", "refunds")))
	mustRun(t, "", "group", "reset-offsets", "billing", "-t", "orders", "--to", "0")
	for line, want := range map[string]string{"topic describe o": "orders\n", "topic delete orders ": "refunds\n", "produce -t r": "refunds\n",
		"consume -g ": "billing\n", "group explain ": "billing\n", "group reset-offsets billing ": "", "config get topic o": "orders\n"} {
		if got := mustRun(t, "", strings.Split("__complete "+line, " ")...); got != want+":4\n" {
			t.Errorf("%q: %q", line, got)
		}
	}
}
