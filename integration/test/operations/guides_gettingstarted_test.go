package operations

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-mq/barnabas/integration/rig/harness"
	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The tests in guides_*.go execute the commands of docs/guide as a reader would. The tutorial runs on this
// machine. The operators' procedures run on hosts that have their own names, addresses and /var/lib.
// Those hosts are Linux namespaces, so their tests need root.

// The test follows the README's local cluster and then the whole tutorial, in one directory, as a new user does.
// It differs from a reader in two ways: the binary and the tools are already there, and the cluster uses free ports.
func TestGettingStarted(t *testing.T) {
	testtool.Need(t, testtool.Kcat)
	testtool.Need(t, testtool.Java)
	r := newReader(t)
	// The README's other sections start clusters of their own, or need a Kafka cluster.
	sections := readmeCluster.FindStringSubmatch(r.read("README.md"))
	if sections == nil {
		t.Fatalf("the README does not match %s", readmeCluster)
	}
	r.follow(sections[1])
	r.follow(r.read("docs/guide/getting-started.md"))
	if r.consumed == 0 {
		t.Error("the group has consumed no records")
	}
}

// follow runs every command of a page in order, saves its programs, presses Ctrl-C where it says so, and
// compares each sample with the real output.
func (r *reader) follow(page string) {
	r.samples = 0
	var paragraph string
	for _, block := range pageBlock.FindAllStringSubmatch(r.ports.Replace(page), -1) {
		language, fenced, commands := block[1], block[2], block[3]
		switch {
		case language == "text":
			r.expect(fenced)
		case language != "": // a program, which the paragraph before it names
			name := codeSpan.FindStringSubmatch(paragraph)[1]
			r.must(os.WriteFile(filepath.Join(r.dir, name), []byte(fenced), 0o644))
		case commands != "":
			r.enter(commands)
		default:
			paragraph = block[0]
			if strings.HasPrefix(paragraph, "Press Ctrl-C") {
				for _, span := range codeSpan.FindAllStringSubmatch(paragraph, -1) {
					r.interrupt(r.expand(span[1]))
				}
			}
		}
	}
	if r.samples == 0 || r.samples != strings.Count(page, "```text") {
		r.t.Errorf("only %d samples were compared", r.samples)
	}
	for _, left := range r.terminals {
		r.t.Fatalf("the page leaves this running: %s", left.command)
	}
}

const commandLimit = 2 * time.Minute

var (
	// readmeCluster matches the sections of the README that use the cluster of "make run".
	readmeCluster = regexp.MustCompile(`(?s)\n## Run a quorum\n(.*)\n## Run a chaos test\n`)
	// runRecipe matches the arguments with which "make run" starts the binary.
	runRecipe = regexp.MustCompile(`(?m)^run: build .*\n\t\$\(BIN\) (.+)`)
	// pageBlock matches a fenced block with its language, indented commands, or a paragraph.
	pageBlock = regexp.MustCompile("(?m)^```(\\w+)\n((?s:.*?))^```$|((?:^    .+\n)+)|^\\S.*")
	codeSpan  = regexp.MustCompile("`([^`]+)`")
	// foreground matches the commands that occupy a terminal until Ctrl-C.
	foreground = regexp.MustCompile(`^(bin/)?barnabas (dev|server|consume .*--group) `)
	// statusQuery matches the commands that a reader repeats until the cluster has settled.
	statusQuery = regexp.MustCompile(`^(bin/)?barnabas (cluster status|group describe)`)
	secondPID   = regexp.MustCompile(`(?m)^2 +(\d+) `)
	produced    = regexp.MustCompile(`^seq (?:\d+ )?(\d+) \|`)
)

// reader follows a tutorial in a directory that stands for a clone.
type reader struct {
	t        *testing.T
	dir      string
	ports    *strings.Replacer // from the default ports to free ones
	devFlags string            // select the free ports
	env      []string
	exports  string // repeated in each terminal

	terminals []terminal
	last      string // the latest command
	output    string // of the latest block of commands
	samples   int    // compared so far on this page
	records   int    // produced so far: the numbers from 1
	consumed  int    // by the group
}

// terminal is a command that is still running.
type terminal struct {
	command string
	*testtool.Process
}

