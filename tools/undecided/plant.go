package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"time"
)

// suite is the instrumented test binary of one package.
type suite struct {
	dir     string
	binary  string
	decided map[string]bool // the sites that decide in a run without a fault
	took    time.Duration   // for that run
}

// plant draws count sites, enables the fault of each in turn, and prints whether a short test in dirs fails.
func plant(w io.Writer, out string, seed uint64, count int, dirs []string) error {
	sites, err := readSites(out)
	if err != nil {
		return err
	}
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(sites), func(i, j int) { sites[i], sites[j] = sites[j], sites[i] })
	sample := sites[:min(count, len(sites))]

	var suites []*suite
	for i, dir := range dirs {
		s := &suite{dir: filepath.Clean(dir), binary: filepath.Join(out, fmt.Sprintf("%d.test", i))}
		err := s.prepare(filepath.Join(out, overlayFile))
		if err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
		suites = append(suites, s)
	}
	slices.SortStableFunc(suites, func(a, b *suite) int { return cmp.Compare(a.took, b.took) })

	caught := 0
	for _, fault := range sample {
		verdict, isCaught, err := try(fault, suites)
		if err != nil {
			return err
		}
		if isCaught {
			caught++
		}
		_, err = fmt.Fprintf(w, "%s: %s\n", fault, verdict)
		if err != nil {
			return err
		}
	}
	_, err = fmt.Fprintf(w, "seed %d: the short tests catch %d of %d faults, drawn from %d\n", seed, caught, len(sample), len(sites))
	return err
}

var firstFailure = regexp.MustCompile(`(?m)^(?:--- FAIL: (\S+)|((?:panic|fatal error): .{0,60}))`)

// try runs the suites with one fault until one fails. It skips those in which the site never decides.
func try(fault site, suites []*suite) (verdict string, caught bool, err error) {
	verdict = "SURVIVES, and never decides"
	for _, s := range suites {
		if !s.decided[fault.id()] {
			continue
		}
		verdict = "SURVIVES"
		timeout := 5*s.took + 10*time.Second // a fault may make a test loop
		output, err := s.run(timeout, faultVariable+"="+fault.id())
		if err == nil {
			continue
		}
		if _, testsFailed := errors.AsType[*exec.ExitError](err); !testsFailed {
			return "", false, err
		}
		verdict = "caught in " + s.dir
		if m := firstFailure.FindSubmatch(output); m != nil {
			verdict += fmt.Sprintf(" by %s%s", m[1], m[2])
		}
		return verdict, true, nil
	}
	return verdict, false, nil
}

// prepare builds the suite and runs it without a fault. It must pass, or every fault would seem to be caught.
func (s *suite) prepare(overlay string) error {
	build := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", overlay, "-o", s.binary, "./"+s.dir)
	output, err := build.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, output)
	}
	log := s.binary + "." + decidedFile
	err = os.WriteFile(log, nil, 0o644)
	if err != nil {
		return err
	}
	began := time.Now()
	output, err = s.run(time.Hour, logVariable+"="+log)
	if err != nil {
		return fmt.Errorf("the tests fail without a fault: %w: %s", err, output)
	}
	s.took = time.Since(began)
	s.decided, err = readDecided(log)
	return err
}

// run runs the short tests with one more variable in their environment. Property tests draw the same cases each time.
func (s *suite) run(timeout time.Duration, variable string) ([]byte, error) {
	cmd := exec.Command(s.binary, "-test.short", "-test.failfast", "-test.timeout="+timeout.String())
	cmd.Dir = s.dir
	cmd.Env = append(os.Environ(), "RAPID_SEED=1", "RAPID_NOFAILFILE=true", "RAPID_SHRINKTIME=1ms", variable)
	return cmd.CombinedOutput()
}
