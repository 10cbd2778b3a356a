package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// overlay writes the sources with all planted faults into dir, and returns the file for `go build -overlay`.
func overlay(root, dir string) (string, error) {
	sources, err := expandTree(os.DirFS(root))
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	replace := map[string]string{}
	for name, source := range sources {
		to := filepath.Join(dir, strings.ReplaceAll(name, "/", "_")+".planted") // with .go files dir would be a package
		if err := os.WriteFile(to, []byte(source), 0o644); err != nil {
			return "", err
		}
		replace[filepath.Join(root, name)] = to
	}
	b, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	file := filepath.Join(dir, "overlay.json")
	return file, os.WriteFile(file, b, 0o644)
}

// expandTree returns the changed and added files by name. It fails unless the directives and the list of plants agree.
func expandTree(tree fs.FS) (map[string]string, error) {
	sources, placed := map[string]string{}, map[string]bool{}
	err := fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case d.IsDir() && strings.HasPrefix(d.Name(), "."):
			return fs.SkipDir
		case d.IsDir() || path.Ext(name) != ".go":
			return nil
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil || !bytes.Contains(source, []byte(directive)) {
			return err
		}
		file, err := expand(name, string(source))
		if err != nil || len(file.plants) == 0 {
			return err
		}
		for _, used := range file.plants {
			if !slices.ContainsFunc(plants, func(p plant) bool { return p.name == used }) {
				return fmt.Errorf("%s: unknown fault %s: add it to integration/plants/plants.go", name, used)
			}
			placed[used] = true
		}
		sources[name] = file.source
		sources[path.Dir(name)+"/planted.go"] = "package " + file.pkg + "\n\nimport \"os\"\n\nvar enabledPlant = os.Getenv(\"PLANT\")\n"
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, p := range plants {
		if !placed[p.name] {
			return nil, fmt.Errorf("no source file contains %s%s: restore the directive where %s", directive, p.name, p.what)
		}
	}
	return sources, nil
}
