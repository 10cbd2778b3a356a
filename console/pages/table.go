package pages

import "strings"

// column is one of a table. The first one names the row.
type column[T any] struct {
	name   string
	help   string // what that means, where the name is not enough
	class  string // n: numbers; wide: only where there is room
	render func(*T) cell
	sort   string // what the address calls it; "": it sorts nothing
	by     func(*T) int64
}

// cell is what a row says in a column, in pieces.
type cell []piece

type piece struct {
	Text  string
	Link  string
	Class string // of the style
	Help  string
	Small bool // it is beside the point
}

func text(s string) cell { return cell{{Text: s}} }

func linked(s, to string) cell { return cell{{Text: s, Link: to}} }

// inState says how something is, with its colour.
func inState(mood, state string) cell {
	return cell{{Text: state, Class: strings.TrimSpace("state " + mood)}}
}

// and adds a small word, if there is one.
func (c cell) and(small string) cell {
	if small == "" {
		return c
	}
	return append(c, piece{Text: small, Small: true})
}

// textOr has small words for what is not there.
func textOr(s, none string) cell {
	if s == "" {
		return cell{}.and(none)
	}
	return text(s)
}

// numberOr has small words for what is not known, which is negative.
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
	return text(inBytes(n))
}

const (
	longestText = 2000
	longestLink = 16 << 10 // the port takes no longer request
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

// Heads are those of the columns. The link of one sorts by it, and that of the first puts the rows into their own order.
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

// Lines are what the rows say, one column after the other.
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
