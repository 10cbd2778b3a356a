package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/build"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// probes is added to each package. Its arguments are the package's name, its number of sites, the prefix of their IDs,
// logVariable and faultVariable.
const probes = `package %s

import (
	probecmp "cmp"
	probeos "os"
	probestrconv "strconv"
	probeatomic "sync/atomic"
)

var (
	probeHasDecided [%d]probeatomic.Bool
	probePrefix     = %q
	probeLog        = probeos.Getenv(%q)
	probeFault      = probeos.Getenv(%q)
	probeFaulty     = func() int {
		for n := range probeHasDecided {
			if probePrefix+probestrconv.Itoa(n) == probeFault {
				return n
			}
		}
		return -1
	}()
)

// probeDecides logs the first decision of a site, and reports whether its fault is enabled.
func probeDecides(n int) bool {
	if probeLog != "" && !probeHasDecided[n].Load() && !probeHasDecided[n].Swap(true) {
		f, err := probeos.OpenFile(probeLog, probeos.O_APPEND|probeos.O_WRONLY, 0)
		if err == nil {
			_, err = f.WriteString(probePrefix + probestrconv.Itoa(n) + "\n")
			f.Close()
		}
		if err != nil {
			panic(err)
		}
	}
	return n == probeFaulty
}

func probeBool(n int, faulty, value bool) bool {
	if value != faulty && probeDecides(n) {
		return faulty
	}
	return value
}

func probeSync(n int, sync func() error) error {
	if probeDecides(n) {
		return nil
	}
	return sync()
}

func probeLess[T probecmp.Ordered](n int, a, b T) bool    { return a < b || (a == b && probeDecides(n)) }
func probeGreater[T probecmp.Ordered](n int, a, b T) bool { return a > b || (a == b && probeDecides(n)) }
func probeAtMost[T probecmp.Ordered](n int, a, b T) bool  { return a < b || (a == b && !probeDecides(n)) }
func probeAtLeast[T probecmp.Ordered](n int, a, b T) bool { return a > b || (a == b && !probeDecides(n)) }
`

// overlay collects instrumented copies of source files.
type overlay struct {
	out    string
	sites  []site
	copies map[string]string // by the path of the original
}

// instrument writes the overlay and the sites of some packages, each given as DIRECTORY[:FILES].
func instrument(out string, packages []string) error {
	o := &overlay{out: out, copies: map[string]string{}}
	err := os.MkdirAll(out, 0o755)
	if err != nil {
		return err
	}
	for _, p := range packages {
		dir, files, _ := strings.Cut(p, ":")
		err := o.addPackage(filepath.Clean(dir), files)
		if err != nil {
			return fmt.Errorf("%s: %w", p, err)
		}
	}
	return errors.Join(
		o.writeJSON(sitesFile, o.sites),
		o.writeJSON(overlayFile, map[string]any{"Replace": o.copies}),
		os.WriteFile(filepath.Join(out, decidedFile), nil, 0o644))
}

// addPackage instruments the files that match a regular expression and are compiled for this platform.
// The result does not depend on the other packages or on OUT, so the build cache serves later runs.
func (o *overlay) addPackage(dir, files string) error {
	wanted, err := regexp.Compile(files)
	if err != nil {
		return err
	}
	pkg, err := build.ImportDir(dir, 0)
	if err != nil {
		return err
	}
	var sites []site
	for _, name := range pkg.GoFiles {
		if !wanted.MatchString(name) {
			continue
		}
		path := filepath.Join(dir, name)
		var source string
		source, sites, err = rewrite(dir, path, sites)
		if err != nil {
			return err
		}
		err = o.replace(path, source)
		if err != nil {
			return err
		}
	}
	o.sites = append(o.sites, sites...)
	source := fmt.Sprintf(probes, pkg.Name, len(sites), dir+":", logVariable, faultVariable)
	return o.replace(filepath.Join(dir, "undecided_probes.go"), source)
}

// replace adds a file to the overlay.
func (o *overlay) replace(path, source string) error {
	original, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	o.copies[original] = filepath.Join(o.out, fmt.Sprintf("%d-%s", len(o.copies), filepath.Base(path)))
	return os.WriteFile(o.copies[original], []byte(source), 0o644)
}

func (o *overlay) writeJSON(name string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(o.out, name), text, 0o644)
}
