package harness

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// Starting a JVM costs an administrative tool far more than its work does. The tests of a package
// therefore run these tools in JVMs that they share, one tool at a time in each.

// sharesJVM reports whether a tool closes what it opens and ends through Kafka's Exit class.
// Consumers and producers rely on shutdown hooks, and older releases call System.exit.
func sharesJVM(lib testtool.Tool, class string) bool {
	return lib == testtool.Kafka44 && strings.HasSuffix(class, "Command")
}

// toolJVM runs java44/Tools.java, which exits when the test binary does, at the end of its input.
type toolJVM struct {
	cmd            *exec.Cmd
	stdin          io.Writer
	stdout, stderr *bufio.Reader
}

var idleJVMs struct {
	sync.Mutex
	all []*toolJVM
}

// runInSharedJVM runs a tool and returns its standard output. The JVM is reused afterwards, even if the tool
// has failed, unless ctx has ended or the exchange with the JVM broke off.
func runInSharedJVM(ctx context.Context, t testing.TB, lib testtool.Tool, class string, args []string) (string, error) {
	t.Helper()
	jvm, command := takeJVM(t, lib), append([]string{class}, args...)
	keep := context.AfterFunc(ctx, func() { _ = jvm.cmd.Process.Kill() }) // fails only when it has ended
	stdout, stderr, status, err := jvm.run(command)
	if keep() && err == nil {
		idleJVMs.Lock()
		idleJVMs.all = append(idleJVMs.all, jvm)
		idleJVMs.Unlock()
	} else {
		_ = jvm.cmd.Process.Kill()
		err = fmt.Errorf("the JVM ended (%v): %w", err, jvm.cmd.Wait())
	}
	if err == nil && status != "0" {
		err = fmt.Errorf("exit status %s", status)
	}
	if err != nil {
		return stdout, &failure{command, err, stdout + stderr}
	}
	return stdout, nil
}

// takeJVM returns an idle JVM, or a new one if all are in use.
func takeJVM(t testing.TB, lib testtool.Tool) *toolJVM {
	t.Helper()
	idleJVMs.Lock()
	defer idleJVMs.Unlock()
	if last := len(idleJVMs.all) - 1; last >= 0 {
		jvm := idleJVMs.all[last]
		idleJVMs.all = idleJVMs.all[:last]
		return jvm
	}
	cmd := testtool.JavaCommand(context.Background(), t, lib, filepath.Join(testtool.Root(t), "integration", "rig", "java44", "Tools.java"))
	stdin, errIn := cmd.StdinPipe()
	stdout, errOut := cmd.StdoutPipe()
	stderr, errErr := cmd.StderrPipe()
	if err := errors.Join(errIn, errOut, errErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	return &toolJVM{cmd, stdin, bufio.NewReader(stdout), bufio.NewReader(stderr)}
}

// run follows the protocol that Tools.java describes.
func (j *toolJVM) run(command []string) (stdout, stderr, status string, err error) {
	if _, err := io.WriteString(j.stdin, strings.Join(command, "\x00")+"\n"); err != nil {
		return "", "", "", err
	}
	var reading sync.WaitGroup
	var errErr error
	reading.Go(func() { stderr, errErr = j.stderr.ReadString(0) })
	stdout, err = j.stdout.ReadString(0)
	if err == nil {
		status, err = j.stdout.ReadString('\n')
	}
	reading.Wait()
	return strings.TrimSuffix(stdout, "\x00"), strings.TrimSuffix(stderr, "\x00"), strings.TrimSpace(status), errors.Join(err, errErr)
}
