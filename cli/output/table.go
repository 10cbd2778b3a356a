package output

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
	"github.com/barnabas-mq/barnabas/internal/base/terminal"
)

const columnGap = 2

// Columns returns the terminal width, or 0 if w is not a terminal.
func Columns(w io.Writer) int {
	if f, ok := terminal.Raw(w).(*os.File); ok {
		return platform.Columns(f)
	}
	return 0
}

// WriteTable writes rows with aligned columns, and wraps cells to maxWidth characters (0 for no limit).
func WriteTable(out io.Writer, rows [][]string, maxWidth int) error {
	shown := make([][]string, len(rows))
	for r, row := range rows {
		for _, cell := range row {
			shown[r] = append(shown[r], Escape(cell))
		}
	}
	widths, fits := fit(shown, maxWidth)
	if !fits && len(shown) > 1 {
		shown = stacked(shown)
		widths, _ = fit(shown, maxWidth)
	}
	w := tabwriter.NewWriter(out, 0, 8, columnGap, ' ', 0)
	for _, row := range shown {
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

// stacked converts a table to a vertical layout: one heading and value per line, with a blank line
// between rows.
func stacked(rows [][]string) (out [][]string) {
	for _, row := range rows[1:] {
		out = append(out, nil)
		for i, cell := range row {
			heading := ""
			if i < len(rows[0]) {
				heading = rows[0][i]
			}
			if cell != "" {
				out = append(out, []string{heading, cell})
			}
		}
	}
	return out[1:]
}

// fit narrows the widest columns until the table is at most maxWidth characters wide (0 for no limit).
// It never splits headings, words or the first column. If the table cannot fit, it returns the full
// widths and false.
func fit(rows [][]string, maxWidth int) (widths []int, fits bool) {
	var natural, least []int
	for r, row := range rows {
		for i, cell := range row {
			if i == len(natural) {
				natural, least = append(natural, 0), append(least, 1)
			}
			n := utf8.RuneCountInString(cell)
			natural[i] = max(natural[i], n)
			if r == 0 || i == 0 {
				least[i] = max(least[i], n)
			}
			for word := range strings.SplitSeq(strings.ReplaceAll(cell, ",", ", "), " ") {
				least[i] = max(least[i], utf8.RuneCountInString(word))
			}
		}
	}
	widths = make([]int, len(natural))
	for most := maxWidth; most > 0; most-- {
		all := -columnGap
		for i := range widths {
			widths[i] = max(min(natural[i], most), least[i])
			all += widths[i] + columnGap
		}
		if all <= maxWidth {
			return widths, true
		}
	}
	return natural, maxWidth == 0
}

// firstLine splits off at most width characters, breaking at a space or comma if possible.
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
