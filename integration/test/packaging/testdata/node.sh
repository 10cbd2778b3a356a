#!/bin/bash
# Makes the guest a Kubernetes node. dnsmasq takes the place of CoreDNS, and there is no kube-proxy.
set -euo pipefail

mkdir -p /etc/cni/net.d /run/pod-hosts /srv/volume-{0..9}
cat >/etc/cni/net.d/pods.conflist <<'JSON'
{"cniVersion": "0.4.0", "name": "pods", "plugins": [
  {"type": "bridge", "bridge": "cni0", "isDefaultGateway": true, "ipam": {"type": "host-local", "subnet": "10.88.0.0/24"}}]}
JSON
systemctl start containerd

# There is no registry, so BusyBox gets the name of the sandbox image.
mkdir /root/pause
cd /root/pause
tar -C /bin -cf layer.tar busybox
cat >config.json <<JSON
{"architecture": "amd64", "os": "linux", "config": {"Entrypoint": ["/busybox", "sleep", "9999999"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | cut -d' ' -f1)"]}}
JSON
cat >manifest.json <<JSON
[{"Config": "config.json", "Layers": ["layer.tar"], "RepoTags": [$(containerd config dump | awk '/sandbox_image/ {print $3}')]}]
JSON
tar -c -- * | ctr -n k8s.io images import -
for image in /mnt/*.tar; do
	ctr -n k8s.io images import "$image"
done

cat >/root/kubelet.yaml <<'YAML'
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: 127.0.0.1
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [10.88.0.1]
clusterDomain: cluster.local
cgroupDriver: cgroupfs
makeIPTablesUtilChains: false
YAML
systemd-run --unit dns dnsmasq --keep-in-foreground --no-resolv --no-hosts --hostsdir=/run/pod-hosts --local=/#/
systemd-run --unit kubelet /mnt/kubelet --config /root/kubelet.yaml --kubeconfig /mnt/kubeconfig --housekeeping-interval 60s \
	--hostname-override localhost --node-ip 10.0.2.15 --node-labels topology.kubernetes.io/zone=zone-a
