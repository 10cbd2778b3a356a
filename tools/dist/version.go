package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// described parses the output of git describe: the last tag, the commits since, and the hash.
var described = regexp.MustCompile(`^v?(\d+\.\d+\.\d+(?:-[0-9A-Za-z.]+)?)-(\d+)-(g[0-9a-f]+)$`)

// versionOf returns the working tree's version and commit time.
func versionOf(root string) (string, time.Time, error) {
	stamp, err := git(root, "log", "-1", "--format=%ct")
	if err != nil {
		return "", time.Time{}, err
	}
	seconds, err := strconv.ParseInt(stamp, 10, 64)
	if err != nil {
		return "", time.Time{}, fmt.Errorf("parse commit time: %w", err)
	}
	commitTime := time.Unix(seconds, 0).UTC()
	text, err := git(root, "describe", "--tags", "--long", "--always", "--abbrev=12", "--match", "v[0-9]*")
	if err != nil {
		return "", time.Time{}, err
	}
	declared, err := declaredVersion(root)
	if err != nil {
		return "", time.Time{}, err
	}
	changed, err := git(root, "status", "--porcelain")
	return version(declared, text, commitTime, changed != ""), commitTime, err
}

// declaredVersion reads cli.Version, which this separate module does not import.
func declaredVersion(root string) (string, error) {
	file := filepath.Join(root, "cli", "version.go")
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	m := regexp.MustCompile(`(?m)^const Version = "(.+)"`).FindSubmatch(text)
	if m == nil {
		return "", fmt.Errorf("%s does not declare Version", file)
	}
	return string(m[1]), nil
}

// version returns a semantic version that dpkg and rpm order correctly (Helm ignores build
// metadata): 1.2.0 for the tag v1.2.0, and 1.2.0+7.g0123456789ab for the seventh commit after it.
// Until the version declared in the source is tagged, the commit time replaces the count. A declared
// version without the suffix -dev is then the release itself, so a clone without tags can build it.
func version(declared, describe string, commitTime time.Time, changed bool) string {
	base, since, commit := declared, commitTime.Format("20060102150405"), "g"+describe
	released := !strings.HasSuffix(declared, "-dev")
	if m := described.FindStringSubmatch(describe); m != nil && m[1] == declared {
		since, commit, released = m[2], m[3], m[2] == "0"
	} else if m != nil {
		commit = m[3]
	}
	switch {
	case changed:
		return base + "+" + since + "." + commit + ".changed"
	case released:
		return base
	}
	return base + "+" + since + "." + commit
}

func git(root string, args ...string) (string, error) {
	out, err := exec.Command("git", append([]string{"-C", root}, args...)...).Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: releases must be built from a git clone", args[0], err)
	}
	return strings.TrimSpace(string(out)), nil
}
