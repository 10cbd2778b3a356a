package memory

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// detect returns the lowest of the machine's memory and the limits of the process's cgroup and its
// ancestors. It returns 0 if root has none of them, as on systems other than Linux.
func detect(root fs.FS) Limit {
	var lowest int64
	consider := func(number string, unit int64) {
		// For "unlimited", cgroup v2 has "max" and v1 a number just below 2^63.
		if n, err := strconv.ParseInt(number, 10, 62); err == nil && n > 0 && (lowest == 0 || n*unit < lowest) {
			lowest = n * unit
		}
	}
	for _, line := range readLines(root, "/proc/meminfo") {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "MemTotal:" {
			consider(f[1], 1024)
		}
	}
	for _, dir := range cgroupDirs(root) {
		for _, name := range []string{"memory.max", "memory.high", "memory.limit_in_bytes"} {
			consider(readLines(root, path.Join(dir, name))[0], 1)
		}
		// In v1 this includes ancestors that are not visible in a container.
		for _, line := range readLines(root, path.Join(dir, "memory.stat")) {
			if n, ok := strings.CutPrefix(line, "hierarchical_memory_limit "); ok {
				consider(n, 1)
			}
		}
	}
	return Limit(lowest)
}

// cgroupDirs lists the directories of the process's memory cgroup and its visible ancestors. See
// cgroups(7) and proc_pid_mountinfo(5).
func cgroupDirs(root fs.FS) (dirs []string) {
	hasMemory := func(list string) bool { return slices.Contains(strings.Split(list, ","), "memory") }
	own := map[string]string{} // by file system type
	for _, line := range readLines(root, "/proc/self/cgroup") {
		switch f := strings.SplitN(line, ":", 3); {
		case len(f) < 3:
		case f[1] == "":
			own["cgroup2"] = f[2]
		case hasMemory(f[1]):
			own["cgroup"] = f[2]
		}
	}
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\134`, `\`).Replace
	for _, line := range readLines(root, "/proc/self/mountinfo") {
		// Before the separator, fields 3 and 4 are the mount's root and the mount point. After it come the
		// file system type, the source and the options, which in v1 name the controllers.
		before, after, _ := strings.Cut(line, " - ")
		mount, source := strings.Split(before, " "), strings.Split(after, " ")
		if len(mount) < 5 || len(source) < 3 || own[source[0]] == "" || source[0] == "cgroup" && !hasMemory(source[2]) {
			continue
		}
		mountRoot, mountPoint := strings.TrimSuffix(unescape(mount[3]), "/"), unescape(mount[4])
		below, ok := strings.CutPrefix(own[source[0]]+"/", mountRoot+"/")
		if !ok || strings.HasPrefix(below, "../") {
			continue // the mount shows another subtree
		}
		dirs = append(dirs, mountPoint)
		for dir := path.Clean("/" + below); dir != "/"; dir = path.Dir(dir) {
			dirs = append(dirs, path.Join(mountPoint, dir))
		}
	}
	return dirs
}

// readLines returns at least one line. A file that cannot be read counts as empty.
func readLines(root fs.FS, name string) []string {
	text, _ := fs.ReadFile(root, strings.TrimPrefix(name, "/"))
	return strings.Split(string(text), "\n")
}
