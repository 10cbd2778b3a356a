// Package takeover describes the part of a Kafka or ZooKeeper server's configuration that is not in
// its configuration file: arguments, system properties, variables and the working directory. A
// migration reads it from the running process and stores it, and the node applies it at every start.
//
// JVM is a parsed command line, and State is what the node applies. A pointer file leads from a
// configuration file to directories that it does not name. See docs/dev/design/migration.md.
package takeover

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

// State is what a node takes over from the server that it replaces. The zero value changes nothing.
type State struct {
	// JVM is the server's process when it was last inspected, or the zero value if it never was.
	JVM JVM `json:"jvm,omitzero"`
	// JAAS is the absolute path of the server's JAAS file.
	JAAS string `json:"jaas,omitempty"`
	// Variables are those of the server's environment that config providers read.
	Variables map[string]string `json:"variables,omitempty"`
	// Overrides take precedence over the configuration file. They are stored in OverridesFile, which
	// the operator may edit.
	Overrides     map[string]string `json:"-"`
	OverridesFile string            `json:"-"`
}

// Of returns the state of a running server whose configuration file has these values.
func Of(j JVM, file map[string]string) State {
	s := State{JVM: j, JAAS: j.JAAS(), Overrides: map[string]string{}, Variables: map[string]string{}}
	maps.Copy(s.Overrides, j.Overrides)
	_, err := os.Stat(s.JAAS)
	if errors.Is(err, fs.ErrNotExist) { // a server without SASL may never have opened it
		s.JAAS = ""
	}
	values := map[string]string{}
	maps.Copy(values, file)
	maps.Copy(values, j.Overrides)
	for _, value := range values {
		for _, text := range reference.FindAllString(value, -1) {
			name := variableOf(text, values)
			content, set := j.environment[name]
			if set && name != "" {
				s.Variables[name] = content
			}
		}
	}
	return s
}

// Empty reports whether the state changes nothing.
func (s State) Empty() bool { return !s.JVM.Known() && len(s.Overrides) == 0 }

// reference matches ${provider:key} and ${provider:path:key}.
var reference = lazyregexp.New(`\$\{([^}:]*):(?:([^}:]*):)?([^}]*)\}`)

// placeholder also matches a ${...} that names no provider.
var placeholder = lazyregexp.New(`\$\{[^}]*\}`)

func providerClass(name string, values map[string]string) string {
	return strings.TrimSpace(values["config.providers."+strings.ToLower(name)+".class"])
}

// variableOf returns the environment variable that a reference reads, or "".
func variableOf(text string, values map[string]string) string {
	m := reference.FindStringSubmatch(text)
	if m == nil || !strings.HasSuffix(providerClass(m[1], values), "EnvVarConfigProvider") {
		return ""
	}
	return m[3]
}

// Resolve is javaconf.Providers.Resolve, with the server's value for each variable that this process lacks.
func (s State) Resolve(values map[string]string, value string) (resolved string, failure error) {
	providers := javaconf.Providers(values)
	if len(s.Variables) == 0 {
		return providers.Resolve(value)
	}
	resolved = placeholder.ReplaceAllStringFunc(value, func(text string) string {
		name := variableOf(text, values)
		stored, isStored := s.Variables[name]
		_, isSet := os.LookupEnv(name)
		if isStored && !isSet {
			return stored
		}
		text, err := providers.Resolve(text)
		failure = errors.Join(failure, err)
		return text
	})
	return resolved, failure
}

const overridesHeader = `# The --override arguments that Kafka ran with. They take precedence over the configuration file.
# To change one after the migration, edit its line or move it to that file, and restart the node.
# Before that, pass --override to "barnabas migrate prepare", which rewrites this file.
`

// FormatOverrides returns the content of OverridesFile, in the format of java.util.Properties.
func (s State) FormatOverrides() []byte {
	text := []byte(overridesHeader)
	for _, key := range slices.Sorted(maps.Keys(s.Overrides)) {
		text = fmt.Appendf(text, "%s=%s\n", javaconf.Escape(key, `\ =:#!`), javaconf.Escape(s.Overrides[key], `\`))
	}
	return text
}
