package config

import (
	"maps"
	"testing"
)

// As in Kafka, nobody logs in who is in a comment, or whose password is empty.
func TestUsersThatAreNone(t *testing.T) {
	got := jaasUsers(`Module required user_a="x/*y" /* user_gone="old"
		user_too="old" */user_b='//' /*user_c="old"*/ user_unset="" // user_d="old"
		user_e=z; /* user_f="old"`)
	if want := map[string]string{"a": "x/*y", "b": "//", "e": "z"}; !maps.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
