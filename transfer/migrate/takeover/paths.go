package takeover

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

// DirectoryKeys name the directories that hold a migration's state, in falling precedence.
var DirectoryKeys = []string{"log.dirs", "log.dir", "datadir"}

// Path returns the file that a path means to the server. It leaves references to config providers alone.
func (j JVM) Path(path string) string {
	if path == "" || !j.Known() || filepath.IsAbs(path) || strings.HasPrefix(path, "${") {
		return path
	}
	return filepath.Join(j.Dir, path)
}

// MakeAbsolute rewrites the relative paths in Kafka's and ZooKeeper's settings, so that they no
// longer depend on the working directory.
func (j JVM) MakeAbsolute(values map[string]string) {
	if !j.Known() {
		return
	}
	for key, value := range values {
		value = reference.ReplaceAllStringFunc(value, func(text string) string {
			// The groups of ${provider:path:key} are m[1] to m[3]. A reference without a path, or to an
			// environment variable, names no file.
			m := reference.FindStringSubmatch(text)
			if m[2] == "" || variableOf(text, values) != "" {
				return text
			}
			return "${" + m[1] + ":" + j.Path(m[2]) + ":" + m[3] + "}"
		})
		switch {
		case slices.Contains(DirectoryKeys, key), strings.HasSuffix(key, ".param.allowed.paths"):
			paths := strings.Split(value, ",")
			for i, path := range paths {
				paths[i] = j.Path(javaconf.Trim(path))
			}
			value = strings.Join(paths, ",")
		case key == "datalogdir", strings.HasSuffix(key, "store.location"):
			value = j.Path(strings.TrimSpace(value))
		case strings.HasSuffix(key, "sasl.jaas.config"):
			value = j.AbsoluteLogin(value)
		}
		values[key] = value
	}
}

// fileOption matches an option of a login module that names a file.
var fileOption = lazyregexp.New(`(\s(?:keyTab|ssl\.truststore\.location)\s*=\s*)(?:"([^"]*)"|([^\s;"']+))`)

// AbsoluteLogin is MakeAbsolute for JAAS login modules.
func (j JVM) AbsoluteLogin(modules string) string {
	if !j.Known() {
		return modules
	}
	return fileOption.ReplaceAllStringFunc(modules, func(option string) string {
		m := fileOption.FindStringSubmatch(option)
		return m[1] + `"` + j.Path(m[2]+m[3]) + `"`
	})
}
