package kerberos

import (
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Kafka's result for each principal: "= name", "none" if no rule yields a short name, or "wrong" if
// the rules are invalid.
var ruleCases = []struct{ rules, principal, want string }{
	{`DEFAULT`, "alice@EXAMPLE.COM", "= alice"},
	{`DEFAULT`, "kafka/one.example.com@EXAMPLE.COM", "= kafka"},
	{`DEFAULT`, "alice@OTHER", "none"},
	{`RULE:[1:$1@$0](.*@OTHER)s/@.*//,DEFAULT`, "alice@OTHER", "= alice"},
	{`RULE:[1:$1@$0](.*@OTHER)s/@.*//,DEFAULT`, "alice@EXAMPLE.COM", "= alice"},
	{`RULE:[1:$1@$0](.*@OTHER)s/@.*//`, "alice/admin@OTHER", "none"},
	{`RULE:[2:$1-$2]`, "alice/admin@OTHER", "= alice-admin"},
	{`RULE:[2:$1-$2]/U`, "alice/admin@OTHER", "= ALICE-ADMIN"},
	{`RULE:[2:$2.$1](admin\..*)s/a/o/g/U`, "alice/admin@OTHER", "= ODMIN.OLICE"},
	{`RULE:[2:$2.$1](admin\..*)s/a/o/`, "alice/admin@OTHER", "= odmin.alice"},
	{`RULE:[1:$1]s/^(.)(.*)$/$2$1/L`, "ALICE@OTHER", "= licea"},
	{`RULE:[1:$1](b.*)s/b/c/,RULE:[1:$1]`, "alice@OTHER", "= alice"},
	{`RULE:[1:$1](lic)`, "alice@OTHER", "none"}, // the pattern must match the entire name
	{`RULE:[1:$1@$0]`, "alice@OTHER", "none"},
	{`RULE:[1:$1@$0],DEFAULT`, "alice@EXAMPLE.COM", "none"}, // the first matching rule decides
	{`RULE:[1:$0]s/OTHER/x/`, "alice@OTHER", "= x"},
	{`RULE:[1:$1]x`, "alice@OTHER", "wrong"},
	{`RULE:[1:$1](a`, "alice@OTHER", "wrong"},
	{`default`, "alice@OTHER", "wrong"},
}

func TestNames(t *testing.T) {
	for _, c := range ruleCases {
		got := "wrong"
		if rules, err := ParseNames(strings.Split(c.rules, ",")); err == nil {
			got = "none"
			name, realm, _ := strings.Cut(c.principal, "@")
			if user, err := rules.user(strings.Split(name, "/"), realm, "EXAMPLE.COM"); err == nil {
				got = "= " + user
			}
		}
		if got != c.want {
			t.Errorf("%s of %s: %s, want %s", c.rules, c.principal, got, c.want)
		}
	}
	for _, rule := range []string{`RULE:[1:$2]`, `RULE:[1:$]`, `RULE:[1:$1]s/(?!a)//`, `RULE:[1:$1]((?=a).*)`} { // Kafka rejects the first two only at authentication
		if _, err := ParseNames([]string{rule}); err == nil {
			t.Errorf("invalid rule %s was accepted", rule)
		}
	}
}

// Checks the expected values above against Kafka's implementation.
func TestNamesMatchKafka(t *testing.T) {
	var questions []string
	for _, c := range ruleCases {
		questions = append(questions, c.rules+"\t"+c.principal)
	}
	results := testtool.AskJava(t, testtool.Kafka44, "testdata/Names.java", questions)
	for i, c := range ruleCases {
		if results[i] != c.want {
			t.Errorf("%s applied to %s: Kafka returns %q, the table has %q", c.rules, c.principal, results[i], c.want)
		}
	}
}

// Go lowercases U+0130 to a plain i, which would merge two users. Java keeps the dot.
func TestDottedILowercasesAsInJava(t *testing.T) {
	rules, err := ParseNames([]string{"RULE:[1:$1]/L"})
	must(t, err)
	if name, err := rules.user([]string{"adm\u0130n"}, localRealm, localRealm); err != nil || name != "admi\u0307n" {
		t.Errorf("%+q, %v", name, err)
	}
}
