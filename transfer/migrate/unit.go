package migrate

import (
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

// DefaultUnit is the systemd unit that the packages install.
const DefaultUnit = "barnabas.service"

// unitDirs are searched for systemd units, in rising precedence.
var unitDirs = []string{
	"/lib/systemd/system",
	"/usr/lib/systemd/system",
	"/usr/local/lib/systemd/system",
	"/run/systemd/system",
	"/etc/systemd/system",
}

// unit has the values that a systemd unit and its drop-ins assign to each directive.
type unit map[string][]string

// packagedUnit has the directives of the packaged barnabas.service that restrict paths.
var packagedUnit = unit{"ProtectHome": {"yes"}, "ProtectSystem": {"full"}}

// readUnit returns nil if the unit is not installed.
func readUnit(dirs []string, name string) (unit, error) {
	files := map[string]string{} // by the name of the drop-in; the unit itself sorts first
	for _, dir := range dirs {
		if path := filepath.Join(dir, name); exists(path) {
			files[""] = path
		}
		dropIns, _ := filepath.Glob(filepath.Join(dir, name+".d", "*.conf")) // an invalid name matches nothing
		for _, path := range dropIns {
			files[filepath.Base(path)] = path
		}
	}
	if files[""] == "" {
		return nil, nil
	}
	u := unit{}
	for _, key := range slices.Sorted(maps.Keys(files)) {
		text, err := textfile.ReadCommented(files[key], unitComment)
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", " ")) {
			key, value, _ := strings.Cut(line, "=")
			key = strings.TrimSpace(key)
			value = strings.TrimSpace(value)
			if value == "" { // an empty assignment resets the directive
				delete(u, key)
			} else {
				u[key] = append(u[key], value)
			}
		}
	}
	return u, nil
}

func (u unit) last(key string) string {
	if values := u[key]; len(values) > 0 {
		return values[len(values)-1]
	}
	return ""
}

func (u unit) enabled(key string) bool {
	return !slices.Contains([]string{"", "no", "false", "off", "0"}, u.last(key))
}

var unitComment = lazyregexp.New(`(?m)^[ \t]*([#;].*)`)

var unitWord = lazyregexp.New(`"(?:\\.|[^"\\])*"|\S+`)

// words returns the items of a directive that is a list.
func (u unit) words(key string) []string {
	words := unitWord.FindAllString(strings.Join(u[key], " "), -1)
	for i, word := range words {
		if plain, err := strconv.Unquote(word); err == nil {
			word = plain
		}
		words[i] = strings.ReplaceAll(strings.TrimLeft(word, "-+"), "%%", "%")
	}
	return words
}

func quoteWord(word string) string {
	word = strings.ReplaceAll(word, "%", "%%")
	if strings.ContainsAny(word, " \t\n\"'\\;") {
		return strconv.Quote(word)
	}
	return word
}

func under(path string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		return strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
	})
}

// protectsSystemPath reports whether ProtectSystem makes a path read-only.
func (u unit) protectsSystemPath(path string) bool {
	switch u.last("ProtectSystem") {
	case "strict":
		return true
	case "full":
		return under(path, "/usr", "/boot", "/efi", "/etc")
	}
	return u.enabled("ProtectSystem") && under(path, "/usr", "/boot", "/efi")
}

// lacks returns the directives that the unit needs to reach a path.
func (u unit) lacks(path string, write bool) (directives []string) {
	boundWritable := under(path, u.words("BindPaths")...)
	boundReadOnly := under(path, u.words("BindReadOnlyPaths")...)
	if boundWritable || (boundReadOnly && !write) {
		return nil
	}
	home := u.enabled("ProtectHome") && under(path, "/home", "/root", "/run/user")
	system := u.protectsSystemPath(path)
	writable := under(path, append(u.words("ReadWritePaths"), u.words("ReadWriteDirectories")...)...)
	for directive, needed := range map[string]bool{
		"PrivateTmp=no":                     u.enabled("PrivateTmp") && under(path, "/tmp", "/var/tmp"),
		"RemoveIPC=no":                      u.enabled("RemoveIPC") && under(path, "/dev/shm"),
		"ProtectHome=read-only":             home && u.last("ProtectHome") != "read-only",
		"ReadWritePaths=" + quoteWord(path): write && (home || system) && !writable,
	} {
		if needed {
			directives = append(directives, directive)
		}
	}
	slices.Sort(directives)
	return directives
}
