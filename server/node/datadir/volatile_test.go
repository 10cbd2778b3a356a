package datadir

import (
	"strings"
	"testing"
)

func TestVolatileLocations(t *testing.T) {
	const (
		host      = "1 0 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n2 1 0:5 / /run rw - tmpfs tmpfs rw\n"
		container = "1 0 0:9 / / rw - overlay overlay rw\n"
	)
	disk := func(root, point string) string { return "3 1 8:2 " + root + " " + point + " rw - xfs /dev/sdb rw\n" }
	for _, c := range []struct{ path, mounts, want string }{
		{"/var/lib/barnabas", host, ""},
		{"/tmpdata", host, ""},
		{"/tmp/kafka-logs", host, "temporary directory"},
		{"/private/tmp/kafka-logs", "", "temporary directory"},
		{"/var/tmp/x", host + disk("/", "/var/tmp"), "temporary directory"},
		{"/tmp/kafka-logs", host + disk("/tmp/systemd-private-1-barnabas.service-a/tmp", "/tmp"), "whenever the service stops"},
		{"/run/data", host, "tmpfs"},
		{"/run/data", host + disk("/", "/run"), ""},
		{"/run/my disk/data", host + disk("/", `/run/my\040disk`), ""},
		{"/data", container, "writable layer"},
		{"/tmp/kafka-logs", container + disk("/volumes/kafka/_data", "/tmp/kafka-logs"), ""},
		{"/data", container + disk("/pods/1/volumes/kubernetes.io~empty-dir/data", "/data"), "emptyDir"},
	} {
		if got := volatileOn(c.path, findMount(c.path, c.mounts)); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q, with the mounts\n%s", c.path, got, c.want, c.mounts)
		}
	}
}
