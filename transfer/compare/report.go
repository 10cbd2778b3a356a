// Package compare finds the differences between a Kafka cluster and a copy of it, for
// `migrate verify` and `mirror verify`. It decodes records with franz-go, so that a fault in the
// code that made the copy cannot hide itself. Both clusters may be serving clients meanwhile.
//
// A Cluster reads the running source or copy, a Log is a partition in one of them, and a Report collects the
// findings. A Report is not safe for concurrent use.
//
// A Finding is a difference (Report.Differ) or a change (Report.Change), which is a difference that normal use of
// the copy explains.
package compare

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// Kind classifies a Finding.
type Kind string

// The kinds of findings.
const (
	KindTopic      Kind = "topic"   // existence and partition count
	KindRange      Kind = "range"   // log start and end offsets
	KindRecords    Kind = "records" // content and transaction outcome
	KindOffset     Kind = "offset"  // committed by a group
	KindSetting    Kind = "setting"
	KindACL        Kind = "acl"
	KindUnreadable Kind = "unreadable" // not compared, which fails the verification too
)

// Finding is one line of a Report.
type Finding struct {
	Kind    Kind   `json:"kind"`
	Subject string `json:"subject"`
	Detail  string `json:"detail"`
}

// String escapes control characters, because clients choose the names of groups.
func (f Finding) String() string {
	line := fmt.Sprintf("%s %s: %s", f.Kind, f.Subject, f.Detail)
	if strings.ContainsFunc(line, unicode.IsControl) {
		return strconv.Quote(line)
	}
	return line
}

// Counts says how much was compared.
type Counts struct {
	Partitions int `json:"partitions"`
	Records    int `json:"records"`
	Offsets    int `json:"groupOffsets"`
	Settings   int `json:"settings"`
	ACLs       int `json:"acls"`
}

// Report is the result of a comparison. It is not safe for concurrent use.
type Report struct {
	Compared    Counts    `json:"compared"`
	Differences []Finding `json:"differences"`
	// Changes are differences that normal use of the copy explains, such as appended records.
	Changes []Finding `json:"changes,omitempty"`
	Ignored []Finding `json:"ignored,omitempty"`
	// Notes name what is outside the comparison.
	Notes []string `json:"notes,omitempty"`
}

// Differ records a difference.
func (r *Report) Differ(kind Kind, subject, format string, args ...any) {
	r.Differences = append(r.Differences, Finding{kind, subject, fmt.Sprintf(format, args...)})
}

// Change records a difference that normal use of the copy explains.
func (r *Report) Change(kind Kind, subject, format string, args ...any) {
	r.Changes = append(r.Changes, Finding{kind, subject, fmt.Sprintf(format, args...)})
}

// Note records a limit of the comparison.
func (r *Report) Note(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

// Unreadable records that a subject could not be compared.
func (r *Report) Unreadable(subject string, err error) { r.Differ(KindUnreadable, subject, "%v", err) }

// Add merges an unfinished report into r.
func (r *Report) Add(other *Report) {
	a, b := r.Compared, other.Compared
	r.Compared = Counts{a.Partitions + b.Partitions, a.Records + b.Records, a.Offsets + b.Offsets, a.Settings + b.Settings, a.ACLs + b.ACLs}
	r.Differences = append(r.Differences, other.Differences...)
	r.Changes = append(r.Changes, other.Changes...)
	r.Notes = append(r.Notes, other.Notes...)
}

// Ignore is a repeatable flag with regular expressions for differences that the operator accepts.
type Ignore []*regexp.Regexp

func (i *Ignore) String() string { return strings.TrimPrefix(fmt.Sprint([]*regexp.Regexp(*i)), "[]") }

// Type implements pflag.Value.
func (*Ignore) Type() string { return "regexp" }

// Set implements pflag.Value.
func (i *Ignore) Set(pattern string) error {
	re, err := regexp.Compile(pattern)
	if err != nil {
		return err
	}
	if re.MatchString("") {
		return fmt.Errorf("%q would ignore every difference", pattern)
	}
	*i = append(*i, re)
	return nil
}

// Finish sorts the findings and moves the accepted differences to Ignored.
func (r *Report) Finish(ignore Ignore) {
	order := func(a, b Finding) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Subject, b.Subject)) }
	all := r.Differences
	slices.SortStableFunc(all, order)
	slices.SortStableFunc(r.Changes, order)
	slices.Sort(r.Notes)
	r.Differences, r.Notes = []Finding{}, slices.Compact(r.Notes)
	for _, f := range all {
		if slices.ContainsFunc(ignore, func(re *regexp.Regexp) bool { return re.MatchString(f.String()) }) {
			r.Ignored = append(r.Ignored, f)
		} else {
			r.Differences = append(r.Differences, f)
		}
	}
}

// Err returns an error if there are differences.
func (r *Report) Err() error {
	if len(r.Differences) == 0 {
		return nil
	}
	return fmt.Errorf("found %s", display.Count(len(r.Differences), "difference"))
}

func (r *Report) String() string {
	var b strings.Builder
	list := func(label string, findings []Finding, perKind int) {
		seen, hidden := map[Kind]int{}, 0
		for _, f := range findings {
			if seen[f.Kind]++; seen[f.Kind] > perKind {
				hidden++
			} else {
				fmt.Fprintln(&b, label, f)
			}
		}
		if hidden > 0 {
			fmt.Fprintln(&b, label, hidden, "more, which -o json lists")
		}
	}
	for _, note := range r.Notes {
		fmt.Fprintln(&b, "note:", note)
	}
	list("changed since:", r.Changes, 5)
	list("ignored:", r.Ignored, 5)
	list("DIFFERENCE", r.Differences, 50)
	c := r.Compared
	fmt.Fprintf(&b, "compared %s, %s, %s, %s and %s: %s\n", display.Count(c.Partitions, "partition"), display.Count(c.Records, "record"),
		display.Count(c.Offsets, "group offset"), display.Count(c.Settings, "setting"),
		display.Count(c.ACLs, "ACL"), display.Count(len(r.Differences), "difference"))
	return b.String()
}
