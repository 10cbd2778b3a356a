// Package jmxrules reads the configuration file of Prometheus's jmx_exporter agent, and translates
// MBeans into series as that agent does. It knows nothing about Kafka or a node.
//
// An attribute is one value of an MBean. Its subject is the text that a rule's pattern matches:
// "domain<key=value, ...><>attribute: value". The first rule that matches gives the attribute's translation:
// a series with a name and labels, or none. A family is the series with one name.
//
// Parse reads the file. A Translator applies it at each scrape (scrape.go), and reuses a translation for as
// long as the attribute's value cannot have changed it (rule.go).
package jmxrules

import (
	"fmt"
	"log/slog"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

// Limits of a rules file. The first scrape tries every rule on every attribute.
const (
	maxFileMiB = 2
	maxRules   = 5000
)

// File is a parsed rules file. It is immutable.
type File struct {
	Access Access
	// Unsupported lists the sections of the file that have no effect here.
	Unsupported []string

	version         Version
	lowercaseNames  bool
	lowercaseLabels bool
	inferCounters   bool
	filter          filter
	rules           []rule
}

// document is the YAML form of File. Like the agent, it ignores unknown keys.
type document struct {
	LowercaseNames    bool                `yaml:"lowercaseOutputName"`
	LowercaseLabels   bool                `yaml:"lowercaseOutputLabelNames"`
	InferCounters     bool                `yaml:"inferCounterTypeFromName"`
	Include           []string            `yaml:"includeObjectNames"`
	Exclude           []string            `yaml:"excludeObjectNames"`
	OldInclude        []string            `yaml:"whitelistObjectNames"`
	OldExclude        []string            `yaml:"blacklistObjectNames"`
	IncludeAttributes map[string][]string `yaml:"includeObjectNameAttributes"`
	ExcludeAttributes map[string][]string `yaml:"excludeObjectNameAttributes"`
	Rules             []ruleDocument      `yaml:"rules"`
	HTTPServer        any                 `yaml:"httpServer"`
	Other             map[string]any      `yaml:",inline"`
}

// Check returns nil if a node can serve the rules file at path in place of the given agent version.
func Check(path, version string) error {
	text, err := Read(path)
	if err != nil {
		return err
	}
	file, err := Parse(text, version)
	if err == nil {
		_, err = file.Access.TLS(slog.New(slog.DiscardHandler))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// Read returns the text of a rules file. An empty path stands for an empty file.
func Read(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	text, err := textfile.ReadLimited(path, maxFileMiB, textfile.DecodeYAML)
	if err != nil {
		return "", fmt.Errorf("%w: make the file readable, or correct barnabas.jmx.exporter.rules", err)
	}
	return text, nil
}

// Parse interprets a rules file as the given agent version does.
func Parse(text, version string) (*File, error) {
	doc, err := decode(text)
	if err != nil {
		return nil, fmt.Errorf("%w: correct the syntax", err)
	}
	f := &File{lowercaseNames: doc.LowercaseNames, lowercaseLabels: doc.LowercaseLabels}
	f.version, err = ParseVersion(version)
	if err != nil {
		return nil, err
	}
	f.inferCounters = doc.InferCounters && f.version.atLeast(1, 4)
	f.Access, err = parseAccess(doc.HTTPServer)
	if err != nil {
		return nil, err
	}
	f.filter, err = newFilter(doc, f.version)
	if err != nil {
		return nil, err
	}
	if len(doc.Rules) > maxRules {
		return nil, fmt.Errorf("it has %d rules, and the limit is %d: combine or remove some", len(doc.Rules), maxRules)
	}
	if doc.Rules == nil { // unlike an empty list, this selects the default format
		doc.Rules = []ruleDocument{{}}
	}
	for i, d := range doc.Rules {
		r, err := newRule(d, f.version)
		if err != nil {
			return nil, fmt.Errorf("rule %d: %w: correct or remove the rule", i+1, err)
		}
		f.rules = append(f.rules, r)
	}
	for _, section := range []string{"metricCustomizers", "openTelemetry"} {
		_, present := doc.Other[section]
		if present {
			f.Unsupported = append(f.Unsupported, section)
		}
	}
	return f, nil
}

func decode(text string) (*document, error) {
	var root yaml.Node
	err := yaml.Unmarshal([]byte(text), &root)
	if err != nil {
		return nil, err
	}
	dropRepeatedKeys(&root)
	doc := new(document)
	return doc, root.Decode(doc)
}

// dropRepeatedKeys keeps the last value of each key, as the agent's YAML parser does.
func dropRepeatedKeys(n *yaml.Node) {
	for _, child := range n.Content {
		dropRepeatedKeys(child)
	}
	if n.Kind != yaml.MappingNode {
		return
	}
	seen := map[string]bool{}
	for i := len(n.Content) - 2; i >= 0; i -= 2 {
		key := n.Content[i].Value
		if seen[key] {
			n.Content = slices.Delete(n.Content, i, i+2)
		}
		seen[key] = true
	}
}
