package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/CycloneDX/cyclonedx-go"
	"github.com/google/licensecheck"
)

// module is a Go module that is linked into the binary.
type module struct {
	path, version string
	licences      []string // SPDX identifiers
	texts         [][]byte
}

// legal matches the licence and notice files that must be redistributed.
var legal = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents|copyright|attrib|unicode-license)([.-].*)?$`)

// generatorDirs names, by module, a directory whose licence covers generated tables in the linked packages.
var generatorDirs = map[string]string{"github.com/dlclark/regexp2/v2": "internal/unicodegen"}

// linkedModules lists the binaries' modules with their licences, starting with the standard library.
func linkedModules(root string, programs ...string) ([]module, []byte, error) {
	ask := exec.Command("go", "env", "GOROOT", "GOVERSION")
	ask.Dir = root
	found, err := ask.Output()
	if err != nil {
		return nil, nil, fmt.Errorf("go env: %w", err)
	}
	goroot, release, _ := strings.Cut(strings.TrimSpace(string(found)), "\n")
	standard := [2]string{"std", strings.TrimPrefix(release, "go")}
	folders := map[[2]string]map[string]bool{} // of packages, by module and version
	for _, t := range targets {
		cmd := exec.Command("go", append([]string{"list", "-deps", "-json=Dir,Module"}, programs...)...)
		cmd.Dir, cmd.Env, cmd.Stderr = root, environment(t), os.Stderr
		out, err := cmd.Output()
		if err != nil {
			return nil, nil, fmt.Errorf("go list: %w", err)
		}
		for packages := json.NewDecoder(bytes.NewReader(out)); ; {
			var p struct {
				Dir    string
				Module *struct {
					Path, Version, Dir string
					Main               bool
				}
			}
			if err := packages.Decode(&p); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				return nil, nil, fmt.Errorf("go list: %w", err)
			}
			of, top := standard, goroot
			if m := p.Module; m != nil {
				if m.Main {
					continue // a part of this repository
				}
				of, top = [2]string{m.Path, m.Version}, m.Dir
			}
			if folders[of] == nil {
				folders[of] = map[string]bool{filepath.Join(top, generatorDirs[of[0]]): true}
			}
			for dir := p.Dir; len(dir) >= len(top); dir = filepath.Dir(dir) { // a package may have a licence of its own
				folders[of][dir] = true
			}
		}
	}
	var all []module
	for of, dirs := range folders {
		m := module{path: of[0], version: of[1]}
		if err := m.read(dirs); err != nil {
			return nil, nil, err
		}
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b module) int {
		if (a.path == "std") != (b.path == "std") {
			return map[bool]int{true: -1, false: 1}[a.path == "std"]
		}
		return strings.Compare(a.path, b.path)
	})
	return all, notices(all), nil
}

// read finds the licences of a module in the folders of its packages.
func (m *module) read(dirs map[string]bool) error {
	var names []string
	for dir := range dirs {
		found, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, f := range found {
			if legal.MatchString(f.Name()) && !f.IsDir() && filepath.Ext(f.Name()) != ".go" {
				names = append(names, filepath.Join(dir, f.Name()))
			}
		}
	}
	slices.Sort(names)
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(m.texts, func(t []byte) bool { return bytes.Equal(t, text) }) {
			continue
		}
		m.texts = append(m.texts, text)
		for _, match := range licensecheck.Scan(text).Match {
			if !match.IsURL && !slices.Contains(m.licences, match.ID) {
				m.licences = append(m.licences, match.ID)
			}
		}
	}
	if len(m.licences) == 0 {
		return fmt.Errorf("no licence found in %s %s: it cannot be redistributed", m.path, m.version)
	}
	return nil
}

// majorVersion matches the suffix by which a module's path differs from its repository's.
var majorVersion = regexp.MustCompile(`/v\d+$`)

// writeNotices writes the notices of the broker's binary to a file.
func writeNotices(root, file string) error {
	_, text, err := linkedModules(root, brokerPackage)
	if err != nil {
		return err
	}
	return os.WriteFile(file, text, 0o644)
}

// notices returns the third-party notices that ship with the binary.
func notices(all []module) []byte {
	var out bytes.Buffer
	out.WriteString("barnabas is licensed under the Apache License 2.0; see LICENSE. The binary includes code from the following projects.\n")
	for _, m := range all {
		name := m.path
		if name == "std" {
			name = "Go and its standard library"
		}
		fmt.Fprintf(&out, "\n%s\n%s %s\n\n", strings.Repeat("=", 100), name, m.version)
		if slices.Contains(m.licences, "MPL-2.0") { // its section 3.2 requires this
			fmt.Fprintf(&out, "The source code is available at https://%s, and through `go mod download %s@%s`.\n\n",
				majorVersion.ReplaceAllString(m.path, ""), m.path, m.version)
		}
		for i, text := range m.texts {
			if i > 0 {
				out.WriteString("\n" + strings.Repeat("-", 100) + "\n\n")
			}
			out.Write(bytes.TrimSpace(text))
			out.WriteByte('\n')
		}
	}
	return out.Bytes()
}

// sbom writes the software bill of materials in CycloneDX format.
func (r *release) sbom() error {
	name := func(p, v string) string { return "pkg:golang/" + p + "@" + v }
	self := cyclonedx.Component{Type: cyclonedx.ComponentTypeApplication, Name: "barnabas", Version: r.version, BOMRef: "barnabas",
		Licenses: &cyclonedx.Licenses{{License: &cyclonedx.License{ID: "Apache-2.0"}}}}
	var components []cyclonedx.Component
	var needs []string
	for _, m := range r.modules {
		c := cyclonedx.Component{
			Type:       cyclonedx.ComponentTypeLibrary,
			Name:       m.path,
			Version:    m.version,
			PackageURL: name(m.path, m.version),
			BOMRef:     name(m.path, m.version),
			Licenses:   &cyclonedx.Licenses{},
		}
		for _, id := range m.licences {
			*c.Licenses = append(*c.Licenses, cyclonedx.LicenseChoice{License: &cyclonedx.License{ID: id}})
		}
		components, needs = append(components, c), append(needs, c.BOMRef)
	}
	bom := cyclonedx.NewBOM()
	bom.Metadata = &cyclonedx.Metadata{Timestamp: r.commitTime.Format("2006-01-02T15:04:05Z"), Component: &self}
	bom.Components, bom.Dependencies = &components, &[]cyclonedx.Dependency{{Ref: self.BOMRef, Dependencies: &needs}}
	var out bytes.Buffer
	if err := cyclonedx.NewBOMEncoder(&out, cyclonedx.BOMFileFormatJSON).SetPretty(true).Encode(bom); err != nil {
		return fmt.Errorf("bill of materials: %w", err)
	}
	return r.write(fmt.Sprintf("barnabas_%s.cdx.json", r.version), out.Bytes())
}
