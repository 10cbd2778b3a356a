package tlsfiles

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/des"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"slices"
	"unicode/utf16"

	"github.com/youmark/pkcs8"
)

// Password-based encryption schemes of RFC 8018 and RFC 7292. They are used only to read files.
const (
	pbeMD5DES     = "1.2.840.113549.1.5.3"
	pbes2         = "1.2.840.113549.1.5.13"
	pbeSHA13DES   = "1.2.840.113549.1.12.1.3"
	pbeSHA1RC2128 = "1.2.840.113549.1.12.1.5"
	pbeSHA1RC240  = "1.2.840.113549.1.12.1.6"
)

// maxIterations is Java's limit.
const maxIterations = 5_000_000

var (
	errPassword   = errors.New("the password is incorrect")
	errParameters = errors.New("invalid encryption parameters")

	pbkdf2Hashes = map[string]func() hash.Hash{
		"": sha1.New, "1.2.840.113549.2.7": sha1.New, "1.2.840.113549.2.8": sha256.New224, "1.2.840.113549.2.9": sha256.New,
		"1.2.840.113549.2.10": sha512.New384, "1.2.840.113549.2.11": sha512.New,
	}
	aesKeySizes = map[string]int{"2.16.840.1.101.3.4.1.2": 16, "2.16.840.1.101.3.4.1.22": 24, "2.16.840.1.101.3.4.1.42": 32}
)

// keyDerivation holds the parameters of all schemes; only PBKDF2 has the optional ones.
type keyDerivation struct {
	Salt       []byte
	Iterations int
	KeyLength  int                      `asn1:"optional"`
	Hash       pkix.AlgorithmIdentifier `asn1:"optional"`
}

func unmarshal(der []byte, into any) error {
	_, err := asn1.Unmarshal(der, into)
	return err
}

func parseDerivation(of pkix.AlgorithmIdentifier) (d keyDerivation, err error) {
	if unmarshal(of.Parameters.FullBytes, &d) != nil || d.Iterations < 1 || d.Iterations > maxIterations {
		return d, errParameters
	}
	return d, nil
}

func unsupportedScheme(scheme pkix.AlgorithmIdentifier) error {
	return fmt.Errorf("encryption scheme %s is not supported: export the file again with AES-256-CBC", scheme.Algorithm)
}

// decryptKey reads a PKCS #8 EncryptedPrivateKeyInfo.
func decryptKey(der []byte, password string) (any, error) {
	if key, err := pkcs8.ParsePKCS8PrivateKey(der, []byte(password)); err == nil { // PBES2 only, but with scrypt and more ciphers
		return key, nil
	}
	var info struct {
		Scheme pkix.AlgorithmIdentifier
		Data   []byte
	}
	if unmarshal(der, &info) != nil {
		return nil, errors.New("it is not in PKCS #8 format")
	}
	plain, err := decrypt(info.Scheme, info.Data, password)
	if err != nil {
		return nil, err
	}
	return x509.ParsePKCS8PrivateKey(plain)
}

// decrypt returns the ASN.1 value that data holds.
func decrypt(scheme pkix.AlgorithmIdentifier, data []byte, password string) ([]byte, error) {
	var wide []byte
	for _, unit := range utf16.Encode([]rune(password + "\x00")) {
		wide = binary.BigEndian.AppendUint16(wide, unit)
	}
	plain, err := decryptCBC(scheme, data, password, wide)
	if err != nil && password == "" { // some tools omit the terminator of an empty password
		return decryptCBC(scheme, data, password, nil)
	}
	return plain, err
}

// blockDecrypter is the decrypting half of cipher.Block.
type blockDecrypter interface {
	BlockSize() int
	Decrypt(dst, src []byte)
}