func newReader(t *testing.T) *reader {
	r := &reader{t: t, dir: testtool.Folder(t)}
	r.must(os.Symlink(testtool.Dir(t), filepath.Join(r.dir, ".tools")))
	first := testtool.FreePorts(t, 12)
	var pairs []string
	for i, base := range []int{9092, 2181, 8080} {
		for node := range 3 {
			pairs = append(pairs, fmt.Sprint(":", base+node), fmt.Sprint(":", first+3*i+node))
		}
	}
	r.ports = strings.NewReplacer(pairs...)
	r.devFlags = fmt.Sprintf(" --kafka-port %d --zk-port %d --admin-port %d --cluster-port %d",
		first, first+3, first+6, first+9)
	r.env = []string{"HOME=" + r.dir, "PATH=" + os.Getenv("PATH"),
		r.ports.Replace("BARNABAS_BOOTSTRAP_SERVER=localhost:9092"), r.ports.Replace("BARNABAS_ADMIN=localhost:8080")}
	return r
}

func (r *reader) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// read returns a file of the repository.
func (r *reader) read(name string) string {
	text, err := os.ReadFile(filepath.Join(testtool.Root(r.t), name))
	r.must(err)
	return string(text)
}

// build puts the binary where "make build" does.
func (r *reader) build() {
	bin := filepath.Join(r.dir, "bin")
	r.must(os.RemoveAll(bin))
	r.must(os.Mkdir(bin, 0o755))
	r.must(os.Symlink(harness.Binary(r.t, false), filepath.Join(bin, "barnabas")))
}

// expand replaces "make run" by the command in its recipe.
func (r *reader) expand(command string) string {
	if command != "make run" {
		return command
	}
	recipe := runRecipe.FindStringSubmatch(r.read("Makefile"))
	if recipe == nil {
		r.t.Fatalf("the Makefile does not match %s", runRecipe)
	}
	return "bin/barnabas " + recipe[1]
}

func (r *reader) shell(ctx context.Context, command string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", r.exports+command)
	cmd.Dir = r.dir
	cmd.Env = r.env
	cmd.WaitDelay = time.Second
	return cmd
}

// enter executes a block of commands.
func (r *reader) enter(commands string) {
	r.output = ""
	for line := range strings.Lines(commands) {
		command := strings.TrimSpace(line)
		r.last = command
		tool, fetches := strings.CutPrefix(command, "tools/fetch.sh ")
		switch {
		case command == "make build":
			r.build()
		case command == "make run":
			r.build()
			r.start(r.expand(command))
		case fetches:
			testtool.Need(r.t, testtool.Tool(tool))
		case strings.HasPrefix(command, "export "):
			r.exports += command + "\n"
		case foreground.MatchString(command):
			r.start(command)
		case strings.HasSuffix(command, " PID"):
			pid := secondPID.FindStringSubmatch(r.screen(r.running("barnabas dev")[0]))[1]
			r.output += r.run(strings.Replace(command, "PID", pid, 1))
		case statusQuery.MatchString(command): // expect runs it
		default:
			r.output += r.run(command)
			if m := produced.FindStringSubmatch(command); m != nil {
				r.awaitRecords(m[1])
			}
		}
	}
}

func (r *reader) try(command string) (string, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), commandLimit)
	defer cancel()
	out, err := r.shell(ctx, command).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", command, err, out)
	}
	return string(out), nil
}

// run executes a command that must succeed at the first attempt.
func (r *reader) run(command string) string {
	out, err := r.try(command)
	r.must(err)
	r.t.Logf("$ %s\n%s", command, out)
	return out
}

// start runs a command in a new terminal. Like a reader, it waits until a cluster is ready, and until the
// first consumer has printed the existing records.
func (r *reader) start(command string) {
	awaited := ""
	switch {
	case strings.HasPrefix(strings.TrimPrefix(command, "bin/"), "barnabas dev"):
		command += r.devFlags
		awaited = "\nready: "
	case strings.HasPrefix(command, "barnabas consume") && len(r.running("barnabas consume")) == 0:
		awaited = fmt.Sprintf("\n%d\n", r.records)
	}
	started := terminal{command, testtool.Start(r.t, "terminal", r.shell(context.Background(), "exec "+command))}
	r.terminals = append(r.terminals, started)
	testtool.Eventually(r.t, commandLimit, func() error {
		r.output = r.screen(started)
		if !strings.Contains(r.output, awaited) {
			return fmt.Errorf("%s has not printed %q:\n%s", command, awaited, started.Tail(20))
		}
		return nil
	})
}

