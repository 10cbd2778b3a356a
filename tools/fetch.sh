#!/usr/bin/env bash
# Fetches what the tests need and no Go module brings, through the ordinary package clients, into .tools
# (or $BARNABAS_TOOLS). Each step leaves a stamp of its inputs and is done again only when they change.
# Usage: tools/fetch.sh [--optional] [step...]   The default is --optional with the steps in ALL below.
# With --optional a failed step is not fatal, unless CI=true: the tests that need it are skipped and named.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
dir=${BARNABAS_TOOLS:-$root/.tools}
ALL=(gotestsum staticcheck govulncheck kafka-0.8.1.1 kafka-0.8.2.2 kafka-0.9.0.1 kafka-0.10.2.2 kafka-1.1.1 kafka-4.4 kafka-streams-4.4 zookeeper-3.9.5 kerby-2.1.1 classes kcat cli_mt gssapi mkfs.ext4 mkfs.xfs chromium venv pykafka node sarama kafka-go seaweedfs kafka-tiered-4.4)
staticcheck_version=v0.8.2 # release 2026.2.2
govulncheck_version=v1.11.0
gotestsum_version=v1.13.0
helm_version=v4.3.3
helm_package=kubernetes-helm=4
kubernetes_packages=(kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 etcd)
java8_package=openjdk=8
old_python_package=python=3.11 # the last that imports kafka-python 1.4
seaweedfs_package=seaweedfs=4.18
librdkafka_package=@confluentinc/kafka-javascript@1.11.1 # has the source of librdkafka 2.16.0, with its tests
librdkafka_cxxflags=-Wno-template-body # GCC 16 otherwise rejects RapidJSON 1.1.0, and the tests that need it are skipped

say() { printf 'tools: %s\n' "$*"; }
die() { printf 'tools: %s\n' "$*" >&2; exit 1; }
has() { command -v "$1" >/dev/null 2>&1 || die "$1 is missing: install $2 and run make tools again"; }

# again COMMAND...: a registry may refuse, or be slow, once.
again() {
	local pause
	for pause in 5 20 60; do
		"$@" && return
		say "failed, again in $pause s: $1"
		sleep "$pause"
	done
	"$@"
}

# once NAME INPUT... -- COMMAND...: runs the command unless NAME's stamp says that it ran with the same inputs.
once() {
	local name=$1 inputs=() sum
	shift
	while [ "$1" != -- ]; do inputs+=("$1"); shift; done
	shift
	sum=$(cat -- "${inputs[@]}" | { sha256sum 2>/dev/null || shasum -a 256; } | cut -d' ' -f1)
	if [ "$(cat "$dir/stamps/$name" 2>/dev/null)" = "$sum" ]; then
		return
	fi
	say "$name"
	rm -f "$dir/stamps/$name"
	"$@"
	printf '%s\n' "$sum" >"$dir/stamps/$name"
}

# The jars of one pom, all versions as the pom resolves them.
get_jars() {
	has java "JDK 25"; has mvn Maven
	rm -rf "${dir:?}/$1"
	again mvn -q -B -U -f "$root/tools/maven/$1.xml" \
		org.apache.maven.plugins:maven-dependency-plugin:copy-dependencies \
		-DincludeScope=runtime -DoutputDirectory="$dir/$1/lib"
}

