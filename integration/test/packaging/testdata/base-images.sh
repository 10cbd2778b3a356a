#!/bin/bash
# The guest has no registry, so this creates the base images of our Dockerfiles from Debian's BusyBox.
# In the Go image, `go build` installs the released binary instead of compiling.
set -euo pipefail

base_of() { awk -v name="$1" '$1 == "FROM" && index($2, name) == 1 {print $2}' "$2"; }

mkdir -p /root/base/{bin,etc/ssl/certs,usr/bin,usr/sbin}
cd /root/base
mkdir -m 1777 tmp
cp /bin/busybox bin/
chroot . /bin/busybox --install -s /bin
echo 'root:x:0:0:root:/:/bin/sh' >etc/passwd
tar -c . | docker import - "$(base_of busybox /mnt/testcontainers-image/Dockerfile)"

: >etc/ssl/certs/ca-certificates.crt
printf '#!/bin/sh\n[ "$1" = mod ] || install -D /src/barnabas /image/usr/bin/barnabas\n' >bin/go
chmod +x bin/go
tar -c . | docker import - "$(base_of golang /mnt/src/Dockerfile)"
