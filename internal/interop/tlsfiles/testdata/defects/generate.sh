#!/bin/sh
# Writes the certificates that Go cannot create. Run it in this directory.
set -e
keys=$(mktemp -d)
trap 'rm -r "$keys"' EXIT
certify() {
	name=$1
	shift
	openssl req -x509 -nodes -days 36500 -subj "/CN=$name" -keyout "$keys/$name" -out "$name.pem" "$@"
}
openssl dsaparam -out "$keys/parameters" 1024
certify dsa -newkey "dsa:$keys/parameters"
certify signed-with-dsa -newkey rsa:1024 -CA dsa.pem -CAkey "$keys/dsa"
certify md5 -newkey rsa:1024 -md5
certify sha1 -newkey rsa:1024 -sha1
certify ecdsa-sha1 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -sha1
certify sha224 -newkey rsa:1024 -sha224
certify rsa768 -newkey rsa:768
certify ed448 -newkey ed448
cat "$keys/dsa" >>dsa.pem
