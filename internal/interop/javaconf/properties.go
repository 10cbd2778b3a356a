// Package javaconf parses the configuration formats of Java programs: properties files, JAAS files
// and JVM options.
//
// Providers resolves ${provider:path:key} references in values (KIP-421). Replacement and ToLowerCase
// reproduce the Java string operations that Kafka's principal mapping rules use.
package javaconf

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

// Property is one entry of a properties file.
type Property struct {
	Key, Value string
	Line       int
}

const blanks = " \t\f"

// Properties parses a file by the grammar of java.util.Properties. Entries are in file order; of
// two with one key, Java uses the later. Errors never quote the file, which may hold passwords.
func Properties(data []byte) (out []Property, err error) {
	text, err := textfile.DecodeProperties(data)
	if err != nil {
		return nil, err
	}
	lines := strings.Split(text, "\n")
	// logical collects an entry that continues over several lines, and first is its line number. The added
	// empty line ends an entry whose last line has a trailing backslash.
	var logical []byte
	first := 0
	for i, line := range append(lines, "") {
		line = strings.TrimLeft(line, blanks)
		if len(logical) == 0 {
			if line == "" || line[0] == '#' || line[0] == '!' {
				continue
			}
			first = i + 1
		}
		logical = append(logical, line...)
		if backslashes := len(line) - len(strings.TrimRight(line, `\`)); backslashes%2 == 1 {
			logical = logical[:len(logical)-1]
			continue
		}
		key, value := splitProperty(string(logical))
		key, keyOK := unescape(key)
		value, valueOK := unescape(value)
		if !keyOK || !valueOK {
			return nil, fmt.Errorf(`line %d: \u must be followed by four hexadecimal digits; write a backslash as \\`, first)
		}
		out, logical = append(out, Property{key, value, first}), logical[:0]
	}
	return out, nil
}

// splitProperty and unescape rely on the line not ending in an unpaired backslash.
func splitProperty(line string) (key, value string) {
	end := 0
	for ; end < len(line) && strings.IndexByte("=:"+blanks, line[end]) < 0; end++ {
		if line[end] == '\\' {
			end++
		}
	}
	value = strings.TrimLeft(line[end:], blanks)
	if value != "" && (value[0] == '=' || value[0] == ':') {
		value = strings.TrimLeft(value[1:], blanks)
	}
	return line[:end], value
}

func unescape(text string) (string, bool) {
	var out []uint16
	for in := []rune(text); len(in) > 0; in = in[1:] {
		if in[0] != '\\' {
			out = utf16.AppendRune(out, in[0])
			continue
		}
		in = in[1:]
		switch control := strings.IndexRune("tnrf", in[0]); {
		case control >= 0:
			out = append(out, uint16("\t\n\r\f"[control]))
		case in[0] == 'u':
			unit, err := strconv.ParseUint(string(in[1:min(5, len(in))]), 16, 16)
			if err != nil || len(in) < 5 {
				return "", false
			}
			out, in = append(out, uint16(unit)), in[4:]
		default:
			out = utf16.AppendRune(out, in[0])
		}
	}
	return string(utf16.Decode(out)), true
}

// SystemProperties returns the -Dname=value options of a JVM command line such as KAFKA_OPTS.
func SystemProperties(options string) map[string]string {
	out := map[string]string{}
	for option := range strings.FieldsSeq(options) {
		if property, ok := strings.CutPrefix(strings.Trim(option, `"'`), "-D"); ok {
			name, value, _ := strings.Cut(property, "=")
			out[name] = strings.Trim(value, `"'`)
		}
	}
	return out
}
