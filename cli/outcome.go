package cli

import (
	"fmt"

	"github.com/barnabas-mq/barnabas/cli/output"
)

// outcome is the result for one resource of a command that accepts several.
type outcome struct {
	Name  string `json:"name"`
	Error string `json:"error,omitempty"`
	// Begins is the log start offset after a trim.
	Begins *int64 `json:"begins,omitempty"`
	note   string
	// instead replaces the line of a success that changed nothing.
	instead string
}

// reportOutcomes prints the outcomes and returns an error if any failed.
func reportOutcomes(out *output.Printer, did string, all []outcome) error {
	failed := 0
	for _, o := range all {
		if o.Error != "" {
			failed++
		}
	}
	if out.IsJSON() {
		if err := out.JSON(all); err != nil {
			return err
		}
	} else {
		for _, o := range all {
			switch {
			case o.Error != "":
				fmt.Fprintf(out.Stderr, "%s: %s\n", output.Escape(o.Name), output.Escape(o.Error))
			case o.instead != "":
				fmt.Fprintln(out.Stdout, output.Escape(o.instead))
			default:
				fmt.Fprintf(out.Stdout, "%s %s%s\n", did, output.Escape(o.Name), o.note)
			}
		}
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d failed", failed, len(all))
	}
	return nil
}
