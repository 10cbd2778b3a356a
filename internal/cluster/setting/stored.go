package setting

import (
	"strconv"
	"strings"
)

// A value in the metadata may never have been validated, because znode writes and migrations also
// store settings.

// Usable reports whether a stored value takes effect. As in Kafka, one that does not is ignored.
func (d *Definition) Usable(text string) bool {
	if d.Type == List { // its unknown items are ignored; the default cleanup.policy would delete records
		return true
	}
	text = d.Canonical(text)
	// A value is usable if the configuration APIs or the file would accept it, or if StoredMax allows it.
	return d.Valid.Check(text) == nil || d.File.Valid != nil && d.File.Valid.Check(text) == nil || d.capped(text)
}

// capped reports whether a canonical value is used as Valid.Max.
func (d *Definition) capped(text string) bool {
	n, err := strconv.ParseInt(text, 10, 64)
	return err == nil && d.StoredMax != 0 && n > d.Valid.Max && n <= d.StoredMax
}

// stored looks up a key of a topic's, a broker's or the cluster-wide dynamic configuration.
func stored(in Source, key string) (*Definition, bool) {
	if in == FromTopic {
		return topics.Find(key)
	}
	return Dynamic(key)
}

// Ignored reports whether Sources never returns a value that is stored in a topic's, a broker's or
// the cluster-wide dynamic configuration.
func Ignored(in Source, key, text string) bool {
	d, ok := stored(in, key)
	return !ok || d.ClusterWide && in == FromBroker || !d.Usable(text)
}

// WhyNotInForce explains why such a stored value does not take effect as written, or returns "".
func WhyNotInForce(in Source, key, text string) string {
	switch d, ok := stored(in, key); {
	case !ok && in == FromTopic:
		return "the key is unknown"
	case !ok:
		return "the key is not dynamic; if it is needed, set it in the configuration file"
	case d.ClusterWide && in == FromBroker:
		return "the setting is cluster-wide; set it as the default for all brokers"
	case !d.Usable(text):
		return "the value is invalid: " + d.Valid.Check(d.Canonical(text)).Error()
	case d.capped(d.Canonical(text)):
		return "the value is limited to " + strconv.FormatInt(d.Valid.Max, 10)
	case !d.HasEffect() && d.Canonical(text) != d.Default:
		return strings.TrimSuffix(strings.TrimPrefix(d.Help, NoEffect), ".")
	}
	return ""
}
