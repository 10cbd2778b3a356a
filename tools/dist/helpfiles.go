package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// helpFiles lists the man page and shell completions, with their directories under /usr/share.
var helpFiles = []struct {
	name     string
	args     []string
	deb, rpm string
}{
	{"barnabas.1.gz", []string{"manual"}, "man/man1", "man/man1"},
	{"barnabas", []string{"completion", "bash"}, "bash-completion/completions", "bash-completion/completions"},
	{"_barnabas", []string{"completion", "zsh"}, "zsh/vendor-completions", "zsh/site-functions"},
	{"barnabas.fish", []string{"completion", "fish"}, "fish/vendor_completions.d", "fish/vendor_completions.d"},
}

// generateHelpFiles runs a native binary to write helpFiles into folder.
func (r *release) generateHelpFiles(binary, folder string) error {
	r.helpDir = folder
	for _, h := range helpFiles {
		text, err := exec.Command(binary, h.args...).Output()
		if err == nil && filepath.Ext(h.name) == ".gz" {
			text, err = zipped(text)
		}
		if err == nil {
			err = os.WriteFile(filepath.Join(folder, h.name), text, 0o644)
		}
		if err != nil {
			return fmt.Errorf("barnabas %v: %w", h.args, err)
		}
	}
	return nil
}

func zipped(text []byte) ([]byte, error) {
	var out bytes.Buffer
	zip := gzip.NewWriter(&out)
	_, err := zip.Write(text)
	err = errors.Join(err, zip.Close())
	return out.Bytes(), err
}
