// Command mergeprofiles merges CPU profiles into a small one for profile-guided optimization. It
// keeps only what the compiler reads, so the result has no file paths and no complete stacks.
//
//	mergeprofiles OUTPUT INPUT...
package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"github.com/google/pprof/profile"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "mergeprofiles:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) < 2 {
		return errors.New("usage: mergeprofiles OUTPUT INPUT [INPUT...]")
	}
	var inputs []*profile.Profile
	for _, file := range args[1:] {
		data, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		p, err := profile.ParseData(data)
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		strip(p)
		inputs = append(inputs, p)
	}
	merged, err := profile.Merge(inputs)
	if err != nil {
		return err
	}
	var out bytes.Buffer
	if err := merged.Write(&out); err != nil {
		return err
	}
	return os.WriteFile(args[0], out.Bytes(), 0o644)
}

// strip reduces each sample to the function names and line numbers of its two innermost frames,
// from which the compiler weights its call graph.
func strip(p *profile.Profile) {
	p.Mapping = nil
	for _, s := range p.Sample {
		*s = profile.Sample{Location: s.Location[:min(2, len(s.Location))], Value: s.Value}
	}
	for _, l := range p.Location {
		l.Mapping, l.Address = nil, 0
	}
	for _, f := range p.Function {
		f.Filename = ""
	}
}
