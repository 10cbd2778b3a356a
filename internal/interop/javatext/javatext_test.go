package javatext

import (
	"strings"
	"testing"
)

// The expected values are those of new String(bytes, UTF_8) in Java 25, with a question mark for U+FFFD.
func TestDecodeReplacesWhatJavaReplaces(t *testing.T) {
	for sent, want := range map[string]string{
		"":                                 "",
		"a\x00é€\U0001f600":                "a\x00é€\U0001f600",
		"\xb6\xa9\xb5\xa5\xb7\xfe\xce\xf1": "????????", // GBK
		"caf\xe9":                          "caf?",     // Latin-1
		"\xc0\x80":                         "??",
		"\xdfa":                            "?a",
		"\xe4\xb8":                         "?",
		"\xe4\xb8a":                        "?a",
		"\xe4\xe4\xb8\xad":                 "?中",
		"\xe0\x9f\x80":                     "???",
		"\xe0\xa0a":                        "?a",
		"\xed\xa0\x80\x80":                 "??",
		"\xed\xa0\xbd\xed\xb8\x80":         "??",
		"\xf0\x8f\x80\x80":                 "????",
		"\xf0\x90\x80":                     "?",
		"\xf1\x80a":                        "?a",
		"\xf3\xbf\xbfa":                    "?a",
		"\xf4\x8f\xbfa":                    "?a",
		"\xf4\x90\x80\x80":                 "????",
		"\xf5\x80\x80":                     "???",
		"\xff\ufffdé":                      "??é",
	} {
		if got := Decode(sent); got != strings.ReplaceAll(want, "?", "\ufffd") {
			t.Errorf("%+q: got %+q, want %+q", sent, got, want)
		}
	}
}
