// Package output writes the results and progress of commands as text, tables or JSON.
package output

import (
	"fmt"
	"io"

	"github.com/barnabas-mq/barnabas/internal/base/terminal"
)

// Printer writes to a command's standard output and error, in the format that -o selects.
type Printer struct {
	Stdout, Stderr io.Writer // they escape control characters; see Data
	Screen         io.Writer // the original Stdout, which --watch replaces with a buffer
	Format         string    // text or json
}

// New returns a Printer for text output.
func New(stdout, stderr io.Writer) *Printer {
	stdout, stderr = terminal.Escaping(stdout), terminal.Escaping(stderr)
	return &Printer{Stdout: stdout, Stderr: stderr, Screen: stdout, Format: "text"}
}

// Data returns standard output for records and files, which only a terminal receives escaped.
func (p *Printer) Data() io.Writer { return terminal.Data(p.Stdout) }

// IsJSON reports whether results are to be written as JSON.
func (p *Printer) IsJSON() bool { return p.Format == "json" }

// JSON writes v as one indented document.
func (p *Printer) JSON(v any) error {
	enc := terminal.NewJSONEncoder(p.Data())
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// Result writes v with -o json, and the formatted text otherwise.
func (p *Printer) Result(v any, format string, args ...any) error {
	if p.IsJSON() {
		return p.JSON(v)
	}
	_, err := fmt.Fprintf(p.Stdout, format, args...)
	return err
}

// Progress writes the formatted text, except with -o json.
func (p *Printer) Progress(format string, args ...any) {
	if !p.IsJSON() {
		fmt.Fprintf(p.Stdout, format, args...)
	}
}

// Printf writes to standard output, and also escapes line feeds and tabs in string arguments.
func (p *Printer) Printf(format string, args ...any) {
	for i, arg := range args {
		if text, ok := arg.(string); ok {
			args[i] = Escape(text)
		}
	}
	fmt.Fprintf(p.Stdout, format, args...)
}

// Table writes rows with aligned columns, wrapped to the width of the terminal.
func (p *Printer) Table(rows [][]string) error { return WriteTable(p.Stdout, rows, Columns(p.Screen)) }
