package javaconf

import "testing"

func TestOnlyListedPathsAreAllowed(t *testing.T) {
	dir := t.TempDir()
	p := Providers{"config.providers": "unlimited, file", "config.providers.file.param.allowed.paths": dir + "/secrets, " + dir + "/token",
		"config.providers.undeclared.param.allowed.paths": dir}
	for path, want := range map[string]bool{dir + "/token": true, dir + "/secrets/a": true, dir + "/token2": false, dir + "/secrets/../a": false, "token": false} {
		if p.AllowsFile(path) != want || Providers(nil).AllowsFile(path) {
			t.Errorf("%s: want allowed=%t, and false without providers", path, want)
		}
	}
}
