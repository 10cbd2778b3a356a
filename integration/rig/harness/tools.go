package harness

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// toolLimit is how long one run of a command line tool may take.
const toolLimit = 4 * time.Minute

// Tool runs a class of a Java tool with the input given and returns its standard output; the test
// fails when it exits with another code than 0.
func Tool(t testing.TB, lib testtool.Tool, class, input string, args ...string) string {
	t.Helper()
	out, err := TryTool(t, lib, class, input, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// TryTool is like Tool, but returns an error that includes the tool's output.
func TryTool(t testing.TB, lib testtool.Tool, class, input string, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), toolLimit)
	defer cancel()
	args = append(args, timeoutArgs(t, lib, class)...)
	if input == "" && sharesJVM(lib, class) {
		return runInSharedJVM(ctx, t, lib, class, args)
	}
	return run(testtool.JavaCommand(ctx, t, lib, class, args...), input)
}

// timeoutArgs raises a tool's timeouts for a busy machine. Some default to 1.5 s or 5 s.
func timeoutArgs(t testing.TB, lib testtool.Tool, class string) []string {
	t.Helper()
	switch {
	case strings.HasSuffix(class, ".ConsoleProducer"):
		return []string{"--request-timeout-ms", "60000"}
	case lib == testtool.Kafka111 && class == "kafka.admin.ConsumerGroupCommand":
		config := filepath.Join(t.TempDir(), "patient.properties")
		if err := os.WriteFile(config, []byte("request.timeout.ms=60000\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return []string{"--timeout", "60000", "--command-config", config}
	}
	return nil
}

// Kcat runs kcat with the input given and returns its standard output; the test fails when it fails.
func Kcat(t testing.TB, input string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), toolLimit)
	defer cancel()
	out, err := run(exec.CommandContext(ctx, testtool.Need(t, testtool.Kcat), append([]string{"-m", "60"}, args...)...), input)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// failure is the error of a failed command, with its output.
type failure struct {
	args   []string
	err    error
	output string
}

func (f *failure) Error() string {
	args := f.args
	for i, a := range args {
		if a == "-cp" && i+1 < len(args) { // the class path is long and says nothing
			args = append([]string{"java"}, args[i+2:]...)
			break
		}
	}
	return strings.Join(args, " ") + ": " + f.err.Error() + "\n" + f.output
}

func (f *failure) Unwrap() error { return f.err }

func run(cmd *exec.Cmd, input string) (string, error) {
	var stdout, stderr bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), &failure{cmd.Args, err, stdout.String() + stderr.String()}
	}
	return stdout.String(), nil
}
