package console

import "github.com/barnabas-mq/barnabas/internal/base/lazyregexp"

// phrase is a stretch of a finding's text, and the command that follows it, if any.
type phrase struct{ Text, Command string }

var commandInText = lazyregexp.New("`(barnabas [^`]*)`")

// phrases splits a finding's text, so that a page can set its commands as code.
func phrases(what string) (all []phrase) {
	done := 0
	for _, match := range commandInText.FindAllStringSubmatchIndex(what, -1) {
		all = append(all, phrase{what[done:match[0]], what[match[2]:match[3]]})
		done = match[1]
	}
	return append(all, phrase{Text: what[done:]})
}
