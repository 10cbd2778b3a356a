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
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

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
// Keys and values must be valid text, but comments may hold any bytes.
func Properties(data []byte) (out []Property, err error) {
	text, err := textfile.DecodeUnchecked(data)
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
		if !utf8.ValidString(line) {
			return nil, fmt.Errorf(`%w, or write each character beyond ASCII as an escape such as \u00fc, `+
				"the only form that Kafka reads alike", textfile.NotUTF8(i+1))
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

// PropertiesAsJava returns the entries that Kafka and ZooKeeper find in a file. They read every file as
// ISO-8859-1, so a byte order mark becomes part of a key. It serves only for comparison with Properties.
func PropertiesAsJava(data []byte) ([]Property, error) {
	text, err := charmap.ISO8859_1.NewDecoder().Bytes(data)
	if err != nil {
		return nil, err
	}
	return Properties(text)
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

// Escape writes text for a properties file: a backslash precedes each character of special, and whatever is
// not printable ASCII becomes a Unicode escape.
func Escape(text, special string) string {
	var b strings.Builder
	for _, unit := range utf16.Encode([]rune(text)) {
		switch {
		case unit < ' ' || unit > '~':
			fmt.Fprintf(&b, `\u%04x`, unit)
		case strings.ContainsRune(special, rune(unit)):
			fmt.Fprintf(&b, `\%c`, unit)
		default:
			b.WriteByte(byte(unit))
		}
	}
	return b.String()
}

// Trim is Java's String.trim, which removes only ASCII spaces and control characters.
func Trim(text string) string { return strings.TrimFunc(text, func(r rune) bool { return r <= ' ' }) }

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
