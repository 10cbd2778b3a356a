package state

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"iter"
	"net/url"
	"slices"
	"strings"
)

// Kafka responses carry the names and values of some znodes: configurations, ACLs, delegation tokens, and the members
// and topics of groups. Proposers and the migration keep strings above MaxText out of them. Apply does not repeat
// these checks, and earlier releases did not make them, so the metadata may still have such strings.

const tokensDir = "/delegation_token/tokens/"

// CheckZnodeName returns an error if a name in path is too long for the Kafka responses that list it.
func CheckZnodeName(path string) error {
	if len(path) <= MaxText {
		return nil
	}
	for _, name := range listedNames(path) {
		if len(name) > MaxText {
			return tooLong(name)
		}
	}
	return nil
}

// listedNames returns the names in path as Kafka responses show them.
func listedNames(path string) []string {
	parts := strings.Split(path, "/")[1:]
	switch p := ParsePath(path); {
	case p.Kind == PathConfig:
		for i := range parts {
			parts[i] = unescaped(parts[i])
		}
		return parts
	case p.Kind == PathMember:
		return []string{p.Name}
	case p.Kind == PathGroupDir, p.Kind == PathOwner, p.Kind == PathOffset:
		return []string{p.Topic}
	case strings.HasPrefix(path, tokensDir):
		return parts
	case HoldsACLs(path):
		// The name follows the resource type, which is the first capitalized part, and may contain slashes.
		typ := slices.IndexFunc(parts, func(part string) bool { return part != strings.ToLower(part) })
		name := strings.Join(parts[typ+1:], "/")
		if slices.Contains(parts[:typ+1], "escaped") {
			name = unescaped(name)
		}
		return []string{name}
	}
	return nil
}

// unescaped decodes a percent-encoded name, and returns any other name as it is.
func unescaped(name string) string {
	if decoded, err := url.PathUnescape(name); err == nil {
		return decoded
	}
	return name
}

// CheckZnodeData returns an error if the JSON for the znode at path has a string that is too long for the Kafka
// responses that list it. Strings that the znode's stored data has too are accepted, because tools write back the
// whole document when they change a part. stored is called only if data has a long string.
func CheckZnodeData(path string, data []byte, stored func() []byte) error {
	const expansion = 3 // an invalid byte is decoded as U+FFFD
	if len(data) <= MaxText/expansion {
		return nil
	}
	if ParsePath(path).Kind != PathConfig && !HoldsACLs(path) && !strings.HasPrefix(path, tokensDir) {
		return nil
	}
	found := slices.Collect(longStrings(data))
	if len(found) == 0 {
		return nil
	}
	accepted := slices.Collect(longStrings(stored()))
	for _, s := range found {
		if !slices.Contains(accepted, s) {
			return tooLong(s)
		}
	}
	return nil
}

// longStrings yields the keys and values above MaxText in a JSON document, up to its first syntax error.
func longStrings(data []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		in := jsontext.NewDecoder(bytes.NewReader(data), jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))
		for {
			token, err := in.ReadToken()
			if err != nil {
				return
			}
			if s := token.String(); len(s) > MaxText && !yield(s) {
				return
			}
		}
	}
}

func tooLong(s string) error {
	return fmt.Errorf("%q has %d bytes, but Kafka clients can read only names and values of up to %d", clip(s, 40), len(s), MaxText)
}
