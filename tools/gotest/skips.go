package main

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// skips holds the names of the skipped tests, by reason.
type skips map[string][]string

// sourcePosition matches the file and line that begin a test's message.
var sourcePosition = regexp.MustCompile(`^\S+\.go:\d+: `)

func (s skips) add(test key, message string) {
	reason := sourcePosition.ReplaceAllString(message, "")
	s[reason] = append(s[reason], test.pkg+" "+test.test)
}

// print writes a line for each reason. It names the first test, or with nameAll every one.
func (s skips) print(out io.Writer, nameAll bool) {
	for _, reason := range slices.Sorted(maps.Keys(s)) {
		tests := s[reason]
		named := strings.Join(tests, ", ")
		if len(tests) > 1 && !nameAll {
			named = fmt.Sprintf("%s and %d more", tests[0], len(tests)-1)
		}
		fmt.Fprintf(out, "skipped %d: %s (%s)\n", len(tests), reason, named)
	}
}
