package javaconf

import (
	"strings"
	"testing"
)

func TestRestrictedProviders(t *testing.T) {
	t.Setenv("MIRROR_PASSWORD", "one")
	t.Setenv("OTHER_PASSWORD", "two")
	p := ProvidersOf(map[string]string{"config.providers": "Env,open,file",
		"config.providers.Env.class": providerPackage + "EnvVarConfigProvider", "config.providers.Env.param.allowlist.pattern": "MIRROR_.*",
		"config.providers.open.class": providerPackage + "EnvVarConfigProvider",
		"config.providers.file.class": providerPackage + "FileConfigProvider", "config.providers.file.param.allowlist.pattern": "x"})
	if got, err := p.ResolveRestricted("${a}${Env:MIRROR_PASSWORD}"); got != "${a}one" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	for value, want := range map[string]string{
		"${env:OTHER_PASSWORD}":  "does not match",
		"${open:OTHER_PASSWORD}": "set config.providers.open.param.allowlist.pattern",
		"${file:secrets:key}":    "set config.providers.file.param.allowed.paths",
		"${vault:key}":           "not listed",
	} {
		if got, err := p.ResolveRestricted(value); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %q, %v; want the error %q", value, got, err, want)
		}
	}
	if got, err := p.ResolveDeclared("${open:OTHER_PASSWORD} ${vault:key}"); got != "two ${vault:key}" || err != nil || !p.HasUndeclared(got) || p.HasUndeclared("${env:X}") {
		t.Errorf("got %q, %v", got, err)
	}
}
