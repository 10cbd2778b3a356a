package console

import (
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/display"
)

// column defines a table column. The first column identifies the row.
type column[T any] struct {
	name   string
	help   string // optional tooltip
	class  string // CSS classes: n for numbers, wide to hide on narrow screens
	render func(*T) cell
	sort   string // value of the sort parameter; empty if not sortable
	by     func(*T) int64
}

// cell is the content of a table cell, as styled text fragments.
type cell []piece

type piece struct {
	Text  string
	Link  string
	Class string // CSS class
	Help  string
	Small bool // secondary text
}

func text(s string) cell { return cell{{Text: s}} }

func linked(s, to string) cell { return cell{{Text: s, Link: to}} }

// inState returns a state label coloured by severity.
func inState(severity, state string) cell {
	return cell{{Text: state, Class: strings.TrimSpace("state " + severity)}}
}

// and appends secondary text, unless it is empty.
func (c cell) and(small string) cell {
	if small == "" {
		return c
	}
	return append(c, piece{Text: small, Small: true})
}

// textOr returns s, or the placeholder if s is empty.
func textOr(s, none string) cell {
	if s == "" {
		return cell{}.and(none)
	}
	return text(s)
}

// numberOr returns n, or the placeholder if n is negative.
func numberOr[N ~int32 | ~int64](n N, unknown string) cell {
	if n < 0 {
		return cell{}.and(unknown)
	}
	return text(number(n))
}

func bytesOr(n int64, unknown string) cell {
	if n < 0 {
		return cell{}.and(unknown)
	}
	return text(display.Bytes(n))
}

const (
	longestText = 2000
	longestLink = 16 << 10 // the admin port rejects longer requests
)

// clipped keeps a page small: clients choose names, of up to a megabyte.
func (c cell) clipped() cell {
	short := func(s string) string {
		if len(s) <= longestText {
			return s
		}
		return strings.ToValidUTF8(s[:longestText], "") + "…"
	}
	for i := range c {
		p := &c[i]
		if p.Text, p.Help = short(p.Text), short(p.Help); len(p.Link) > longestLink {
			p.Link = ""
		}
	}
	return c
}

type head struct{ Name, Help, Class, Link string }

// Heads returns the column headers with their sort links. The first link restores the default
// order.
func (l *list[T]) Heads() (out []head) {
	for _, c := range l.columns {
		h := head{Name: c.name, Help: c.help, Class: c.class}
		if c.sort != "" {
			h.Link = l.with("sort", c.sort)
		}
		out = append(out, h)
	}
	for _, h := range out {
		if h.Link != "" {
			out[0].Link = l.with("sort", "")
		}
	}
	return out
}

type field struct {
	Class string
	Says  cell
}

// Lines renders the cells of the visible rows.
func (l *list[T]) Lines() (out [][]field) {
	for i := range l.Rows {
		var line []field
		for _, c := range l.columns {
			line = append(line, field{c.class, c.render(&l.Rows[i]).clipped()})
		}
		out = append(out, line)
	}
	return out
}