// screen returns what a command has printed. The command must still be running.
func (r *reader) screen(of terminal) string {
	text, err := os.ReadFile(of.Log)
	r.must(err)
	if !of.Alive() {
		r.t.Fatalf("%s has exited:\n%s", of.command, of.Tail(20))
	}
	return string(text)
}

func (r *reader) running(prefix string) []terminal {
	return slices.DeleteFunc(slices.Clone(r.terminals), func(t terminal) bool {
		return !strings.HasPrefix(t.command, prefix)
	})
}

// interrupt presses Ctrl-C in the terminals whose command begins with the prefix.
func (r *reader) interrupt(prefix string) {
	matching := r.running(prefix)
	if len(matching) == 0 {
		r.t.Fatalf("no terminal runs %s", prefix)
	}
	for _, t := range matching {
		r.must(t.Signal(syscall.SIGINT))
		err := t.WaitFor(commandLimit)
		if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 130 {
			r.t.Fatalf("%s after Ctrl-C: %v", t.command, err)
		}
	}
	r.terminals = slices.DeleteFunc(r.terminals, func(t terminal) bool { return slices.Contains(matching, t) })
}

// awaitRecords waits until the running consumers, if any, have printed the new records up to the given
// number, and each of them has printed some.
func (r *reader) awaitRecords(upTo string) {
	first := r.records + 1
	last, err := strconv.Atoi(upTo)
	r.must(err)
	r.records = last
	consumers := r.running("barnabas consume")
	if len(consumers) == 0 {
		return
	}
	testtool.Eventually(r.t, commandLimit, func() error {
		seen := map[int]bool{}
		for _, consumer := range consumers {
			before := len(seen)
			for line := range strings.Lines(r.screen(consumer)) {
				if n, err := strconv.Atoi(strings.TrimSpace(line)); err == nil && n >= first {
					seen[n] = true
				}
			}
			if len(seen) == before {
				return fmt.Errorf("%s has printed no record of its own from %d on", consumer.command, first)
			}
		}
		if len(seen) != last-first+1 {
			return fmt.Errorf("the consumers have printed %d of the records %d to %d", len(seen), first, last)
		}
		return nil
	})
	r.consumed += last - first + 1
}

// expect compares a sample with the output of the commands before it.
func (r *reader) expect(sample string) {
	r.samples++
	if !statusQuery.MatchString(r.last) {
		r.must(matchSample(sample, r.output))
		return
	}
	var status string
	testtool.Eventually(r.t, commandLimit, func() (err error) {
		status, err = r.try(r.last)
		if err != nil {
			return err
		}
		return matchSample(sample, r.output+status)
	})
	r.t.Logf("$ %s\n%s", r.last, status)
}

// varying matches what differs between runs. The first group, if any, is the same in all.
var varying = []*regexp.Regexp{
	regexp.MustCompile(`(?m)^(\d )\d+ `),           // a PID
	regexp.MustCompile(`(?m)^(\d \S+:\d+ )\d+ `),   // the leaders of a broker
	regexp.MustCompile(`(?m) controller$`),         // any voter may be elected
	regexp.MustCompile(`(?m)^(cluster )[\w-]{22}`), // the cluster's ID
	regexp.MustCompile(`\d+\.\d+ s`),
	regexp.MustCompile(`(lag )[\d,]+`),
	regexp.MustCompile(`(orders)\(\d,\d,\d\)`), // either member may have either half
}

// normalize removes the alignment of tables, and what differs between runs.
func normalize(text string) string {
	var lines []string
	for line := range strings.Lines(text) {
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	text = strings.Join(lines, "\n")
	for _, part := range varying {
		text = part.ReplaceAllString(text, "${1}")
	}
	return text
}

// matchSample checks that the output has the sample's lines in order, where "..." stands for any text. Other
// lines, such as those of a client's log, may come between them.
func matchSample(sample, output string) error {
	rest := strings.Split(normalize(output), "\n")
	for line := range strings.SplitSeq(normalize(sample), "\n") {
		if line == "..." {
			continue
		}
		want := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(line), `\.\.\.`, ".*") + "$")
		at := slices.IndexFunc(rest, want.MatchString)
		if at < 0 {
			return fmt.Errorf("the page shows\n%s\nbut the output lacks %q:\n%s", sample, line, output)
		}
		rest = rest[at+1:]
	}
	return nil
}
