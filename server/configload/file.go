package configload

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/barnabas-mq/barnabas/internal/base/textfile"
	"github.com/barnabas-mq/barnabas/internal/cluster/config"
	"github.com/barnabas-mq/barnabas/internal/interop/javaconf"
)

// readFile reads .yaml and .yml as YAML, and everything else as Java properties.
func (rc *rawConfig) readFile(file string) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("cannot read the configuration: %w", err)
	}
	switch strings.ToLower(filepath.Ext(file)) {
	case ".yaml", ".yml":
		err = readYAML(rc.values, data)
	default:
		err = rc.readProperties(data)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

func (rc *rawConfig) readProperties(data []byte) error {
	properties, err := javaconf.Properties(data)
	for _, p := range properties {
		key := config.NormalizeKey(p.Key)
		if earlier, twice := rc.values[key]; twice && earlier != p.Value {
			rc.note(key, fmt.Sprintf("line %d overrides an earlier value", p.Line))
		}
		rc.values[key] = p.Value
	}
	return err
}

func readYAML(into map[string]string, data []byte) error {
	text, err := textfile.DecodeYAML(data)
	if err != nil {
		return err
	}
	decoder := yaml.NewDecoder(strings.NewReader(text))
	for {
		var document yaml.Node
		var content any
		err := decoder.Decode(&document)
		if err == nil {
			err = document.Decode(&content) // rejects cyclic and excessive aliases
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("the file is not valid YAML: %w", err)
		case content == nil:
			continue
		case len(into) > 0:
			return errors.New("the file has more than one YAML document: remove the --- line between them")
		}
		if err := readMapping(into, "", document.Content[0]); err != nil {
			return err
		}
	}
}

// readMapping joins the names of nested mappings with dots: `log: {dirs: [/a, /b]}` is log.dirs=/a,/b.
func readMapping(into map[string]string, prefix string, mapping *yaml.Node) error {
	var entries map[string]yaml.Node
	if mapping.Decode(&entries) != nil { // applies merge keys
		return fmt.Errorf(`line %d: expected "key: value"`, mapping.Line)
	}
	for _, name := range slices.SortedFunc(maps.Keys(entries), func(a, b string) int { return entries[a].Line - entries[b].Line }) {
		key, value := prefix+strings.ToLower(strings.TrimSpace(name)), unalias(new(entries[name]))
		var err error
		switch _, twice := into[key]; {
		case key == prefix:
			err = fmt.Errorf("line %d: the key is empty", value.Line)
		case value.Kind == yaml.MappingNode:
			err = readMapping(into, key+".", value)
		case twice:
			err = fmt.Errorf("line %d: %s is set twice: remove one", value.Line, key)
		case value.ShortTag() == "!!null":
			err = fmt.Errorf("line %d: %s has no value: set one, or remove the key to use the default", value.Line, key)
		default:
			into[key], err = yamlText(key, value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func unalias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// yamlText returns a value as it is written, so that a password such as 012345 stays intact. Only
// integer keys accept YAML's 1_000, 0x10 and 1e6.
func yamlText(key string, value *yaml.Node) (string, error) {
	if value.Kind == yaml.SequenceNode {
		items := make([]string, len(value.Content))
		for i, item := range value.Content {
			if item = unalias(item); item.Kind != yaml.ScalarNode {
				return "", fmt.Errorf("line %d: %s: item %d is not a plain value", item.Line, key, i+1)
			}
			items[i] = item.Value
		}
		return strings.Join(items, ","), nil
	}
	integer := func(k config.Key) bool {
		return k.Name == key && (k.Type == "INT" || k.Type == "LONG" || k.Type == "SHORT")
	}
	var number float64
	if strings.Trim(value.Value, "+-0123456789") != "" && value.Decode(&number) == nil && slices.ContainsFunc(config.Keys(), integer) {
		return strconv.FormatFloat(number, 'f', -1, 64), nil
	}
	return value.Value, nil
}
