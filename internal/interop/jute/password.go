package jute

import "encoding/binary"

// DerivedPasswordMarker is the marker that barnabas's metadata stores for a session whose password is the DerivedPassword
// of its ID. It has the length and the prefix of a stored password hash, so that it is never taken for a password.
const DerivedPasswordMarker = "\x00sha-from-its-id"

// DerivedPassword returns the password of a session. ZooKeeper does not store it, but draws it from a java.util.Random
// that is seeded with the ID and a constant.
func DerivedPassword(session int64) (password []byte) {
	const zooKeeperSecret, multiplier, increment, mask = 0xB3415C00, 0x5DEECE66D, 0xB, 1<<48 - 1
	seed := uint64(session) ^ zooKeeperSecret ^ multiplier
	for range 4 {
		seed = (seed*multiplier + increment) & mask
		password = binary.LittleEndian.AppendUint32(password, uint32(seed>>16))
	}
	return password
}
