package apps

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// The run does not know what a program's lines mean, so it uses two clues: words that report a failure, and
// the form of the lines that the program printed without faults. review.go weighs them.

var (
	// failureWord is the default of plan.App.Failures. It also matches the end of a name such as KafkaError.
	failureWord = regexp.MustCompile(`(?i)(?:(errors?|exception)|(?:\b|_)(fail(?:s|ed|ing|ures?)?|fatal|unable|` +
		`cannot|could not|couldn't|can't|giving up|gave up|timed out|not (?:be )?(?:\w+ed|sent|written)))\b`)

	// harmlessUse matches a failure word in an empty field or a counter, such as error=nil or "2 errors".
	harmlessUse = regexp.MustCompile(`(?i)` + strings.Join([]string{
		`(error|exception|fail)\w*["']?\s*[:=]\s*((["']?(0|nil|null|none|false)\b)|<nil>|\[\]|""|'')`,
		`(errors|failures)["']?\s*[:=]\s*\d+\b`,
		`\b\d+ (errors|failures|failed attempts?)\b`,
		`[,(] ?0 failed\b`,
		`\b(no|without)[ _]?errors?\b`,
	}, "|"))
)

// reportsFailure reports whether a line has a failure word that does not come from the text of its records.
func reportsFailure(line, records string) bool {
	if !failureWord.MatchString(line) {
		return false
	}
	records = strings.ToLower(records)
	for _, match := range failureWord.FindAllStringSubmatch(harmlessUse.ReplaceAllString(line, " "), -1) {
		word := strings.ToLower(match[1] + match[2]) // one of the groups is empty
		if !strings.Contains(records, word) {
			return true
		}
	}
	return false
}

// wordsOf returns the words of a text in lower case, without numbers and what may be hexadecimal digits.
func wordsOf(text string) []string {
	separates := func(r rune) bool {
		isPictogram := unicode.Is(unicode.So, r) // such as a check mark
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !isPictogram
	}
	return slices.DeleteFunc(strings.FieldsFunc(strings.ToLower(text), separates), func(word string) bool {
		return strings.ContainsFunc(word, unicode.IsDigit) || strings.Trim(word, "abcdef") == ""
	})
}

// wordSet holds results of wordsOf.
type wordSet map[string]bool

func setOf(words []string) wordSet {
	set := wordSet{}
	for _, word := range words {
		set[word] = true
	}
	return set
}

// lineForm describes a set of lines by their words.
type lineForm struct {
	example mention
	common  []string // the words that all of them have, apart from those of the first one's record
	known   wordSet  // the words that any of them has
}

// add includes a line, which names the record with the given text.
func (f *lineForm) add(out mention, record string) {
	words := wordsOf(out.line)
	if f.known == nil {
		ofRecord := setOf(wordsOf(record))
		f.example = out
		f.common = slices.DeleteFunc(slices.Clone(words), func(word string) bool { return ofRecord[word] })
		f.known = wordSet{}
	}
	f.common = slices.DeleteFunc(f.common, func(word string) bool { return !slices.Contains(words, word) })
	for _, word := range words {
		f.known[word] = true
	}
}

// fits reports whether a line has all the common words.
func (f *lineForm) fits(out mention) bool {
	words := wordsOf(out.line)
	return !slices.ContainsFunc(f.common, func(word string) bool { return !slices.Contains(words, word) })
}

// quote says where a line appeared, and what it was.
func (out mention) quote() string { return fmt.Sprintf("%s printed %.300q", out.source, out.line) }
