package apps

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/integration/rig/audit"
	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// This file words the results of one application for the report. A sheet (checks.go) holds its checks by ID, and its
// account, which matches the topic's records with its output. Only a producer has a target. The clauses follow the
// application's name, as in "billing lost 3 of 90 records".

// outcome says what one check found, or "" if it found nothing.
func (s *sheet) outcome(id string) string {
	if s.check(id).Verdict == audit.Inconclusive {
		return "could not be checked for " + subjects[id]
	}
	n := s.count(id)
	if n == 0 {
		return ""
	}
	switch id {
	case "lost":
		return s.losses()
	case "repeated", "reordered":
		return id + " " + display.Count(n, "record")
	case "behind":
		return s.stall()
	case "crashes":
		return "exited by itself" + times(n)
	case "pauses":
		return "paused its commits" + times(n)
	case "rebalances":
		return "rebalanced" + times(n)
	case "rewinds":
		return "moved its offset back" + times(n)
	case "zombies":
		return "processed " + display.Count(n, "record") + " of partitions that it had lost"
	case "check":
		return "failed its own check"
	}
	return "moved its offset far ahead" + times(n)
}

// subjects has an entry for each of plan.AppChecks.
var subjects = map[string]string{
	"lost": "losses", "repeated": "repeated records", "reordered": "reordered records", "behind": "stalls",
	"crashes": "exits", "pauses": "pauses", "rebalances": "rebalances", "rewinds": "rewinds", "jumps": "jumps",
	"zombies": "zombies", "check": "its own conditions",
}

func times(n int) string {
	if n == 1 {
		return ""
	}
	return " " + display.Count(n, "time")
}

func (s *sheet) losses() string {
	total := s.account.processed + s.count("lost") + len(s.account.behind)
	text := fmt.Sprintf("lost %s of %s records", display.Thousands(s.count("lost")), display.Thousands(total))
	if s.target != nil {
		text += " that it reported as sent"
	}
	return text
}

func (s *sheet) stall() string {
	var clauses []string
	if short := s.lacksWorkers(); short != nil && short.idleInstances() > 0 {
		clauses = append(clauses, fmt.Sprintf("stopped working in %d of its %d instances",
			short.idleInstances(), short.instances))
	}
	if len(s.stalls) > 0 {
		clauses = append(clauses, "stalled")
	}
	if len(s.account.behind) > 0 {
		clauses = append(clauses, "never reached the last "+display.Count(len(s.account.behind), "record"))
	}
	if clauses == nil {
		return "has fewer consumers than before"
	}
	return strings.Join(clauses, " and ")
}

// summary gives any stall or exit, and the counts of records.
func (s *sheet) summary() (text string) {
	repeated := display.Thousands(s.count("repeated"))
	switch {
	case !s.ran("lost"):
		text = "could not be checked for losses"
	case s.target != nil:
		text = fmt.Sprintf("%s, repeated %s and reported %s failed sends",
			s.losses(), repeated, display.Thousands(s.account.failedSends))
	case s.ran("reordered"):
		text = fmt.Sprintf("%s, repeated %s and reordered %s", s.losses(), repeated, display.Thousands(s.count("reordered")))
	default:
		text = fmt.Sprintf("%s and repeated %s", s.losses(), repeated)
	}
	if s.ran("lost") && s.account.early > 0 {
		text += fmt.Sprintf(" (it began after %s earlier records)", display.Thousands(s.account.early))
	}
	for _, id := range []string{"check", "crashes", "behind"} {
		if s.count(id) > 0 {
			text = s.outcome(id) + "; it " + text
		}
	}
	return text
}

// readings quotes a line of each kind on which the check `lost` relied.
func (s *sheet) readings() (sentences []string) {
	if !s.ran("lost") || !s.Prints() {
		return nil
	}
	if line := s.review.usual.example.line; line != "" {
		sentences = append(sentences,
			fmt.Sprintf("%s: a line such as %.200q counts as a success; `lines` changes that.",
				s.Name, line))
	}
	if i := slices.IndexFunc(s.account.mentions, func(out mention) bool { return out.failed }); i >= 0 {
		sentences = append(sentences,
			fmt.Sprintf("%s: a line such as %.200q counts as a failure; `failures` changes that.",
				s.Name, s.account.mentions[i].line))
	}
	return sentences
}
