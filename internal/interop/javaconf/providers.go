package javaconf

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

const providerPackage = "org.apache.kafka.common.config.provider."

var (
	placeholder       = lazyregexp.New(`\$\{[^}]*\}`)
	providerReference = lazyregexp.New(`\$\{([^}:]*):(?:([^}:]*):)?([^}]*)\}`)
)

// Providers holds the settings that start with config.providers, by lower-case key. They resolve
// ${provider:key} and ${provider:path:key} in values (KIP-421).
type Providers map[string]string

// IsProviderKey reports whether a setting belongs in Providers.
func IsProviderKey(key string) bool { return strings.HasPrefix(key+".", "config.providers.") }

// ProvidersOf returns the providers that the settings declare, or nil.
func ProvidersOf(settings map[string]string) (p Providers) {
	for key, value := range settings {
		if IsProviderKey(key) {
			if p == nil {
				p = Providers{}
			}
			p[strings.ToLower(key)] = value
		}
	}
	return p
}

// Resolve replaces all references, and rejects any other ${...}.
func (p Providers) Resolve(value string) (string, error) {
	if placeholder.MatchString(providerReference.ReplaceAllString(value, " ")) {
		return "", errors.New("${...} is not expanded without a provider: write the value itself, or ${env:NAME} with config.providers")
	}
	return p.replace(value, func(string) (bool, error) { return true, nil })
}

// ResolveDeclared leaves references to undeclared providers in place, as Kafka's clients do.
func (p Providers) ResolveDeclared(value string) (string, error) {
	return p.replace(value, func(name string) (bool, error) { return p.lists(name), nil })
}

// HasUndeclared reports whether ResolveDeclared would leave a reference in place.
func (p Providers) HasUndeclared(value string) bool {
	return slices.ContainsFunc(providerReference.FindAllStringSubmatch(value, -1), func(m []string) bool { return !p.lists(m[1]) })
}

// ResolveRestricted is for values that arrive over the network. It uses only providers with an
// allowlist, because others would disclose any file or variable of this process.
func (p Providers) ResolveRestricted(value string) (string, error) {
	return p.replace(value, func(name string) (bool, error) {
		allowlist := "param.allowed.paths"
		if strings.HasSuffix(p.option(name, "class"), "EnvVarConfigProvider") {
			allowlist = "param.allowlist.pattern"
		}
		if p.lists(name) && p.option(name, allowlist) == "" {
			return false, fmt.Errorf("set config.providers.%s.%s on every node to limit what it may read", name, allowlist)
		}
		return true, nil
	})
}

// Files returns the files that Resolve reads for value.
func (p Providers) Files(value string) (files []string) {
	for _, m := range providerReference.FindAllStringSubmatch(value, -1) {
		switch name, path, key := m[1], m[2], m[3]; p.option(name, "class") {
		case providerPackage + "FileConfigProvider":
			files = append(files, path)
		case providerPackage + "DirectoryConfigProvider":
			files = append(files, filepath.Join(path, key))
		}
	}
	return files
}

// replace resolves the references to the providers that use selects.
func (p Providers) replace(value string, use func(name string) (bool, error)) (resolved string, failure error) {
	resolved = providerReference.ReplaceAllStringFunc(value, func(text string) string {
		m := providerReference.FindStringSubmatch(text)
		selected, err := use(m[1])
		if selected {
			text, err = p.provide(m[1], m[2], m[3])
		}
		if err != nil {
			failure = fmt.Errorf("config provider %s: %w", m[1], err)
		}
		return text
	})
	return resolved, failure
}

func (p Providers) lists(name string) bool {
	return anyItem(p["config.providers"], func(listed string) bool { return listed != "" && strings.EqualFold(listed, name) })
}

func (p Providers) option(name, suffix string) string {
	return strings.TrimSpace(p["config.providers."+strings.ToLower(name)+"."+suffix])
}

func (p Providers) provide(name, path, key string) (string, error) {
	if !p.lists(name) {
		return "", errors.New("it is not listed in config.providers")
	}
	if allowed := p.option(name, "param.allowed.paths"); allowed != "" && !anyItem(allowed, func(dir string) bool { return pathWithin(path, dir) }) {
		return "", fmt.Errorf("%s is outside param.allowed.paths", path)
	}
	switch class := p.option(name, "class"); class {
	case providerPackage + "EnvVarConfigProvider", "io.strimzi.kafka.EnvVarConfigProvider":
		return provideVariable(key, cmp.Or(p.option(name, "param.allowlist.pattern"), ".*"))
	case providerPackage + "FileConfigProvider":
		return provideProperty(path, key)
	case providerPackage + "DirectoryConfigProvider":
		if key != filepath.Base(key) {
			return "", fmt.Errorf("%q is not a file name", key)
		}
		return textfile.ReadSecret(filepath.Join(path, key))
	default:
		return "", fmt.Errorf("class %q is not supported: use %sEnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider", class, providerPackage)
	}
}

// anyItem reports whether an item of a comma-separated list matches.
func anyItem(list string, matches func(string) bool) bool {
	return slices.ContainsFunc(strings.Split(list, ","), func(item string) bool { return matches(strings.TrimSpace(item)) })
}

func pathWithin(path, dir string) bool {
	relative, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(relative)
}

func provideVariable(name, pattern string) (string, error) {
	allowed, err := regexp.MatchString("^(?:"+pattern+")$", name)
	value, set := os.LookupEnv(name)
	switch {
	case err != nil:
		return "", fmt.Errorf("param.allowlist.pattern: %w", err)
	case !allowed:
		return "", fmt.Errorf("%s does not match param.allowlist.pattern", name)
	case !set:
		return "", fmt.Errorf("the environment variable %s is not set", name)
	}
	return value, nil
}

func provideProperty(file, key string) (string, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	properties, err := Properties(data)
	if err != nil {
		return "", fmt.Errorf("%s: %w", file, err)
	}
	for _, p := range slices.Backward(properties) {
		if p.Key == key {
			return p.Value, nil
		}
	}
	return "", fmt.Errorf("%s has no key %s", file, key)
}
