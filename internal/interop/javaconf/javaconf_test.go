package javaconf

import (
	"encoding/hex"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

func TestPropertiesMatchJava(t *testing.T) {
	pieces := []string{"a", "n", "u", "=", ":", " ", "\t", "\f", "#", "!", `\`, `\\`, "\n", "\r", "\r\n", "\\\r\n", "\\\n", "\xfc", `\u00e9`, `x\ud83d\ude00`, "${a}", `"`}
	endings := []string{"z", "z\n", `z\`, "z\\\r\n"}
	random := rand.New(rand.NewPCG(testtool.Seed(t), 0))
	var files, questions []string
	for i := range 5000 {
		file := ""
		for range random.IntN(16) {
			file += pieces[random.IntN(len(pieces))]
		}
		file += endings[i%len(endings)]
		files, questions = append(files, file), append(questions, hex.EncodeToString([]byte(file)))
	}
	for i, want := range testtool.AskJava(t, testtool.Kafka44, "testdata/Load.java", questions) {
		got := "refused"
		if all, err := PropertiesAsJava([]byte(files[i])); err == nil {
			entries := map[string]string{}
			for _, p := range all {
				entries[p.Key] = fmt.Sprintf("%x=%x", p.Key, p.Value)
			}
			got = "[" + strings.Join(slices.Sorted(maps.Values(entries)), ", ") + "]"
		}
		if got != want {
			t.Fatalf("%q: %s, Java: %s", files[i], got, want)
		}
	}
}

func TestEncodings(t *testing.T) {
	for _, file := range []string{"k=ü", "\ufeffk=ü", "k=ü\n#\xfc", "k=ü\r\n ! \xbc\\\r\n", `k=\u00fc`, "\xff\xfek\x00=\x00\xfc\x00", "\xfe\xff\x00k\x00=\x00\xfc"} {
		if got, err := Properties([]byte(file)); err != nil || !slices.Equal(got, []Property{{"k", "ü", 1}}) {
			t.Errorf("%q: %v, %v", file, got, err)
		}
	}
	for _, file := range []string{"k=\xfc", "\xfc=v", "k=a\\\n#\xfc", "\xff\xfek\x00=\x001", "k\x00=\x00\xfc\x00"} {
		if got, err := Properties([]byte(file)); err == nil {
			t.Errorf("%q: %v", file, got)
		}
	}
}

func TestInvalidBytesInJAASMatterOnlyOutsideComments(t *testing.T) {
	const comments = "/* \xbc\xe0 */ // J\xfcrgen\n"
	j, faults := parseJAAS(comments+`S { M required user_a="grün"; };`, nil)
	if options, _ := Options(j["S"][0]); options["user_a"] != "grün" || faults != nil {
		t.Errorf("got %q, %v", j, faults)
	}
	for _, section := range []string{`S { M required a="@"; };`, `S { M required @=b; };`, `S { @M required; };`, `S { M @required; };`, `@S { M required; };`} {
		_, faults := parseJAAS(comments+strings.ReplaceAll(section, "@", "\xa1\xa1"), nil)
		if len(faults) != 1 || faults[0].Section != "S" || !strings.Contains(faults[0].Err.Error(), "line 2 is not valid UTF-8") {
			t.Errorf("%s: %v", section, faults)
		}
	}
}

func TestJAAS(t *testing.T) {
	j, faults := parseJAAS(`/* Old { */ KafkaServer {
		a.PlainLoginModule REQUIRED // it's a comment
			user_ann = "p;}//\"\\\101" "user_b@c"=word;
		a.PlainLoginModule optional user_ann="second";
		a.Krb5LoginModule required keyTab="${dir}/k";
	};`, SystemProperties(`-Xmx1g "-Ddir=/etc"`))
	if faults != nil {
		t.Fatal(faults)
	}
	for mechanism, want := range map[string]map[string]string{"PLAIN": {"user_ann": `p;}//"\A`, "user_b@c": "word"}, "GSSAPI": {"keyTab": "/etc/k"}, "SCRAM-SHA-256": nil} {
		if got, balanced := Options(j.Module("KafkaServer", mechanism)); !balanced || !maps.Equal(got, want) {
			t.Errorf("%s: %q", mechanism, got)
		}
	}
	for _, bad := range []string{`A { M required a="secret" };`, `A { M a="secret"; };`, `A { M required a="secret; };`, `A { M required a= b="secret"; };`,
		`A { M required;`, `M required a="secret";`, `A { M required; }; A { M required; };`, `A { M required a="${secret}"; };`,
		`A { M required "${secret}"=a; };`, `A { = required; };`, `A { M };`, `A { M required a };`, `A { M required a='secret; };`, `{ };`, `A`} {
		_, faults := parseJAAS("\n"+bad, nil)
		if len(faults) != 1 || !strings.HasPrefix(faults[0].Err.Error(), "line 2: ") || strings.Contains(faults[0].Err.Error(), "secret") {
			t.Errorf("%s: %v", bad, faults)
		}
	}
}

func TestJAASFaultStaysInItsSection(t *testing.T) {
	file := filepath.Join(t.TempDir(), "jaas")
	for _, other := range []string{`M required a="${user.home}";`, `M required a=${b};`, "M required a=\"b\n;", "/ comment\nM required;"} {
		err := os.WriteFile(file, []byte("Other { "+other+" };\nUsed { M required a=b; };"), 0o600)
		j, usedErr := ReadJAASFor("Used", file, nil)
		_, otherErr := ReadJAASFor("Other", file, nil)
		if err != nil || usedErr != nil || otherErr == nil || !slices.Equal(j["Used"], []string{"M required a = b ;"}) {
			t.Errorf("%s: %q, %v, %v, %v", other, j, err, usedErr, otherErr)
		}
	}
	err := os.Truncate(file, maxJAASMiB<<20+1)
	_, readErr := ReadJAASFor("Used", file, nil)
	if err != nil || readErr == nil || !strings.Contains(readErr.Error(), "limit of 8 MiB") {
		t.Errorf("a file above the limit: %v, %v", err, readErr)
	}
}

// Allocated bytes stand for the work, because they do not depend on the machine's load.
func TestJAASParsingIsLinear(t *testing.T) {
	for _, user := range []string{`user_a="password" `, `user_a="password"; PlainLoginModule required `} {
		allocated := func(users int) uint64 {
			text := "A { PlainLoginModule required " + strings.Repeat(user, users) + "; };"
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			j, faults := parseJAAS(text, nil)
			read := strings.Count(j.Module("A", "PLAIN"), "user_a")
			runtime.ReadMemStats(&after)
			if read != users {
				t.Fatalf("%d of %d users, %v", read, users, faults)
			}
			return after.TotalAlloc - before.TotalAlloc
		}
		if few, many := allocated(500), allocated(5000); many > 25*few {
			t.Errorf("%s: %d bytes for 500 users, and %d for 5,000", user, few, many)
		}
	}
}
