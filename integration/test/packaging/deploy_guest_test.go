//go:build deploy

package packaging

import (
	"context"
	"os/exec"
	"testing"

	"github.com/barnabas-mq/barnabas/internal/testtool"
)

// The tests in deploy_*.go cover the release files under real systemd, Docker and Kubernetes. Run them with
// `make test-deploy`, as root on linux/amd64. docs/dev/TESTING.md lists its options and limits.
//
// Each test has a network namespace without a route out. Brokers and container engines run in a
// Debian guest that QEMU emulates there, so neither KVM nor a container engine is needed on the
// host. The Kubernetes control plane runs natively beside the guest, which is its only node.

// With -icount, a busy guest's clock advances by one nanosecond per instruction. Its probes and
// timeouts therefore see a 1 GHz processor, however slow or loaded the host is.
const qemu = `qemu-system-x86_64 -accel tcg,tb-size=1024 -icount shift=0 -cpu Westmere -m 3G -nodefaults -display none -no-reboot \
	-kernel "$TOOLS/guest/vmlinuz" -initrd "$TOOLS/guest/initrd" -serial stdio \
	-append 'root=/dev/vda rw console=ttyS0 quiet mitigations=off net.ifnames=0 norandmaps nokaslr no_timer_check tsc=reliable nowatchdog init_on_alloc=0 cryptomgr.notests apparmor=0 selinux=0 systemd.ssh_auto=no' \
	-drive file=disk.img,format=raw,if=virtio,cache=unsafe -drive file=share.img,format=raw,if=virtio,readonly=on \
	-netdev user,id=net,restrict=on,ipv6=off,hostfwd=tcp:127.0.0.1:2222-10.0.2.15:22 -device virtio-net-pci,netdev=net,romfile=`

// All commands share one connection, because a handshake is expensive under emulation.
const sshConfig = `Host guest
	HostName 127.0.0.1
	Port 2222
	User root
	IdentityFile key
	IdentitiesOnly yes
	BatchMode yes
	StrictHostKeyChecking no
	UserKnownHostsFile /dev/null
	LogLevel ERROR
	KexAlgorithms curve25519-sha256
	ConnectTimeout 20
	ControlMaster auto
	ControlPath ssh.sock
	ControlPersist yes
`

// guest runs scripts as root in a virtual machine with a fresh disk.
type guest struct {
	shell
	host    host
	machine *testtool.Process
}

// newGuest boots a guest. The script fills the directory that the guest mounts at /mnt.
func newGuest(t *testing.T, h host, fillShare string) *guest {
	h.write(t, "ssh_config", sshConfig)
	h.run(t, "mkdir share; cd share; "+fillShare)
	h.run(t, `mke2fs -q -t ext4 -O ^has_journal -d share share.img 1G; cp "$TOOLS"/guest/{disk.img,key} .`)
	t.Cleanup(func() { h.run(t, "rm -r share share.img disk.img") }) // too large to keep with the logs
	g := &guest{host: h, shell: func(ctx context.Context, script string) *exec.Cmd {
		cmd := h.shell(ctx, `exec ssh -F ssh_config guest "$0"`)
		cmd.Args = append(cmd.Args, script)
		return cmd
	}}
	g.boot(t)
	return g
}

func (g *guest) boot(t *testing.T) {
	g.machine = g.host.start(t, "qemu", qemu)
	g.await(t, "mount -o ro /dev/vdb /mnt")
	g.onFailure(t, "journalctl --no-pager -o cat -n 40 | cut -c1-300")
}

func (g *guest) reboot(t *testing.T) {
	_, _ = g.try("systemctl reboot") // the connection may close first; QEMU's exit shows the result
	must(t, g.machine.WaitFor(stepTimeout))
	g.boot(t)
}
