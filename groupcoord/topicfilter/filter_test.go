package topicfilter

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// A Filter agrees with package regexp, anchored at both ends.
func TestLikeRegexp(t *testing.T) {
	piece := rapid.SampledFrom([]string{"a", "b", ".", "-", `\.`, "[ab]", "[^a]", "(a|b)", "(?:ab)", "|", "*", "+", "?", "{2}", "{1,3}", "^", "$", `\b`, `\B`, `\w`,
		"(?i)", "(?i:A)", "(", ")", `\A`, `\z`, "*?", "_", "[[:alpha:]]", `\pL`, "(?m)", "(?s)"})
	rapid.Check(t, func(t *rapid.T) {
		text := strings.Join(rapid.SliceOfN(piece, 0, 12).Draw(t, "expression"), "")
		f, err := Compile(text)
		_, alone := regexp.Compile(text)
		re, whole := regexp.Compile(`\A(?:` + text + `)\z`)
		if (err == nil) != (alone == nil && whole == nil) {
			t.Fatalf("%q: %v, regexp says %v and %v", text, err, alone, whole)
		}
		if err != nil {
			return
		}
		for range 5 {
			name := rapid.StringMatching(`[abAB._-]{1,8}`).Draw(t, "topic")
			for range 2 { // computed, then cached
				if got := f.Match(name); got != re.MatchString(name) {
					t.Fatalf("%q and %q: %t, regexp says %t", text, name, got, !got)
				}
			}
		}
	})
}

// topics yields 300 names of nearly maximum length.
func topics(yield func(string) bool) {
	for i := range 300 {
		if !yield(strings.Repeat("a", 245) + string(rune('a'+i%26)) + string(rune('a'+i/26))) {
			return
		}
	}
}

// Pathological expressions exceed the budget. Ordinary ones and long alternations do not.
func TestCostIsBounded(t *testing.T) {
	names := make([]string, 1500)
	for i := range names {
		names[i] = strings.Repeat(string(rune('a'+i%26)), 1+i%7) + "." + string(rune('a'+i/26%26)) + string(rune('a'+i/676)) + "-[0-9]+.*"
	}
	for name, c := range map[string]struct {
		text   string
		costly bool
	}{
		"optional letters":  {strings.Repeat("a?", 15_000), true},
		"a window":          {"(.*a.{900})*", true},
		"nested":            {strings.Repeat("(a*", 500) + strings.Repeat(")*", 500), true},
		"a list of names":   {strings.Join(names, "|"), false},
		"an ordinary one":   {`(prod|test)\.[a-z]+-events\..*`, false},
		"everything":        {".*", false},
		"all but a few":     {`[^_].*(a|b|c){1,20}`, false},
		"letters in a loop": {"(a|aa|aaa)+", false},
	} {
		f, err := Compile(c.text)
		if err != nil {
			if !c.costly {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		begun := time.Now()
		f.Learn(topics)
		if err := f.Err(All); (err != nil) != c.costly {
			t.Errorf("%s: %v, after %v", name, err, time.Since(begun))
		}
	}
	for _, text := range []string{strings.Repeat("a?", 50_000), strings.Repeat(`\pL`, 5000), strings.Repeat("a{1000}", 1000)} {
		if _, err := Compile(text); err == nil {
			t.Errorf("%s... of %d bytes was accepted", text[:10], len(text))
		}
	}
}

// Match results count towards the cache's limit, and the first Compile past it empties the cache.
func TestCacheIsBounded(t *testing.T) {
	const free = 1000
	filters.all, filters.known = map[string]compiled{}, maxKnown-free
	for i, want := range []int{1, 2, 1} {
		f, err := Compile(fmt.Sprint("x", i))
		if err != nil {
			t.Fatal(err)
		}
		if len(filters.all) != want || filters.known > maxKnown {
			t.Errorf("step %d: %d filters with %d names are cached, want %d filters", i, len(filters.all), filters.known, want)
		}
		for j := range free / 2 {
			f.Match(fmt.Sprint("a", j))
		}
	}
}

// The error goes to a client that may not be authorized to describe the topic.
func TestErrorNamesNoTopic(t *testing.T) {
	f, err := Compile("[^m]" + strings.Repeat(".?", 12_000))
	if err != nil {
		t.Fatal(err)
	}
	f.Match("hidden")
	if err := f.Err(All); err == nil || strings.Contains(err.Error(), "hidden") {
		t.Errorf("the error is: %v", err)
	}
}

// Expressions are rejected before expansion, in which 8 KB could take 600 MB or four seconds.
func TestCompilationIsBounded(t *testing.T) {
	for _, part := range []string{`a{1000}`, `(a|b){1000}`, `a{0,1000}`, `a{1000,}`, `(a{10}){100}`, `\pL`, `[\PL\pN]`, `(?i:[B-\x{1E942}])`, "(?i:[B-\U0001E942])"} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := compile(strings.Repeat(part, MaxSize/4/len(part)))
		runtime.ReadMemStats(&after)
		if took := after.TotalAlloc - before.TotalAlloc; err == nil || took > 10<<20 {
			t.Errorf("%s, repeated: %d bytes, and %v", part, took, err)
		}
		if _, err := compile(part + part); err != nil {
			t.Errorf("%s, twice: %v", part, err)
		}
	}
}