# Our Java test programs, against the 0.8.2.2 client that they are written for.
get_classes() {
	has javac "JDK 25"
	rm -rf "$dir/classes"
	mkdir -p "$dir/classes"
	javac -nowarn -Xlint:-options --release 8 -cp "$dir/kafka-0.8.2.2/lib/*" -d "$dir/classes" "$root"/integration/rig/java/*.java
}

# install_package NAME: a package of the distribution, installed when we may and asked for when not.
install_package() {
	if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null 2>&1; then
		die "$1 is missing: install it (Debian: apt-get install $1) and run make tools again"
	fi
	say "$1"
	DEBIAN_FRONTEND=noninteractive again sh -c 'apt-get update -qq && apt-get install -y -qq --no-install-recommends "$1" >/dev/null' - "$1"
}

# get_program NAME: one on PATH, of the package with its name.
get_program() {
	command -v "$1" >/dev/null 2>&1 || install_package "$1"
}

# get_venv NAME REQUIREMENTS
get_venv() {
	has python3 "Python 3.15"
	rm -rf "${dir:?}/$1"
	python3 -m venv "$dir/$1"
	again "$dir/$1/bin/pip" install -q --disable-pip-version-check -r "$2"
}

# get_old_python NAME REQUIREMENTS: get_venv for libraries that run on no current Python.
get_old_python() {
	get_conda "$1" "$old_python_package" pip
	again "$dir/$1/bin/pip" install -q --disable-pip-version-check --root-user-action=ignore -r "$2"
}

# get_conda NAME PACKAGE...: programs from conda-forge.
get_conda() {
	has micromamba micromamba
	rm -rf "${dir:?}/$1"
	again micromamba create -q -y -p "$dir/$1" --override-channels -c conda-forge "${@:2}"
}

# unpack_package NAME PACKAGE: a Debian package that would start a service if it were installed.
unpack_package() {
	has apt-get "Debian or Ubuntu"
	rm -rf "${dir:?}/$1"
	mkdir -p "$dir/$1"
	(cd "$dir/$1" && again apt-get download -qq "$2" && dpkg-deb -x "$2"_*.deb . && rm "$2"_*.deb)
}

# Debian 12 has no separate package for promtool.
get_promtool() {
	local package=promtool
	apt-cache show promtool >/dev/null 2>&1 || package=prometheus
	unpack_package promtool "$package"
}

get_node() {
	has npm "Node.js with npm"
	rm -rf "$dir/node"
	mkdir -p "$dir/node"
	cp "$root/tools/node/package.json" "$dir/node/"
	again npm --prefix "$dir/node" install --silent --no-package-lock --no-audit --no-fund --omit=optional
}

# librdkafka and its own tests, from the source that its Node client brings.
get_librdkafka() {
	has npm "Node.js with npm"; has make make; has g++ "a C++ compiler"
	[ -e /usr/include/rapidjson/schema.h ] || install_package rapidjson-dev # some tests read statistics with it
	rm -rf "$dir/librdkafka"
	mkdir -p "$dir/librdkafka"
	cd "$dir/librdkafka"
	tar -xzf "$(npm pack --silent "$librdkafka_package")" --strip-components=3 package/deps/librdkafka
	rm -- *.tgz
	{ CXXFLAGS=$librdkafka_cxxflags ./configure --disable-gssapi && make -j"$(nproc)" libs && make -C tests build; } >build.log 2>&1 || die "librdkafka does not build: see $PWD/build.log"
}

get_staticcheck() {
	has go Go
	GOBIN="$dir/bin" again go install "honnef.co/go/tools/cmd/staticcheck@$staticcheck_version"
}

get_govulncheck() {
	has go Go
	GOBIN="$dir/bin" again go install "golang.org/x/vuln/cmd/govulncheck@$govulncheck_version"
}

get_gotestsum() {
	has go Go
	GOBIN="$dir/bin" again go install "gotest.tools/gotestsum@$gotestsum_version"
}

# Helm, for the chart tests. A prebuilt one is preferred, because building it takes minutes.
get_helm() {
	local found
	has go Go
	mkdir -p "$dir/bin"
	if found=$(command -v helm); then
		ln -sf "$found" "$dir/bin/helm"
	elif command -v micromamba >/dev/null; then
		get_conda helm "$helm_package"
		ln -sf ../helm/bin/helm "$dir/bin/helm"
	else
		GOBIN="$dir/bin" again go install "helm.sh/helm/v4/cmd/helm@$helm_version"
	fi
}

# A member of a group by sarama, a module of its own: ours does not depend on it.
get_sarama() {
	has go Go
	(cd "$root/tools/sarama" && GOFLAGS=-mod=readonly again go build -o "$dir/bin/sarama" .)
}

# Likewise for kafka-go.
get_kafka_go() {
	has go Go
	again go -C "$root/tools/kafka-go" build -o "$dir/bin/kafka-go" .
}

# kafka-go's own tests, compiled in advance because they run without a network, and their fixtures.
get_kafka_go_tests() {
	local module=github.com/segmentio/kafka-go to=$dir/kafka-go-tests
	has go Go
	command -v ip >/dev/null || install_package iproute2
	rm -rf "$to"
	mkdir -p "$to"
	again go -C "$root/tools/kafka-go" test -c -vet=off -o "$to/" "$module" "$module/sasl" "$module/topics" "$module/compress"
	cp -R "$(go -C "$root/tools/kafka-go" list -m -f '{{.Dir}}' "$module")/fixtures" "$to/"
	chmod -R u+w "$to"
}

# The virtual machine of make test-deploy, and the programs that build and run it.
get_guest() {
	[ "$(id -u)" = 0 ] || die "the virtual machine needs root"
	command -v qemu-system-x86_64 >/dev/null || install_package qemu-system-x86
	command -v ssh >/dev/null || install_package openssh-client
	command -v mke2fs >/dev/null || install_package e2fsprogs
	command -v ip >/dev/null || install_package iproute2
	get_program openssl
	once guest "$root/tools/guest.sh" -- build_guest
}

build_guest() {
	get_program mmdebstrap
	install_package debian-archive-keyring # an older one lacks the key of the guest's release
	"$root/tools/guest.sh" "$dir/guest"
}

get_testcontainers() {
	has go Go
	CGO_ENABLED=0 again go -C "$root/tools/testcontainers" build -ldflags '-s -w' -o "$dir/bin/testcontainers" .
}

self=$root/tools/fetch.sh
[ $# != 0 ] || set -- --optional "${ALL[@]}"
if [ "$1" = --optional ]; then
	for step in "${@:2}"; do
		"$self" "$step" && continue
		[ "${CI:-}" != true ] || exit 1
		say "continuing without $step"
	done
	exit
fi

mkdir -p "$dir/stamps"
if command -v flock >/dev/null 2>&1; then # one fetch at a time in one folder
	exec 9>"$dir/stamps/.lock"
	flock 9
fi
for step in "$@"; do
	case $step in
	kafka-go) once "$step" "$root"/tools/kafka-go/* -- get_kafka_go ;;
	kafka-go-tests) once "$step" "$root"/tools/kafka-go/go.* -- get_kafka_go_tests ;;
	kafka-utils) once "$step" "$root/tools/$step.txt" <(echo "$old_python_package") -- get_old_python "$step" "$root/tools/$step.txt" ;;
	kafka-* | zookeeper-* | curator-* | kerby-* | storm-* | spark-* | flink-* | flume-*) once "$step" "$root/tools/maven/$step.xml" -- get_jars "$step" ;;
	classes) once classes "$root"/integration/rig/java/*.java -- get_classes ;;
	modules) again go -C "$root" mod download; again go -C "$root/tools/dist" mod download ;; # those of go.mod
	java-8) once java-8 <(printf '%s' "$java8_package") -- get_conda java-8 "$java8_package" ;; # for programs that run on no later version
	seaweedfs) once seaweedfs <(printf '%s' "$seaweedfs_package") -- get_conda seaweedfs "$seaweedfs_package" ;;
	burrow) [ -x "$dir/burrow/usr/bin/Burrow" ] || unpack_package burrow burrow ;;
	promtool) [ -x "$dir/promtool/usr/bin/promtool" ] || get_promtool ;;
	kcat | chromium) get_program "$step" ;;
	mkfs.ext4) command -v "$step" >/dev/null || install_package e2fsprogs ;;
	mkfs.xfs) command -v "$step" >/dev/null || install_package xfsprogs ;;
	cli_mt) [ -x /usr/lib/zookeeper/bin/cli_mt ] || install_package zookeeper-bin ;;
	gssapi) compgen -G '/usr/lib/*/sasl2/libgssapiv2.so' >/dev/null || install_package libsasl2-modules-gssapi-mit ;;
	venv) once venv "$root/tools/requirements.txt" -- get_venv venv "$root/tools/requirements.txt" ;;
	pykafka | kazoo-tests) once "$step" "$root/tools/$step.txt" -- get_venv "$step" "$root/tools/$step.txt" ;;
	sarama) once sarama "$root"/tools/sarama/* -- get_sarama ;;
	node) once node "$root/tools/node/package.json" -- get_node ;;
	librdkafka) once librdkafka <(echo "$librdkafka_package $librdkafka_cxxflags") -- get_librdkafka ;;
	staticcheck) once staticcheck <(echo "$staticcheck_version"; go version) -- get_staticcheck ;;
	govulncheck) once govulncheck <(printf '%s' "$govulncheck_version") -- get_govulncheck ;;
	gotestsum) once gotestsum <(printf '%s' "$gotestsum_version") -- get_gotestsum ;;
	guest) get_guest ;;
	kubernetes) once kubernetes <(echo "${kubernetes_packages[*]}") -- get_conda kubernetes "${kubernetes_packages[@]}" ;;
	testcontainers) once testcontainers "$root"/tools/testcontainers/* -- get_testcontainers ;;
	helm) [ -x "$dir/bin/helm" ] || get_helm ;;
	*) die "unknown step $step; steps: ${ALL[*]}" ;;
	esac
done
