package audit

import (
	"strings"
	"time"
	"unicode"
)

// Verdict is the outcome of a check.
type Verdict string

// The verdicts.
const (
	Passed Verdict = "passed"
	Failed Verdict = "failed"
	Noted  Verdict = "noted" // it has findings, which are allowed
	NotRun Verdict = "not run"
	// Inconclusive is NotRun for a check without which the run cannot pass.
	Inconclusive Verdict = "inconclusive"
)

// Check is one row of a report.
type Check struct {
	ID       string    `json:"id"`
	Name     string    `json:"name"`
	Verdict  Verdict   `json:"verdict"`
	Note     string    `json:"note,omitempty"` // why it did not run
	Count    int       `json:"count"`          // of the findings
	Findings []Finding `json:"findings,omitempty"`
	Outcome  string    `json:"-"` // completes a sentence about an application, such as "lost 3 of 90 records"
}

// Finding is one violation or observation.
type Finding struct {
	At    time.Time `json:"time"`
	What  string    `json:"what"`
	Until time.Time `json:"-"` // if set, it happened at some time from At until then

	Evidence *Evidence `json:"-"` // only for a record that an application lost or never reached
}

// Evidence is what connects the loss of a record with a fault.
type Evidence struct {
	// Reported means that the application's own line dates the loss: a failure, or the send of a missing record.
	Reported bool
	// Instances had the record, or committed its offset. It is empty if the run does not know them.
	Instances []string
	// Since is when a consumer last processed a record of the partition before it.
	Since time.Time
	// Handover is when the partition first lost or changed its owner from then on, if it did during the loss.
	Handover time.Time
	// BesideExtra means that only other missing records lie between it and a duplicate or poison record.
	BesideExtra bool
}

// Printable replaces the control characters in a program's output, which a terminal would obey.
func Printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			return unicode.ReplacementChar
		}
		return r
	}, text)
}
