package configload

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

// Kafka and ZooKeeper read their files as ISO-8859-1. If a directory's name has other characters, they keep their
// data under a garbled name, which has one character for each byte in the file. Versions up to 0.11.0 did the
// same if any part of the file was not UTF-8. This file keeps a node from starting empty beside such a directory.

// checkGarbledDirs fails if a configured directory is unused, and a directory of its garbled name exists.
func (rc *rawConfig) checkGarbledDirs() error {
	dirsKey := "log.dirs"
	if rc.get(dirsKey) == "" {
		dirsKey = "log.dir"
	}
	for _, key := range []string{dirsKey, "datadir", "datalogdir"} {
		list, _ := rc.resolve(rc.values[key]) // validation reports a failure
		for written := range strings.SplitSeq(list, ",") {
			dir := strings.TrimSpace(written)
			// Java trims only ASCII, so other spaces are part of its name.
			for _, garbled := range garbledDirs(javaconf.Trim(written)) {
				isListed := slices.ContainsFunc(rc.items(key), func(other string) bool { return sameDir(other, garbled) })
				switch {
				case isListed:
				case isUsed(dir):
					rc.note(key, fmt.Sprintf("%s is not used, but may have data that was written while %s was read as ISO-8859-1", garbled, dir))
				default:
					// The slash protects a final character that counts as a space.
					return fmt.Errorf("%s names %s, which has no data, but %s exists. Kafka and ZooKeeper create such a name, "+
						"because they read their files as ISO-8859-1: to use that directory, write it in the file as %s/, "+
						"or else move it away", key, dir, garbled, javaconf.Escape(garbled, `\`))
				}
			}
		}
	}
	return nil
}

// garbledDirs returns the existing directories whose path is a garbled form of path.
func garbledDirs(path string) []string {
	if !strings.ContainsFunc(path, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return nil
	}
	parent, name := filepath.Dir(filepath.Clean(path)), filepath.Base(path)
	// A name may be intact, for example as part of the server's working directory.
	pattern, err := regexp.Compile("^(?:" + regexp.QuoteMeta(name) + "|" + garbledPattern(name) + ")$")
	if err != nil { // the name is not text, or too long for any directory
		return nil
	}
	parents := garbledDirs(parent)
	if !slices.Contains(parents, parent) {
		parents = append(parents, parent)
	}
	var found []string
	for _, parent := range parents {
		entries, _ := os.ReadDir(parent) // a missing directory has none, and the node reports any other failure
		for _, e := range entries {
			if pattern.MatchString(e.Name()) {
				found = append(found, filepath.Join(parent, e.Name()))
			}
		}
	}
	return found
}

// garbledPattern matches the names that Java makes of name. In the POSIX locale it writes a question mark for
// each character beyond ASCII.
func garbledPattern(name string) string {
	var pattern strings.Builder
	for _, r := range name {
		switch {
		case r < utf8.RuneSelf:
			pattern.WriteString(regexp.QuoteMeta(string(r)))
		case r <= unicode.MaxLatin1:
			encoded := string(r)
			fmt.Fprintf(&pattern, `(?:\x{%x}\x{%x}|\?{1,2})`, encoded[0], encoded[1])
		default: // the file may have been converted from any encoding, such as GBK, since Java read it
			pattern.WriteString(`[\x{80}-\x{ff}?]{1,4}`)
		}
	}
	return pattern.String()
}

// isUsed reports whether dir has more entries than a new file system.
func isUsed(dir string) bool {
	entries, _ := os.ReadDir(dir) // a missing directory has none, and the node reports any other failure
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != "lost+found" })
}

func sameDir(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
