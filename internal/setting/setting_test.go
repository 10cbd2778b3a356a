package setting

import (
	"math"
	"slices"
	"strings"
	"testing"
)

func TestDefinitionsAreConsistent(t *testing.T) {
	for _, d := range slices.Concat(Topics(), Groups(), Brokers()) {
		if d.Type == 0 || d.Valid.Check == nil || !strings.HasSuffix(d.Help, ".") {
			t.Errorf("%s needs a type, a rule and a sentence of help", d.Name)
			continue
		}
		rule := d.Valid
		if d.File.Valid != nil { // only the file may be able to name the default
			rule = *d.File.Valid
		}
		if err := rule.Check(d.Default); d.Default != "" && (err != nil || d.Canonical(d.Default) != d.Default) {
			t.Errorf("%s: default %q is invalid or not canonical: %v", d.Name, d.Default, err)
		}
		if d.Type == Int && d.Valid.Max > math.MaxInt32 {
			t.Errorf("%s: the range exceeds the type", d.Name)
		}
		if _, ofBroker := Brokers().Find(d.Name); !ofBroker && (d.ClusterWide || d.Level != 0 || d.HiddenUnlessSet) {
			t.Errorf("%s sets a field that applies only to broker settings", d.Name)
		}
	}
}

func TestKeysAreUnique(t *testing.T) {
	owners := map[string]*Definition{}
	for _, d := range slices.Concat(Topics(), Groups(), Brokers()) {
		keys := []string{d.Name}
		if d.Broker != "" && d != LegacyAssignment { // its broker key has its own definition
			keys = append(keys, d.Broker)
		}
		for _, key := range keys {
			if other := owners[key]; other != nil && other != d {
				t.Errorf("%s and %s both define %s", other.Name, d.Name, key)
			}
			owners[key] = d
		}
	}
}

func TestStoredValues(t *testing.T) {
	for _, c := range []struct {
		d      *Definition
		text   string
		usable bool
	}{
		{RetentionMs, "-1", true}, {RetentionMs, "-2", false}, {RetentionMs, "7d", false},
		{SegmentBytes, "2147483647", true}, {SegmentBytes, "2147483648", false},
		{MaxMessageBytes, "2147483647", true}, // above what the APIs accept
	} {
		if _, usable := c.d.ParseStored(c.text); usable != c.usable {
			t.Errorf("%s=%s: usable is %t", c.d.Name, c.text, usable)
		}
	}
}
