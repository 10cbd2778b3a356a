package jmxrules

import (
	"archive/zip"
	"cmp"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
)

// defaultVersion is assumed for an unknown agent.
const defaultVersion = "0.20.0"

// Version is a release of the agent.
type Version struct{ major, minor int }

// ParseVersion parses a version such as 0.20.0. The empty string selects the default.
func ParseVersion(text string) (Version, error) {
	var v Version
	_, err := fmt.Sscanf(cmp.Or(text, defaultVersion), "%d.%d", &v.major, &v.minor)
	if err != nil {
		return v, fmt.Errorf("%q is not a version of jmx_exporter: set barnabas.jmx.exporter.version to one such as %s", text, defaultVersion)
	}
	return v, nil
}

func (v Version) atLeast(major, minor int) bool {
	return v.major > major || v.major == major && v.minor >= minor
}

var (
	versionInJar  = lazyregexp.New(`(?m)^(?:version=|Implementation-Version: )(\d+\.\d+(?:\.\d+)?)`)
	versionInName = lazyregexp.New(`\d+\.\d+(?:\.\d+)?`)
)

// AgentVersion returns the version of the agent's jar, from its contents or else from its name.
// It returns "" if neither has one.
func AgentVersion(jarPath string) string {
	fromName := versionInName.FindString(filepath.Base(jarPath))
	jar, err := zip.OpenReader(jarPath)
	if err != nil {
		return fromName
	}
	defer jar.Close()
	for _, name := range []string{"META-INF/maven/io.prometheus.jmx/collector/pom.properties", "META-INF/MANIFEST.MF"} {
		text, _ := fs.ReadFile(jar, name) // either may be missing
		found := versionInJar.FindSubmatch(text)
		if found != nil {
			return string(found[1])
		}
	}
	return fromName
}
