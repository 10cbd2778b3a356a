package cli

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
)

// Version is the version of this source tree. Only the commit of a release lacks the suffix -dev.
const Version = "0.12.0-dev"

var (
	// untagged matches what `git describe --always --dirty` prints for a commit without a tag.
	untagged = lazyregexp.New(`^(?:.*-\d+-g)?([0-9a-f]{7,40}(?:-dirty)?)$`)
	// embeddedCommit finds the commit in the version of a package or in a Go pseudo-version.
	embeddedCommit = lazyregexp.New(`(?:\.g|\d{14}-)([0-9a-f]{12})`)
)

// BuildVersion returns the release version set by the linker. Without one it returns Version,
// followed by +commit if the commit is known and the build is not that of a release.
func BuildVersion(linked string) string {
	version, _ := currentBuild(linked)
	return version
}

// buildOf combines the version declared in the source, the linker's value, which is a release
// version or the output of git describe, and the commit recorded by the Go tool. A release reports
// the same version with or without its tag.
func buildOf(declared, linked, recorded string) (version, commit string) {
	if linked == "v"+declared {
		return declared, recorded
	}
	if commit = submatch(untagged, linked); commit == "" && linked != "" && linked != "unknown" {
		return linked, cmp.Or(submatch(embeddedCommit, linked), recorded)
	}
	commit = cmp.Or(commit, recorded)
	released := !strings.HasSuffix(declared, "-dev") && !strings.HasSuffix(commit, "-dirty")
	if released || commit == "" {
		return declared, commit
	}
	return declared + "+" + commit, commit
}

// releaseVersion returns a module version if it is a tag, as after `go install MODULE@TAG`.
func releaseVersion(module string) string {
	if !strings.HasPrefix(module, "v") || embeddedCommit.MatchString(module) {
		return ""
	}
	return strings.Replace(module, "+dirty", "-dirty", 1)
}

// currentBuild returns the version and commit of the running program.
func currentBuild(linked string) (version, commit string) {
	// In a program that imports this package, the main module's version is not that of barnabas.
	if info, ok := debug.ReadBuildInfo(); ok && strings.HasSuffix(info.Path, "/cmd/barnabas") {
		linked = cmp.Or(linked, releaseVersion(info.Main.Version))
	}
	return buildOf(Version, linked, recordedCommit())
}

func recordedCommit() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	commit, dirty := submatch(embeddedCommit, info.Main.Version), ""
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			commit = s.Value[:min(len(s.Value), 12)]
		} else if s.Key == "vcs.modified" && s.Value == "true" {
			dirty = "-dirty"
		}
	}
	return commit + dirty
}

func submatch(re *lazyregexp.Regexp, s string) string {
	if m := re.FindStringSubmatch(s); m != nil {
		return m[1]
	}
	return ""
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version and commit",
		Args:    cobra.NoArgs,
		Example: "  barnabas version -o json",
		RunE: func(*cobra.Command, []string) error {
			if !a.out.IsJSON() {
				_, err := fmt.Fprintln(a.out.Stdout, a.versionLine())
				return err
			}
			version, commit := currentBuild(a.version)
			return a.out.JSON(struct {
				Version string `json:"version"`
				Commit  string `json:"commit,omitempty"`
				Go      string `json:"go"`
				OS      string `json:"os"`
				Arch    string `json:"arch"`
			}{version, commit, runtime.Version(), runtime.GOOS, runtime.GOARCH})
		},
	}
}

func (a *app) versionLine() string {
	version, commit := currentBuild(a.version)
	details := fmt.Sprintf("%s, %s/%s", runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if !strings.Contains(version, commit) {
		details += ", commit " + commit
	}
	return fmt.Sprintf("barnabas %s (%s)", version, details)
}
