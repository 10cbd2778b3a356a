package record

// PeekEncoding returns the magic and the codec of the batch or message at the start of p, without
// validating the rest. ok is false if p is too short or the magic is unknown.
func PeekEncoding(p []byte) (magic int8, codec Codec, ok bool) {
	if len(p) <= atAttributes+1 { // the smallest message has 26 bytes
		return 0, 0, false
	}
	switch magic = int8(p[atMagic]); magic {
	case 0, 1: // one byte of attributes follows the magic
		return magic, Codec(p[atMagic+1] & attrCodec), true
	case 2:
		return magic, Batch(p).Codec(), true
	}
	return 0, 0, false
}
