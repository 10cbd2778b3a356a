package cli

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"

	"golang.org/x/term"
)

// readPassword reads the first line of standard input, because other users can see a command line.
func (a *app) readPassword(ctx context.Context) (string, error) {
	read := func() ([]byte, error) {
		decoded, _ := decodeText(a.In)
		in := bufio.NewScanner(decoded)
		in.Scan()
		return in.Bytes(), in.Err()
	}
	if f, ok := a.In.(*os.File); ok && isTerminal(f) {
		fd := int(f.Fd())
		state, err := term.GetState(fd)
		if err != nil {
			return "", fmt.Errorf("read the password: %w", err)
		}
		defer func() {
			_ = term.Restore(fd, state) // after Ctrl-C, the echo is still off
			fmt.Fprintln(a.Err)
		}()
		fmt.Fprint(a.Err, "Password: ")
		read = func() ([]byte, error) { return term.ReadPassword(fd) }
	}
	password, err := awaitInput(ctx, read)
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if password = strings.TrimPrefix(password, byteOrderMark); err != nil || password == "" {
		return "", usagef("no password on the first line of standard input")
	}
	return password, nil
}
