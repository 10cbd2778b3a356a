package main

import (
	"archive/tar"
	"bytes"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"
)

// check validates the artifacts with the tools available locally. Unit tests cover the packages' contents.
func (r *release) check(helm, work string) error {
	for _, t := range targets {
		if err := r.checkModules(filepath.Join(work, t.os+"-"+t.arch)); err != nil {
			return err
		}
	}
	if runtime.GOOS == "linux" && slices.Contains(targets, target{"linux", runtime.GOARCH}) {
		if err := r.checkImage(filepath.Join(work, "image")); err != nil {
			return fmt.Errorf("the image: %w", err)
		}
	}
	if err := r.checkUnit(work); err != nil {
		return fmt.Errorf("the systemd unit: %w", err)
	}
	if err := r.checkChart(helm); err != nil {
		return fmt.Errorf("the chart: %w", err)
	}
	return nil
}

// checkModules compares the SBOM with a binary's build information.
func (r *release) checkModules(binary string) error {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return err
	}
	for _, d := range info.Deps {
		if !slices.ContainsFunc(r.modules, func(m module) bool { return m.path == d.Path && m.version == d.Version }) {
			return fmt.Errorf("the bill of materials lacks %s %s", d.Path, d.Version)
		}
	}
	return nil
}

// checkImage unpacks the image for the local architecture and runs its binary.
func (r *release) checkImage(root string) error {
	image, err := tarball.ImageFromPath(filepath.Join(r.out, fmt.Sprintf("barnabas_%s_image_%s.tar", r.version, runtime.GOARCH)), nil)
	if err != nil {
		return err
	}
	config, err := image.ConfigFile()
	if err != nil {
		return err
	}
	flat := mutate.Extract(image)
	defer flat.Close()
	if err := unpack(flat, root); err != nil {
		return err
	}
	out, err := exec.Command(filepath.Join(root, config.Config.Entrypoint[0]), "--version").CombinedOutput()
	wrongVersion := r.prebuilt == "" && !strings.Contains(string(out), r.version) // a prebuilt binary keeps its own
	if err != nil || wrongVersion {
		return fmt.Errorf("the binary reports %q, expected version %s: %w", out, r.version, err)
	}
	return nil
}

func unpack(from io.Reader, root string) error {
	for files := tar.NewReader(from); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		name := filepath.Join(root, filepath.Clean("/"+h.Name))
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(name, 0o755)
		} else {
			var text []byte
			text, err = io.ReadAll(files)
			err = errors.Join(err, os.MkdirAll(filepath.Dir(name), 0o755))
			if err == nil {
				err = os.WriteFile(name, text, os.FileMode(h.Mode))
			}
		}
		if err != nil {
			return err
		}
	}
}

// checkUnit validates the systemd unit if systemd-analyze is available. barnabas need not be installed.
func (r *release) checkUnit(work string) error {
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		fmt.Println("systemd-analyze not found: skipping the unit file check")
		return nil
	}
	text, err := os.ReadFile(filepath.Join(r.root, "tools/dist/files/barnabas.service"))
	if err != nil {
		return err
	}
	unit := filepath.Join(work, "barnabas.service")
	here := regexp.MustCompile(`(?m)^ExecStart=\S+`).ReplaceAll(text, []byte("ExecStart="+os.Args[0]))
	if err := os.WriteFile(unit, here, 0o644); err != nil {
		return err
	}
	out, err := exec.Command("systemd-analyze", "verify", "--man=no", "--recursive-errors=no", unit).CombinedOutput()
	if err != nil || bytes.Contains(out, []byte("barnabas.service:")) {
		return fmt.Errorf("systemd-analyze verify failed:\n%s", out)
	}
	// The exposure score must be at most 2.0 out of 10.
	if out, err := exec.Command("systemd-analyze", "security", "--offline=yes", "--threshold=20", unit).CombinedOutput(); err != nil {
		return fmt.Errorf("systemd-analyze security failed:\n%s", out)
	}
	return nil
}

// kinds lists the Kubernetes resource types that the chart renders.
var kinds = map[string]func() any{
	"StatefulSet":         func() any { return new(appsv1.StatefulSet) },
	"Service":             func() any { return new(corev1.Service) },
	"Secret":              func() any { return new(corev1.Secret) },
	"PodDisruptionBudget": func() any { return new(policyv1.PodDisruptionBudget) },
}

// checkChart renders the chart and rejects fields that Kubernetes does not define.
func (r *release) checkChart(helm string) error {
	if helm == "" {
		var err error
		if helm, err = exec.LookPath("helm"); err != nil {
			fmt.Println("helm not found: the chart is packaged without validation")
			return nil
		}
	}
	file := filepath.Join(r.out, fmt.Sprintf("barnabas-%s.tgz", r.version))
	if out, err := exec.Command(helm, "lint", "--strict", file).CombinedOutput(); err != nil {
		return fmt.Errorf("%s lint: %w\n%s", helm, err, out)
	}
	render := exec.Command(helm, "template", "barnabas", file, "--set", "external.hosts={k8s.example.com},external.firstZooKeeperPort=31181")
	render.Stderr = os.Stderr
	out, err := render.Output()
	if err != nil {
		return fmt.Errorf("%s template: %w", helm, err)
	}
	resources := 0
	for text := range strings.SplitSeq(string(out), "\n---\n") {
		var head struct {
			Kind string `json:"kind"`
		}
		if err := yaml.Unmarshal([]byte(text), &head); err != nil {
			return fmt.Errorf("%w\n%s", err, text)
		}
		if head.Kind == "" {
			continue // a document with only comments
		}
		into := kinds[head.Kind]
		if into == nil {
			return fmt.Errorf("unknown resource kind %s: add it to check.go", head.Kind)
		}
		if err := yaml.UnmarshalStrict([]byte(text), into()); err != nil {
			return fmt.Errorf("%s: %w", head.Kind, err)
		}
		resources++
	}
	if resources < 9 {
		return fmt.Errorf("only %d resources were rendered", resources)
	}
	return nil
}
