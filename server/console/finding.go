package console

import "github.com/barnabas-mq/barnabas/internal/base/lazyregexp"

// finding is a problem or risk reported to the operator.
type finding struct {
	Severity string `json:"mood"`
	Where    string `json:"where"`
	What     string `json:"what"`
}

// phrase is a stretch of a finding's text, and the command that follows it, if any.
type phrase struct{ Text, Command string }

var commandInText = lazyregexp.New("`(barnabas [^`]*)`")

// Phrases splits the text, so that a page can set its commands as code.
func (f finding) Phrases() (all []phrase) {
	done := 0
	for _, match := range commandInText.FindAllStringSubmatchIndex(f.What, -1) {
		all = append(all, phrase{f.What[done:match[0]], f.What[match[2]:match[3]]})
		done = match[1]
	}
	return append(all, phrase{Text: f.What[done:]})
}
