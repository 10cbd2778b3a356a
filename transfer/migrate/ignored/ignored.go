// Package ignored finds the lines of a configuration file that Kafka or ZooKeeper ignores, but that a node reads.
//
// A node accepts a key in any case, after any space or byte order mark, and knows the keys of every release and of
// both servers. Kafka and ZooKeeper know only the exact keys of their own release, and skip all others without an
// error. The package does not decide whether a line changes the node's behavior. See docs/dev/design/ignored-lines.md.
package ignored

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

// Line is the last line that sets a key for the node, if the server ignores that line.
type Line struct {
	Number  int
	Key     string // as the node reads it, in lower case
	Written string // the key in the case that the file has
	Value   string
	Reason
	// Applied is the value that the server takes from an earlier line with the key, or nil.
	Applied *string
}

// Reason says why a server ignores a line. The zero value means that it applies the line.
type Reason struct {
	Why string // completes a sentence after "because"
	// NeedsLaterRelease means that a later release of the server would apply the line.
	NeedsLaterRelease bool
}

// Server is a Kafka or a ZooKeeper.
type Server interface {
	reason(entry) Reason
}

// entry is one line in both readings.
type entry struct {
	key        string // as in Line
	node, java javaconf.Property
}

// Find returns the lines of a properties file that the server ignores, in file order.
func Find(file string, server Server) ([]Line, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	properties, err := javaconf.Properties(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	asJava, err := javaconf.PropertiesAsJava(data)
	if err != nil { // no server has started with this form of the file, such as UTF-16
		asJava = properties
	}
	byLine := map[int]javaconf.Property{}
	for _, p := range asJava {
		byLine[p.Line] = p
	}
	var lines []Line
	applied := map[string]*string{}
	for _, p := range properties {
		key := config.NormalizeKey(p.Key)
		lines = slices.DeleteFunc(lines, func(earlier Line) bool { return earlier.Key == key })
		reason := server.reason(entry{key, p, byLine[p.Line]})
		if reason.Why == "" {
			applied[key] = new(p.Value)
		} else {
			lines = append(lines, Line{
				Number: p.Line, Key: key, Written: strings.TrimSpace(p.Key), Value: p.Value, Reason: reason, Applied: applied[key],
			})
		}
	}
	return lines, nil
}

// Undo replaces the line's value in values with the one that the server applies.
func (l Line) Undo(values map[string]string) {
	if l.Applied == nil {
		delete(values, l.Key)
	} else {
		values[l.Key] = *l.Applied
	}
}

// latin1Mark is a byte order mark in UTF-8, read as ISO-8859-1.
const latin1Mark = "\u00ef\u00bb\u00bf"

// misspelling explains why Java does not read the entry's key as want.
func (e entry) misspelling(want string) Reason {
	switch {
	case strings.HasPrefix(e.java.Key, latin1Mark):
		return Reason{Why: "it begins with a byte order mark"}
	case strings.TrimSpace(e.node.Key) != e.node.Key:
		return Reason{Why: fmt.Sprintf("a special space is part of its key, %+q", e.node.Key)}
	}
	return Reason{Why: "it knows the key only as " + want}
}
