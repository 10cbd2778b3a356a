package process

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-mq/barnabas/internal/base/platform"
)

// os/exec cannot set limits or a umask, and enters the directory only after it has changed the user. A
// command is therefore started through a launcher: a copy of this program that configures itself and
// then executes the command.
const (
	launcherName = "barnabas-launcher" // its argv[0]
	requestFD    = 3                   // from which it reads a launchRequest
	failureFD    = 4                   // to which it writes its error; a successful exec closes it
)

type launchRequest struct {
	Command
	CheckOnly bool
}

// hasLauncher means that a copy of this program would act as the launcher. It is set once, at the start.
var hasLauncher bool

// RunLauncher must be the first call of a program that starts a Command. If this process is a launcher,
// the caller must exit with the status.
func RunLauncher() (status int, isLauncher bool) {
	if len(os.Args) != 1 || os.Args[0] != launcherName {
		hasLauncher = true
		return 0, false
	}
	syscall.CloseOnExec(requestFD)
	syscall.CloseOnExec(failureFD)
	var request launchRequest
	err := json.NewDecoder(os.NewFile(requestFD, "request")).Decode(&request)
	if err == nil {
		err = request.execute()
	}
	if err != nil {
		fmt.Fprint(os.NewFile(failureFD, "failure"), err)
		return 1, true
	}
	return 0, true
}

// execute replaces the launcher with the command.
func (r launchRequest) execute() error {
	err := os.Chdir(cmp.Or(r.Dir, "/"))
	if errors.Is(err, fs.ErrNotExist) { // a server outlives the directory in which it was started
		err = os.Chdir("/")
	}
	if err != nil {
		return err
	}
	for resource, limit := range r.Rlimits {
		setRlimit(resource, limit)
	}
	if r.Umask != nil {
		syscall.Umask(*r.Umask)
	}
	err = r.becomeUser()
	if err != nil {
		return err
	}
	program := r.program()
	if r.CheckOnly {
		err = unix.Access(program, unix.X_OK)
	} else {
		err = syscall.Exec(program, r.Args, r.Env)
	}
	if err != nil {
		return fmt.Errorf("user %d cannot execute %s: %w", r.UID, program, err)
	}
	return nil
}

// setRlimit comes as close to a limit as this process may, because a server with a lower limit is better than none.
func setRlimit(resource int, want Rlimit) {
	err := syscall.Setrlimit(resource, &syscall.Rlimit{Cur: want.Soft, Max: want.Hard})
	if err == nil {
		return
	}
	var own syscall.Rlimit
	readErr := syscall.Getrlimit(resource, &own)
	if readErr == nil {
		own.Cur = min(want.Soft, own.Max)
		_ = syscall.Setrlimit(resource, &own) // any process may move its soft limit
	}
	fmt.Fprintf(os.Stderr, "warning: resource limit %d is %d instead of %d: %v\n", resource, own.Max, want.Hard, err)
}

func (c Command) becomeUser() error {
	switch {
	case int(c.UID) == os.Geteuid():
		return nil
	case c.Groups == nil:
		return platform.SwitchUser(int(c.UID), int(c.GID))
	}
	err := errors.Join(syscall.Setgroups(c.Groups), syscall.Setgid(int(c.GID)), syscall.Setuid(int(c.UID)))
	if err != nil {
		return fmt.Errorf("switch to user %d: %w", c.UID, err)
	}
	return nil
}

// program returns Path. If an update has removed that file, it finds the program by the name under
// which it was started, which is usually a link to the new version.
func (c Command) program() string {
	candidates := []string{c.Path}
	if name := c.Args[0]; strings.Contains(name, "/") {
		candidates = append(candidates, name)
	} else {
		for _, dir := range filepath.SplitList(c.variable("PATH")) {
			candidates = append(candidates, filepath.Join(dir, name))
		}
	}
	found := slices.IndexFunc(candidates, func(file string) bool { return unix.Access(file, unix.X_OK) == nil })
	return candidates[max(found, 0)]
}

func (c Command) variable(name string) string {
	for _, pair := range c.Env {
		if value, ok := strings.CutPrefix(pair, name+"="); ok {
			return value
		}
	}
	return ""
}

// launch returns once the command runs in a session of its own. The end of ctx kills its process group.
func (r launchRequest) launch(ctx context.Context, out io.Writer) (*exec.Cmd, error) {
	if !hasLauncher {
		return nil, errors.New("this program cannot launch servers: use the barnabas command")
	}
	requestReader, requestWriter, requestErr := os.Pipe()
	failureReader, failureWriter, failureErr := os.Pipe()
	defer requestWriter.Close()
	defer failureReader.Close()
	cmd := exec.CommandContext(ctx, "/proc/self/exe")
	cmd.Args = []string{launcherName}
	cmd.Stdout, cmd.Stderr = out, out
	cmd.ExtraFiles = []*os.File{requestReader, failureWriter}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second // a daemon may inherit the output
	err := errors.Join(requestErr, failureErr)
	if err == nil {
		err = cmd.Start()
	}
	requestReader.Close()
	failureWriter.Close()
	if err != nil {
		return nil, err
	}
	_ = json.NewEncoder(requestWriter).Encode(r) // fails only if the launcher has died, which Wait reports
	failure, _ := io.ReadAll(failureReader)      // likewise
	if len(failure) > 0 {
		_ = cmd.Wait() // failure has the cause
		return nil, errors.New(string(failure))
	}
	return cmd, nil
}

func (r launchRequest) run(ctx context.Context) error {
	var out bytes.Buffer
	cmd, err := r.launch(ctx, &out)
	if err != nil {
		return err
	}
	err = cmd.Wait()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	if text := strings.TrimSpace(out.String()); text != "" {
		return fmt.Errorf("%w: %s", err, text[strings.LastIndexByte(text, '\n')+1:])
	}
	return err
}

// Run waits for the command. The error includes the last line of its output.
func (c Command) Run(ctx context.Context) error { return launchRequest{Command: c}.run(ctx) }

// Check verifies that the command's user can execute its program, without running it.
func (c Command) Check(ctx context.Context) error {
	return launchRequest{Command: c, CheckOnly: true}.run(ctx)
}

// Start runs the command in the background, and appends its output to a file. It calls exited with
// the outcome when the process ends.
func (c Command) Start(logFile string, exited func(error)) error {
	out, err := os.OpenFile(logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	cmd, err := launchRequest{Command: c}.launch(context.Background(), out)
	if err != nil {
		return err
	}
	go func() { exited(cmd.Wait()) }()
	return nil
}
