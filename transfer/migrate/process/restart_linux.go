package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// CheckRestart verifies that the command of a running process would start it again. Updates may have
// removed its program, or the libraries of a JVM.
func (p *Process) CheckRestart(ctx context.Context) error {
	if filepath.Base(p.Path) != "java" {
		return p.Check(ctx)
	}
	// The server's own options could open its ports or overwrite its GC log.
	trial := p.Command
	trial.Args = []string{p.Args[0], "-Xmx32m", "-XX:-UsePerfData", "-version"}
	trial.Env = slices.DeleteFunc(slices.Clone(p.Env), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return slices.Contains([]string{"JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"}, name)
	})
	return cmp.Or(trial.Run(ctx), p.checkClassPath())
}

// checkClassPath fails if a jar that the JVM has open is gone, or the whole class path. Other missing
// entries are normal, because start scripts list every place where a jar might be.
func (p *Process) checkClassPath() error {
	classPath := p.variable("CLASSPATH")
	for i, arg := range p.Args[:len(p.Args)-1] {
		if arg == "-cp" || arg == "-classpath" || arg == "--class-path" {
			classPath = p.Args[i+1]
		}
	}
	entries := strings.FieldsFunc(classPath, func(r rune) bool { return r == ':' })
	var missing []string
	present := map[string]bool{} // by base name
	for _, entry := range entries {
		if !filepath.IsAbs(entry) {
			entry = p.Dir + "/" + entry
		}
		_, err := os.Stat(strings.TrimSuffix(entry, "*"))
		if errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, entry)
		} else {
			present[filepath.Base(entry)] = true
		}
	}
	open := p.openFileNames()
	for _, entry := range missing {
		name := filepath.Base(entry)
		lostJarInUse := open[name] && !present[name] // no other entry has a jar of that name
		if len(present) == 0 || lostJarInUse {
			return fmt.Errorf("%s of its class path no longer exists", entry)
		}
	}
	return nil
}

// openFileNames returns the base names of the files that the process has open.
func (p *Process) openFileNames() map[string]bool {
	names := map[string]bool{}
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", p.PID)) // the pattern is valid
	for _, link := range links {
		target, err := os.Readlink(link)
		if err == nil {
			names[filepath.Base(strings.TrimSuffix(target, deletedSuffix))] = true
		}
	}
	return names
}
