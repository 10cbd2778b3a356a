#!/usr/bin/env bash
# Writes the key stores of store_test.go with keytool and OpenSSL 3. The keys protect nothing.
set -euo pipefail
cd "$(dirname "$0")"
rm -rf stores && mkdir stores && cd stores
kt() { keytool -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -noprompt -storepass secret1 "$@"; }
pair() { kt -genkeypair -keyalg EC -validity 36500 -ext SAN=DNS:broker -keypass secret1 -alias "$1" -dname "CN=$1" "${@:2}"; }
new=(req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500)
legacy=(-provider legacy -provider default)

openssl "${new[@]}" -subj /CN=ca -set_serial -5 -keyout ca.key -out negative-serial.pem
openssl "${new[@]}" -subj /CN=broker -addext subjectAltName=DNS:broker -addext basicConstraints=CA:FALSE \
	-CA negative-serial.pem -CAkey ca.key -keyout broker.key -out broker.crt
for scheme in PBE-SHA1-3DES PBE-SHA1-RC2-128 PBE-MD5-DES; do
	openssl pkcs8 -topk8 "${legacy[@]}" -v1 $scheme -in broker.key -passout pass:secret1 | cat - broker.crt >$scheme.pem
done
export=(pkcs12 -export -inkey broker.key -in broker.crt -certfile negative-serial.pem -name broker)
openssl "${export[@]}" -legacy -passout pass:secret1 -out rc2.p12
openssl "${export[@]}" -legacy -passout pass: -out no-password.p12
kt -importcert -alias ca -file negative-serial.pem -keystore ca-first.p12
kt -importkeystore -srckeystore rc2.p12 -srcstorepass secret1 -destkeystore ca-first.p12
kt -importcert -alias ca -file negative-serial.pem -storetype JKS -keystore trust.jks
pair localhost -storetype JKS -keystore self-signed.jks
cp self-signed.jks two-keys.jks
pair old -keystore two-keys.jks
kt -importkeystore -srckeystore two-keys.jks -srcstorepass secret1 -destkeystore two-keys.p12
rm ca.key broker.key broker.crt
