package prompt

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/barnabas-mq/barnabas/cli/internal/cmdline"
	"github.com/barnabas-mq/barnabas/cli/internal/output"
	"github.com/barnabas-mq/barnabas/internal/textfile"
)

// ReadPassword reads the first line of standard input, because other users can see a command line.
func ReadPassword(ctx context.Context, stdin io.Reader, stderr io.Writer) (string, error) {
	read := func() ([]byte, error) {
		decoded, _ := textfile.NewReader(stdin)
		in := bufio.NewScanner(decoded)
		in.Scan()
		return in.Bytes(), in.Err()
	}
	if f, ok := stdin.(*os.File); ok && output.IsTerminal(f) {
		fd := int(f.Fd())
		state, err := term.GetState(fd)
		if err != nil {
			return "", fmt.Errorf("read the password: %w", err)
		}
		defer func() {
			_ = term.Restore(fd, state) // after Ctrl-C, the echo is still off
			fmt.Fprintln(stderr)
		}()
		fmt.Fprint(stderr, "Password: ")
		read = func() ([]byte, error) { return term.ReadPassword(fd) }
	}
	password, err := awaitInput(ctx, read)
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if password, _, _ = strings.Cut(textfile.Decode([]byte(password)), "\n"); err != nil || password == "" {
		return "", cmdline.Usagef("no password on the first line of standard input")
	}
	return password, nil
}
