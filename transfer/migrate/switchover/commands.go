package switchover

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/transfer/migrate/process"
)

// Commands are the operator's shell commands for a server that an init script or a supervisor runs.
type Commands struct {
	Stop, Start string
	Operator    process.Command // supplies the user, environment, directory and limits
}

// UseCommands makes the operator's commands control the service, unless they are empty. They get the
// limits of its process, which an init script passes on to the server.
func (s *Service) UseCommands(stop, start string, operator process.Command) {
	if start != "" {
		operator.Rlimits = s.Process.Rlimits
		s.Commands = &Commands{Stop: stop, Start: start, Operator: operator}
	}
}

func inShell(c process.Command, args ...string) process.Command {
	c.Path = "/bin/sh"
	c.Args = append([]string{"sh"}, args...)
	return c
}

// stop runs the stop command. It kills one that exceeds the limit, which could otherwise stop a server that
// starts later.
func (c *Commands) stop(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := inShell(c.Operator, "-c", c.Stop).Run(ctx)
	if err != nil {
		return fmt.Errorf("`%s` failed: %w", c.Stop, cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

// start launches the start command without waiting for it, because it may run the server in the foreground.
func (c *Commands) start(logFile string, failed func()) error {
	return inShell(c.Operator, "-c", c.Start).Start(logFile, func(err error) {
		if err != nil {
			failed()
		}
	})
}

// plainProgram matches the first word of a command, unless the shell would expand it.
var plainProgram = lazyregexp.New(`^\s*([\w./-]+)(\s|$)`)

// check finds syntax errors and missing programs without running the commands.
func (c *Commands) check(ctx context.Context) error {
	const findProgram = `case $0 in */*) test -x "$0" ;; *) command -v "$0" ;; esac`
	for _, command := range []string{c.Stop, c.Start} {
		err := inShell(c.Operator, "-n", "-c", command).Run(ctx)
		if err != nil {
			return fmt.Errorf("`%s` is invalid: %w", command, err)
		}
		match := plainProgram.FindStringSubmatch(command)
		if match == nil {
			continue
		}
		err = inShell(c.Operator, "-c", findProgram, match[1]).Run(ctx)
		if err != nil {
			return fmt.Errorf("%s is not an executable program", match[1])
		}
	}
	return nil
}
