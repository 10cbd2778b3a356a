package config

import (
	"maps"
	"strings"
	"testing"
)

// As in Kafka, users that are commented out or have an empty password cannot authenticate.
func TestCommentedAndPasswordlessUsersAreIgnored(t *testing.T) {
	got := jaasUsers(`Module required user_a="x/*y" /* user_gone="old"
		user_too="old" */user_b='//' /*user_c="old"*/ user_unset="" // user_d="old"
		user_e=z; /* user_f="old"`)
	if want := map[string]string{"a": "x/*y", "b": "//", "e": "z"}; !maps.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// A JAAS syntax error is rejected, because it could otherwise produce a guessable password.
func TestMalformedJAASUsersAreRejected(t *testing.T) {
	for _, key := range []string{"listener.name.sasl_plaintext.plain.sasl.jaas.config", "zookeeper.sasl.jaas.config"} {
		with := func(users string) []string {
			return []string{"listeners=SASL_PLAINTEXT://:9092", "sasl.enabled.mechanisms=PLAIN", `listener.name.sasl_plaintext.plain.sasl.jaas.config=M required user_a="x";`,
				key + "=M required " + users + ";"}
		}
		for _, users := range []string{`user_a="${file:/etc/secrets:a}"`, `user_a= user_b="secret"`, `user_a="s"ecret"`, `user_a=s'ecret`, `user_a="x user_b="secret"`} {
			if _, err := Parse(values(with(users)...), "box"); err == nil || !strings.Contains(err.Error(), key) || strings.Contains(err.Error(), "ecret") {
				t.Errorf("%s with %s: %v", key, users, err)
			}
		}
		c := parse(t, with(`/* it's "hers" */ "user_a@b.org"="it's \"mine\"" user_c='"'`)...)
		if want := map[string]string{"a@b.org": `it's "mine"`, "c": `"`}; !maps.Equal(c.ZooKeeperUsers, want) && !maps.Equal(c.Listeners[0].SASL.Passwords, want) {
			t.Errorf("%s: %q and %q", key, c.ZooKeeperUsers, c.Listeners[0].SASL.Passwords)
		}
	}
}
