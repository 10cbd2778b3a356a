package datadir

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// temporaryDirs are emptied at boot or by age on common systems. The last two are those of macOS.
var temporaryDirs = []string{"/tmp", "/var/tmp", "/private/tmp", "/private/var/tmp"}

// Volatile explains why files at path will not last, as a phrase that follows "is". It returns ""
// if it knows of no reason.
func Volatile(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	mountInfo, _ := os.ReadFile("/proc/self/mountinfo") // without it, only the path is checked
	return volatileOn(path, findMount(path, string(mountInfo)))
}

func volatileOn(path string, m mount) string {
	// A volume that is mounted below /tmp is meant for this data, as is usual in containers.
	inTemporaryDir := slices.ContainsFunc(temporaryDirs, func(dir string) bool { return within(path, dir) && len(m.point) <= len(dir) })
	switch {
	case strings.Contains(m.root, "/systemd-private-"):
		return "in the service's private temporary directory, which systemd deletes whenever the service stops"
	case strings.Contains(m.root, "/kubernetes.io~empty-dir/"):
		return "on an emptyDir volume, which is deleted with the pod"
	case m.fsType == "tmpfs" || m.fsType == "ramfs":
		return "on a temporary file system in memory (" + m.fsType + "), which does not survive a reboot"
	case m.point == "/" && strings.Contains(m.fsType, "overlay"):
		return "in the container's writable layer, which is deleted with the container"
	case inTemporaryDir:
		return "in a temporary directory, which the system may empty at boot or by age"
	}
	return ""
}

// mount is one line of /proc/self/mountinfo.
type mount struct {
	root   string // the directory of the file system that is mounted
	point  string
	fsType string
}

var mountInfoEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// findMount returns the innermost mount that contains path. A later mount hides an earlier one at
// the same point.
func findMount(path, mountInfo string) (found mount) {
	for line := range strings.Lines(mountInfo) {
		location, source, _ := strings.Cut(line, " - ")
		fields := strings.Fields(location)
		if len(fields) < 5 {
			continue
		}
		m := mount{root: fields[3], point: mountInfoEscapes.Replace(fields[4])}
		m.fsType, _, _ = strings.Cut(source, " ")
		if within(path, m.point) && len(m.point) >= len(found.point) {
			found = m
		}
	}
	return found
}

// within reports whether path is dir or lies below it.
func within(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}
