package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/javaconf"
)

const providerPackage = "org.apache.kafka.common.config.provider."

var reference = regexp.MustCompile(`\$\{[^}]*\}`)

// resolve replaces each ${provider:key} and ${provider:path:key} in a value (KIP-421).
func (g *gathered) resolve(value string) (resolved string, err error) {
	resolved = reference.ReplaceAllStringFunc(value, func(text string) string {
		name, rest, ok := strings.Cut(text[2:len(text)-1], ":")
		if !ok {
			err = errors.New("${...} is not expanded without a provider: write the value itself, or ${env:NAME} with config.providers")
			return ""
		}
		path, key, ok := strings.Cut(rest, ":")
		if !ok {
			path, key = "", rest
		}
		provided, failure := g.provide(strings.ToLower(name), path, key)
		if failure != nil {
			err = fmt.Errorf("config provider %s: %w", name, failure)
		}
		return provided
	})
	return resolved, err
}

func (g *gathered) provide(name, path, key string) (string, error) {
	option := func(suffix string) string { return strings.TrimSpace(g.values["config.providers."+name+"."+suffix]) }
	if !anyItem(g.values["config.providers"], func(listed string) bool { return strings.EqualFold(listed, name) }) {
		return "", errors.New("it is not listed in config.providers")
	}
	if allowed := option("param.allowed.paths"); allowed != "" && !anyItem(allowed, func(dir string) bool { return pathWithin(path, dir) }) {
		return "", fmt.Errorf("%s is outside param.allowed.paths", path)
	}
	switch class := option("class"); class {
	case providerPackage + "EnvVarConfigProvider", "io.strimzi.kafka.EnvVarConfigProvider":
		return provideVariable(key, cmp.Or(option("param.allowlist.pattern"), ".*"))
	case providerPackage + "FileConfigProvider":
		return provideProperty(path, key)
	case providerPackage + "DirectoryConfigProvider":
		if key != filepath.Base(key) {
			return "", fmt.Errorf("%q is not a file name", key)
		}
		content, err := os.ReadFile(filepath.Join(path, key))
		return string(content), err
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
	properties, err := javaconf.Properties(data)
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
