// Command dist builds the release artifacts: binary archives, deb and rpm packages, a container
// image, a Helm chart, the chaos runner, an SBOM and checksums. The output is reproducible for a given
// commit and Go version, and is validated by check.go.
package main

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
)

// release holds the inputs and outputs of one build.
type release struct {
	root       string // of the repository
	out        string // output directory
	pgo        string // value of go build's -pgo flag
	prebuilt   string // binary for this machine that is packaged instead of a new build, or ""
	version    string
	commitTime time.Time // used for every timestamp in the artifacts
	modules    []module  // linked into the binaries
	notices    []byte    // their licences
	helpDir    string    // folder with the man page and the completions
	files      []string  // artifacts written so far, relative to out
}

// target is a GOOS and GOARCH pair.
type target struct{ os, arch string }

var targets = []target{{"linux", "amd64"}, {"linux", "arm64"}, {"darwin", "amd64"}, {"darwin", "arm64"}}

// selectTarget restricts the build to one target, such as linux/amd64.
func selectTarget(name string) error {
	system, arch, _ := strings.Cut(name, "/")
	if !slices.Contains(targets, target{system, arch}) {
		return fmt.Errorf("must be one of %v", targets)
	}
	targets = []target{{system, arch}}
	return nil
}

func main() {
	r := release{root: "../.."}
	flag.StringVar(&r.out, "out", "../../dist", "output directory; its contents are deleted")
	flag.StringVar(&r.pgo, "pgo", "off", "CPU profile for profile-guided optimization, relative to the repository")
	flag.StringVar(&r.prebuilt, "binary", "",
		"package this binary instead of compiling one, and leave out the chaos runner; -only must name this machine's platform")
	helm := flag.String("helm", "", "helm executable used to validate the chart (default: the one on PATH, if any)")
	flag.Func("only", "build only this platform, for example linux/amd64", selectTarget)
	noticesFile := flag.String("notices", "", "write the third-party notices to this file, and build nothing")
	flag.Parse()
	if *noticesFile != "" {
		exitOn(writeNotices(r.root, *noticesFile))
		return
	}
	exitOn(r.run(*helm))
	fmt.Printf("built and verified version %s in %s:\n", r.version, r.out)
	for _, name := range r.files {
		if info, err := os.Stat(filepath.Join(r.out, name)); err == nil {
			fmt.Printf("%9d kB  %s\n", (info.Size()+999)/1000, name)
		}
	}
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "dist: %v\n", err)
		os.Exit(1)
	}
}

func (r *release) run(helm string) (err error) {
	if r.prebuilt != "" && !slices.Equal(targets, []target{{runtime.GOOS, runtime.GOARCH}}) {
		return fmt.Errorf("-binary needs -only %s/%s", runtime.GOOS, runtime.GOARCH)
	}
	for _, dir := range []*string{&r.root, &r.out} {
		if *dir, err = filepath.Abs(*dir); err != nil {
			return err
		}
	}
	if r.version, r.commitTime, err = versionOf(r.root); err != nil {
		return err
	}
	if err := os.RemoveAll(r.out); err != nil {
		return err
	}
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "barnabas-dist-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	if r.modules, r.notices, err = linkedModules(r.root, brokerPackage); err != nil {
		return err
	}
	native := filepath.Join(work, "native")
	if err := r.build(target{runtime.GOOS, runtime.GOARCH}, native); err != nil {
		return err
	}
	if err := r.generateHelpFiles(native, work); err != nil {
		return err
	}
	for _, t := range targets {
		binary := filepath.Join(work, t.os+"-"+t.arch)
		if err := r.build(t, binary); err != nil {
			return err
		}
		makes := []func(target, string) error{r.archive}
		if t.os == "linux" {
			makes = append(makes, r.packages, r.image)
		}
		if t.os == "linux" && r.prebuilt == "" {
			makes = append(makes, r.chaos)
		}
		for _, make := range makes {
			if err := make(t, binary); err != nil {
				return fmt.Errorf("%s/%s: %w", t.os, t.arch, err)
			}
		}
	}
	for _, make := range []func() error{r.chart, r.sbom} {
		if err := make(); err != nil {
			return err
		}
	}
	if err := r.check(helm, work); err != nil {
		return err
	}
	return r.sums() // last, so that only validated artifacts have checksums
}

// write stores one artifact.
func (r *release) write(name string, text []byte) error {
	r.files = append(r.files, name)
	return os.WriteFile(filepath.Join(r.out, name), text, 0o644)
}

// sums writes the artifacts' checksums in sha256sum format.
func (r *release) sums() error {
	var lines strings.Builder
	for _, name := range r.files {
		text, err := os.ReadFile(filepath.Join(r.out, name))
		if err != nil {
			return err
		}
		fmt.Fprintf(&lines, "%x  %s\n", sha256.Sum256(text), name)
	}
	return r.write("SHA256SUMS", []byte(lines.String()))
}
