package tlsfiles

import (
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

const sampleDN = "CN=kafka.Client-1,OU=Ops/Night,O=Acme,ST=X,C=FR"

// Kafka's result for each distinguished name: "= name", "none" if no rule matches, or "wrong" if
// the rules are invalid.
var ruleCases = []struct{ rules, name, want string }{
	{`DEFAULT`, sampleDN, "= " + sampleDN},
	{`RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/,RULE:^CN=(.*?),.*$/$1/`, sampleDN, "= kafka.Client-1"},
	{`RULE:^CN=(.*?),.*$/$1/L`, sampleDN, "= kafka.client-1"},
	{`RULE:^CN=(.*?),.*$/$1/U`, sampleDN, "= KAFKA.CLIENT-1"},
	{`RULE:^cn=.*$/x/`, sampleDN, "none"},
	{`RULE:^cn=.*$/x/, DEFAULT`, sampleDN, "= " + sampleDN},
	{`RULE:CN=kafka/x/, DEFAULT`, sampleDN, "= " + sampleDN}, // the pattern must match the entire name
	{` RULE:^CN=([^.]*)\.([^,]*),.*$/$2 at $1/U , DEFAULT `, sampleDN, "= CLIENT-1 AT KAFKA"},
	{`RULE:^CN=(.*?),OU=(.*?)\/(.*?),.*$/$1\/$3/L`, sampleDN, "= kafka.client-1/night"},
	{`RULE:(.*)/<$1>/`, sampleDN, "= <" + sampleDN + "><>"}, // Java also replaces the empty match at the end
	{`RULE:^(.*)$/<$1>/`, sampleDN, "= <" + sampleDN + ">"},
	{`RULE:^CN=(\w+).*$/$12$0/`, "CN=a", "= a2CN=a"},
	{`RULE:^CN=(\w+).*$/$2-$1/`, "CN=a", "= $2-a"},
	{`RULE:^CN=(\w+).*$/\$1/`, "CN=a", "= $1"},
	{`RULE:^CN=(?<who>\w+).*$/${who}!/`, "CN=a", "= a!"},
	{`RULE:^CN=(a)?(\w+)$/[$1]$2/`, "CN=b", "= []b"},
	{`RULE:^CN=(\w+)$/$/`, "CN=b", "wrong"},
	{`RULE:^CN=(\w+)$/$1`, "CN=b", "wrong"},
	{`RULE:^CN=(\w+$/$1/`, "CN=b", "wrong"},
	{`CN`, "CN=b", "wrong"},
	{`DEFAULT,x`, "CN=b", "wrong"},
	{`RULE:^CN=(.*?),O=(.*)$/$1@$2/`, `CN=J\, Jürgen,O=日本`, `= J\, Jürgen@日本`},
	{`RULE:^CN=(.*?),O=(.*)$/ö$1/`, `CN=J,O=日本`, `= öJ`},
}

func TestNameRules(t *testing.T) {
	for _, c := range ruleCases {
		got := "wrong"
		if rules, err := ParseNameRules(c.rules); err == nil {
			got = "none"
			if name, ok := rules.Name(c.name); ok {
				got = "= " + name
			}
		}
		if got != c.want {
			t.Errorf("%s\n%s: %s, want %s", c.rules, c.name, got, c.want)
		}
	}
	if _, err := ParseNameRules(`RULE:^CN=(?!a)(.*)$/$1/`); err == nil {
		t.Error("a pattern with Java-only syntax was accepted")
	}
}

// Checks the expected values above against Kafka's implementation.
func TestNameRulesMatchKafka(t *testing.T) {
	var questions []string
	for _, c := range ruleCases {
		questions = append(questions, c.rules+"\t"+c.name)
	}
	results := testtool.AskJava(t, testtool.Kafka44, "testdata/Names.java", questions)
	for i, c := range ruleCases {
		if results[i] != c.want {
			t.Errorf("%s\n%s: Kafka returns %q, the table has %q", c.rules, c.name, results[i], c.want)
		}
	}
}

// Go lowercases U+0130 to a plain i, which would merge two users. Java keeps the dot.
func TestDottedILowercasesAsInJava(t *testing.T) {
	rules, err := ParseNameRules("RULE:^CN=(.*?),.*$/$1/L")
	if name, _ := rules.Name("CN=adm\u0130n,O=Acme"); err != nil || name != "admi\u0307n" {
		t.Errorf("%+q, %v", name, err)
	}
}
