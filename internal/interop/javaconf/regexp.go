package javaconf

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// This file emulates Java's regular expression replacement, for Kafka's principal mapping
// rules. A compiled Replacement is immutable and safe for concurrent use.

// Replacement is a compiled pattern and replacement template.
//
// The pattern is compiled three times: whole matches only an entire string, part matches anywhere, and atEnd
// matches only the empty string at the end.
type Replacement struct {
	whole, part, atEnd *regexp.Regexp
	with               []piece
}

// piece is one part of a template: literal text or a capture group reference.
type piece struct {
	text  string
	group int // -1 for literal text
}

// CompileReplacement compiles a pattern and a template. It rejects Java syntax that Go does not support.
func CompileReplacement(pattern, replacement string) (*Replacement, error) {
	if strings.Contains(pattern, "&&") {
		return nil, fmt.Errorf("%q: Java's && in character classes is not supported", pattern)
	}
	r := &Replacement{}
	var err error
	for to, form := range map[**regexp.Regexp]string{&r.part: "%s", &r.whole: `\A(?:%s)\z`, &r.atEnd: `\z(?:%s)`} {
		if *to, err = regexp.Compile(fmt.Sprintf(form, pattern)); err != nil {
			return nil, fmt.Errorf("%q: %w", pattern, err)
		}
	}
	r.with, err = pieces(replacement, r.part)
	return r, err
}

// pieces parses a template: $1 refers to a group if the pattern has it, and a backslash escapes the
// next character.
func pieces(s string, pattern *regexp.Regexp) (out []piece, err error) {
	for i := 0; i < len(s); i++ {
		rest := s[i+1:]
		switch {
		case s[i] == '\\' && rest != "":
			out = append(out, piece{text: rest[:1], group: -1})
			i++
		case s[i] == '$' && strings.HasPrefix(rest, "{"):
			name, _, ended := strings.Cut(rest[1:], "}")
			group := pattern.SubexpIndex(name)
			if !ended || group < 0 {
				return nil, fmt.Errorf("%q: the pattern has no group %q", s, name)
			}
			out = append(out, piece{group: group})
			i += len(name) + 2
		case s[i] == '$':
			digits, group := 0, 0
			for digits < len(rest) && rest[digits] >= '0' && rest[digits] <= '9' {
				next, _ := strconv.Atoi(rest[:digits+1])
				if next > pattern.NumSubexp() {
					break
				}
				group = next
				digits++
			}
			if digits == 0 && (rest == "" || rest[0] < '0' || rest[0] > '9') {
				return nil, fmt.Errorf(`%q: $ must be followed by a group number, or escaped with a backslash`, s)
			}
			if digits == 0 { // no such group: keep it literally
				out = append(out, piece{text: "$", group: -1})
				continue
			}
			out = append(out, piece{group: group})
			i += digits
		default:
			out = append(out, piece{text: s[i : i+1], group: -1})
		}
	}
	return out, nil
}

// Matches reports whether the pattern matches all of s.
func (r *Replacement) Matches(s string) bool { return r.whole.MatchString(s) }

// First replaces the first match.
func (r *Replacement) First(s string) string { return r.replace(s, 1) }

// All is Java's replaceAll. Unlike Go's, it also replaces an empty match that follows a match
// ending at the end of s.
func (r *Replacement) All(s string) string { return r.replace(s, -1) }

func (r *Replacement) replace(s string, most int) string {
	found := r.part.FindAllStringSubmatchIndex(s, most)
	// Add the empty match that Java finds after a nonempty one at the end; see All.
	if n := len(found); most < 0 && n > 0 && found[n-1][1] == len(s) && found[n-1][0] < len(s) {
		if last := r.atEnd.FindStringSubmatchIndex(s); last != nil {
			found = append(found, last)
		}
	}
	var out strings.Builder
	at := 0
	for _, m := range found {
		out.WriteString(s[at:m[0]])
		for _, p := range r.with {
			if p.group < 0 {
				out.WriteString(p.text)
			} else if m[2*p.group] >= 0 {
				out.WriteString(s[m[2*p.group]:m[2*p.group+1]])
			}
		}
		at = m[1]
	}
	return out.String() + s[at:]
}

// ToLowerCase lowercases s as Java does. U+0130 keeps its dot: Go would map it to a plain i, which could
// yield another user's name.
func ToLowerCase(s string) string { return strings.ToLower(strings.ReplaceAll(s, "\u0130", "i\u0307")) }
