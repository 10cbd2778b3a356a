#!/usr/bin/env bash
# Builds the Debian virtual machine of `make test-deploy`: a kernel, an initial RAM disk, a root disk and an SSH key.
# Usage: tools/guest.sh DIRECTORY   It needs root. `tools/fetch.sh guest` runs it and caches the result.
set -euo pipefail

out=${1:?usage: tools/guest.sh DIRECTORY}
root=$out/root
packages=systemd-sysv,udev,dbus,kmod,linux-image-cloud-amd64,tiny-initramfs,openssh-server,iproute2,iptables,procps,curl,kcat
packages+=,busybox-static,docker.io,docker-cli,docker-buildx,docker-compose,containernetworking-plugins,dnsmasq-base

mkdir -p "$out"
rm -rf "$root" "$out/key" "$out/key.pub" "$out/disk.img"
unshare --mount mmdebstrap --variant=apt --include="$packages" --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/locale/*' \
	--essential-hook='mkdir -p "$1/etc/tiny-initramfs"; printf "virtio_pci\nvirtio_blk\next4\n" >"$1/etc/tiny-initramfs/modules"' trixie "$root"
chroot "$root" mktirfs -o /boot/guest.img -m no -M no --include-modules=virtio_pci,virtio_blk,ext4 "$(ls "$root/lib/modules")"
cp "$root"/boot/vmlinuz-* "$out/vmlinuz"
cp "$root/boot/guest.img" "$out/initrd"

ssh-keygen -q -t ed25519 -N '' -C guest -f "$out/key"
install -D -m 600 "$out/key.pub" "$root/root/.ssh/authorized_keys"
# Pods reach the Kubernetes API through a forwarded port.
printf 'UsePAM no\nGatewayPorts clientspecified\nPerSourcePenalties no\n' >"$root/etc/ssh/sshd_config.d/guest.conf"

# The guest has no default route, package source or outside resolver.
echo guest >"$root/etc/hostname"
printf '127.0.0.1 localhost\n127.0.1.1 guest\n' >"$root/etc/hosts"
echo 'nameserver 127.0.0.1' >"$root/etc/resolv.conf"
rm -f "$root/etc/apt/sources.list" "$root"/etc/apt/sources.list.d/*
mkdir -p "$root/etc/docker"
echo '{"dns": ["127.0.0.1"]}' >"$root/etc/docker/daemon.json"
cat >"$root/etc/systemd/system/guest-network.service" <<'UNIT'
[Unit]
Description=Address for SSH
Before=ssh.service
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'modprobe virtio_net; ip addr add 10.0.2.15/24 dev eth0; ip link set eth0 up'
[Install]
WantedBy=multi-user.target
UNIT
chroot "$root" systemctl enable guest-network

# Emulation is slow, so the guest starts only what a test asks for.
chroot "$root" systemctl disable docker.service containerd.service
chroot "$root" systemctl mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer fstrim.timer getty.target \
	ldconfig.service systemd-udev-trigger.service systemd-logind.service systemd-firstboot.service
od -An -N16 -tx1 /dev/urandom | tr -d ' ' >"$root/etc/machine-id"

mke2fs -q -F -t ext4 -E lazy_itable_init=0 -d "$root" "$out/disk.img" 8G
rm -rf "$root"
