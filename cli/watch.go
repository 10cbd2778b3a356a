package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/base/terminal"
)

const watchEvery = 2 * time.Second

// watchable adds --watch, which reruns a read-only command periodically.
func (a *app) watchable(cmd *cobra.Command) *cobra.Command {
	var watch bool
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh every two seconds until Ctrl-C")
	show := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !watch {
			return show(cmd, args)
		}
		out := a.out.Stdout
		defer func() { a.out.Stdout = out }()
		begin := ""
		if output.IsTerminal(out) {
			begin = "\x1b[H\x1b[2J" // clear the screen
		}
		next := time.NewTicker(watchEvery)
		defer next.Stop()
		for {
			var page bytes.Buffer
			a.out.Stdout = &page
			err := show(cmd, args)
			if errors.Is(err, ErrUsage) {
				return err
			}
			if ended := cmd.Context().Err(); ended != nil {
				return ended // leave the previous page on screen
			}
			if err != nil { // possibly transient, so keep watching
				fmt.Fprintf(&page, "%v\n", err)
			}
			fmt.Fprint(terminal.Raw(out), begin)
			if _, err := io.WriteString(out, page.String()); err != nil {
				return err
			}
			select {
			case <-cmd.Context().Done():
				return cmd.Context().Err()
			case <-next.C:
			}
		}
	}
	return cmd
}
