package prompt

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/cli/output"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

// ReadPassword reads the first line of standard input, because other users can see a command line.
func ReadPassword(ctx context.Context, stdin io.Reader, stderr io.Writer) (string, error) {
	read := func() ([]byte, error) {
		decoded, converted := textfile.NewReader(stdin)
		in := bufio.NewScanner(decoded)
		in.Scan()
		if converted && strings.ContainsRune(in.Text(), utf8.RuneError) {
			return nil, fmt.Errorf("line 1 is not valid UTF-16: %w", textfile.ErrEncoding)
		}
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
	if err == nil {
		password, err = textfile.Decode([]byte(password))
	}
	if errors.Is(err, textfile.ErrEncoding) {
		return "", cmdline.Usagef("the password on standard input: %v", err)
	}
	password, _, _ = strings.Cut(password, "\n")
	if err != nil || password == "" {
		return "", cmdline.Usagef("no password on the first line of standard input")
	}
	return password, nil
}
