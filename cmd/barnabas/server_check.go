package main

import (
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/cluster/setting"
	"github.com/barnabas-mq/barnabas/internal/interop/jmxrules"
)

// hiddenValue stands for a secret in the output of `server --check`.
const hiddenValue = "(hidden)"

// printCheck reports a valid configuration, with its values as key=value lines.
func printCheck(out io.Writer, c config.Config) error {
	if jmx := c.JMXExporter; jmx.Listen != "" {
		if err := jmxrules.Check(jmx.Rules, jmx.Version); err != nil {
			return fmt.Errorf("the node would start, but keep its jmx_exporter port closed: %w", err)
		}
	}
	values := understoodValues(c)
	var text strings.Builder
	text.WriteString("the configuration is valid\n\n")
	for _, key := range slices.Sorted(maps.Keys(values)) {
		value := hideEmbeddedSecrets(values[key])
		if strings.ContainsFunc(value, unicode.IsControl) { // such as the tab in C:\temp
			value = strconv.Quote(value)
		}
		fmt.Fprintf(&text, "%s=%s\n", key, value)
	}
	_, err := io.WriteString(out, text.String())
	return err
}

// understoodValues returns the value in force of each supported key that was given. The node's addresses and
// directories are always included, because several keys and the host name contribute to them.
func understoodValues(c config.Config) map[string]string {
	values := map[string]string{}
	for _, s := range c.Settings {
		if s.Given {
			values[s.Name] = valueInForce(c, s)
		}
	}
	for key, value := range map[string]string{
		"log.dirs":                    strings.Join(c.DataDirs, ","),
		"listeners":                   joinListeners(c.Listeners),
		"advertised.listeners":        joinListeners(c.Advertised),
		"cluster.listener":            c.ClusterListen,
		"cluster.advertised.listener": c.ClusterAdvertise,
		"zookeeper.listener":          c.ZooKeeperListen,
		"zookeeper.chroots":           strings.Join(c.ZooKeeperChroots, ","),
		"admin.listener":              c.AdminListen,
	} {
		if value != "" {
			values[key] = value
		}
	}
	return values
}

// valueInForce returns the value of a key in the key's own unit, unless it is secret.
func valueInForce(c config.Config, s config.Setting) string {
	const accessKeyID = "object.storage.access.key.id" // DescribeConfigs shows it, but it is half of a credential
	if s.Sensitive || s.Name == accessKeyID {
		return hiddenValue
	}
	d, isCoarse := coarseDurations(c)[s.Name]
	overflows := d == math.MaxInt64
	switch {
	case !isCoarse, overflows:
		return s.Value
	case d == config.Unlimited:
		return "-1"
	case strings.HasSuffix(s.Name, ".hours"):
		return strconv.FormatFloat(d.Hours(), 'f', -1, 64)
	}
	return strconv.FormatFloat(d.Minutes(), 'f', -1, 64)
}

// coarseDurations returns the durations in force for the keys in minutes or hours. Setting.Value is not enough
// for those: it rounds 30m down to 0 hours, and does not show that a key in a finer unit takes precedence.
func coarseDurations(c config.Config) map[string]time.Duration {
	byKey := map[string]time.Duration{"offsets.retention.minutes": c.Groups.OffsetsRetention}
	for definition, d := range map[*setting.Definition]time.Duration{
		setting.RetentionMs:     c.Log.RetentionTime,
		setting.SegmentMs:       c.Log.RollAfter,
		setting.SegmentJitterMs: c.Log.RollJitter,
	} {
		for _, synonym := range definition.File.Coarser {
			byKey[synonym.Name] = d
		}
	}
	return byKey
}

func joinListeners(listeners []config.Listener) string {
	names := make([]string, len(listeners))
	for i, l := range listeners {
		names[i] = l.String()
	}
	return strings.Join(names, ",")
}

// embeddedSecrets match a secret in the value of a key that is not secret itself. Their two groups are the
// text before and after it.
var embeddedSecrets = []*lazyregexp.Regexp{
	// Another setting, which a stray backslash or a missing line break has joined to this value.
	lazyregexp.New(`(?is)([a-z]\.[a-z]+\s*=|(?:password|secret|token)\s*(?:=|:\s)).*()`),
	// A login module or a key, in place of the name of its file.
	lazyregexp.New(`(?s)(LoginModule\s|-----BEGIN ).*()`),
	// The user, password, query and fragment of a URL.
	lazyregexp.New(`(://)\S*(@)`),
	lazyregexp.New(`(https?://[^?#\s]*[?#])\S*()`),
}

func hideEmbeddedSecrets(value string) string {
	for _, secret := range embeddedSecrets {
		value = secret.ReplaceAllString(value, "${1}"+hiddenValue+"${2}")
	}
	return value
}
