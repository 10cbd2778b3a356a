package cli

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"github.com/barnabas-mq/barnabas/internal/platform"
)

const columnGap = 2

// Table writes rows with aligned columns; the first row is the heading. In a terminal long cells go on in the next line. Anywhere else a row is a line.
func Table(out io.Writer, rows [][]string) error { return writeTable(out, rows, columnsOf(out)) }

func (a *app) table(rows [][]string) error { return writeTable(a.Out, rows, columnsOf(a.screen)) }

// columnsOf is 0 for what is no terminal.
func columnsOf(w io.Writer) int {
	if f, ok := w.(*os.File); ok {
		return platform.Columns(f)
	}
	return 0
}

func writeTable(out io.Writer, rows [][]string, room int) error {
	w := tabwriter.NewWriter(out, 0, 8, columnGap, ' ', 0)
	widths := fit(rows, room)
	for _, row := range rows {
		rest, line := slices.Clone(row), make([]string, len(row))
		for more := true; more; more = strings.Join(rest, "") != "" {
			for i := range rest {
				line[i], rest[i] = firstLine(rest[i], widths[i])
			}
			fmt.Fprintln(w, strings.Join(line, "\t"))
		}
	}
	return w.Flush()
}

// fit narrows the widest columns until all have room. Headings and numbers stay whole, and where even they have no room nothing is narrowed.
func fit(rows [][]string, room int) []int {
	var whole, least []int
	for r, row := range rows {
		for i, cell := range row {
			if i == len(whole) {
				whole, least = append(whole, 0), append(least, 1)
			}
			n := utf8.RuneCountInString(cell)
			whole[i] = max(whole[i], n)
			if _, err := strconv.ParseInt(cell, 10, 64); err == nil || r == 0 {
				least[i] = max(least[i], n)
			}
		}
	}
	widths := make([]int, len(whole))
	for most := room; most > 0; most-- {
		all := -columnGap
		for i := range widths {
			widths[i] = max(min(whole[i], most), least[i])
			all += widths[i] + columnGap
		}
		if all <= room {
			return widths
		}
	}
	return whole
}

// firstLine is as much of a text as has room. It ends with a word or an item of a list, if it can.
func firstLine(text string, width int) (line, rest string) {
	if utf8.RuneCountInString(text) <= width {
		return text, ""
	}
	end := 0
	for range width {
		_, n := utf8.DecodeRuneInString(text[end:])
		end += n
	}
	if i := strings.LastIndexAny(text[:end], " ,"); i > 0 && text[end] != ' ' {
		end = i + 1
	}
	return strings.TrimRight(text[:end], " "), strings.TrimLeft(text[end:], " ")
}