func decryptCBC(scheme pkix.AlgorithmIdentifier, data []byte, password string, wide []byte) ([]byte, error) {
	block, previous, err := newDecrypter(scheme, password, wide)
	if err != nil {
		return nil, err
	}
	size := block.BlockSize()
	if len(previous) != size || len(data)%size != 0 {
		return nil, errParameters
	}
	plain := make([]byte, len(data))
	for at := 0; at < len(data); at += size {
		block.Decrypt(plain[at:], data[at:])
		for i, b := range previous {
			plain[at+i] ^= b
		}
		previous = data[at : at+size]
	}
	// The cipher has no integrity check. A wrong password shows as invalid ASN.1 or invalid padding, which
	// must be n bytes of the value n.
	var value asn1.RawValue
	padding, err := asn1.Unmarshal(plain, &value)
	if n := len(padding); err != nil || n == 0 || bytes.Count(padding, []byte{byte(n)}) != n {
		return nil, errPassword
	}
	return value.FullBytes, nil
}

// newDecrypter derives a scheme's key. wide is the password in UTF-16, which the schemes of PKCS #12 use.
func newDecrypter(scheme pkix.AlgorithmIdentifier, password string, wide []byte) (block blockDecrypter, iv []byte, err error) {
	if scheme.Algorithm.String() == pbes2 {
		return newPBES2(scheme, password)
	}
	d, err := parseDerivation(scheme)
	if err != nil {
		return nil, nil, err
	}
	const forKey, forIV = 1, 2
	switch scheme.Algorithm.String() {
	case pbeMD5DES:
		sum := md5.Sum(append([]byte(password), d.Salt...))
		for range d.Iterations - 1 {
			sum = md5.Sum(sum[:])
		}
		block, err = des.NewCipher(sum[:8])
		return block, sum[8:], err
	case pbeSHA13DES:
		block, err = des.NewTripleDESCipher(d.pkcs12(wide, forKey, 24))
	case pbeSHA1RC2128:
		block = newRC2(d.pkcs12(wide, forKey, 16))
	case pbeSHA1RC240:
		block = newRC2(d.pkcs12(wide, forKey, 5))
	default:
		return nil, nil, unsupportedScheme(scheme)
	}
	return block, d.pkcs12(wide, forIV, 8), err
}

func newPBES2(scheme pkix.AlgorithmIdentifier, password string) (cipher.Block, []byte, error) {
	var parts struct{ Derivation, Cipher pkix.AlgorithmIdentifier }
	if unmarshal(scheme.Parameters.FullBytes, &parts) != nil {
		return nil, nil, errParameters
	}
	d, err := parseDerivation(parts.Derivation)
	if err != nil {
		return nil, nil, err
	}
	newHash, size := pbkdf2Hashes[d.Hash.Algorithm.String()], aesKeySizes[parts.Cipher.Algorithm.String()]
	if newHash == nil || size == 0 {
		return nil, nil, unsupportedScheme(parts.Cipher)
	}
	key, err := pbkdf2.Key(newHash, password, d.Salt, d.Iterations, size)
	if err != nil {
		return nil, nil, err
	}
	block, err := aes.NewCipher(key)
	return block, parts.Cipher.Parameters.Bytes, err
}

// pkcs12 is the key derivation of RFC 7292, appendix B.2, with SHA-1.
func (d keyDerivation) pkcs12(password []byte, purpose byte, size int) []byte {
	const v = sha1.BlockSize
	fill := func(b []byte) []byte { return bytes.Repeat(b, v)[:(len(b)+v-1)/v*v] }
	input := slices.Concat(fill([]byte{purpose}), fill(d.Salt), fill(password))
	var out []byte
	for len(out) < size {
		sum := sha1.Sum(input)
		for range d.Iterations - 1 {
			sum = sha1.Sum(sum[:])
		}
		out = append(out, sum[:]...)
		for block := range slices.Chunk(input[v:], v) {
			carry := 1
			for i := v - 1; i >= 0; i-- {
				carry += int(block[i]) + int(sum[i%len(sum)])
				block[i] = byte(carry)
				carry >>= 8
			}
		}
	}
	return out[:size]
}
