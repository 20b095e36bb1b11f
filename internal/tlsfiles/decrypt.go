package tlsfiles

import (
	"bytes"
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/des"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/rc4"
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

// The ciphers that Java reads in keys and stores (RFC 8018, and appendix C of RFC 7292). All but PBES2 are weak. They
// only open the operator's own files, and Skiff never writes them.
const (
	oidMD5DES     = "1.2.840.113549.1.5.3"
	oidPBES2      = "1.2.840.113549.1.5.13"
	oidSHA1RC4128 = "1.2.840.113549.1.12.1.1"
	oidSHA1RC440  = "1.2.840.113549.1.12.1.2"
	oidSHA13DES   = "1.2.840.113549.1.12.1.3"
	oidSHA1RC2128 = "1.2.840.113549.1.12.1.5"
	oidSHA1RC240  = "1.2.840.113549.1.12.1.6"
)

var (
	// pkcs12KeyBytes has the key length of each cipher that uses pkcs12Key.
	pkcs12KeyBytes = map[string]int{oidSHA1RC4128: 16, oidSHA1RC440: 5, oidSHA13DES: 24, oidSHA1RC2128: 16, oidSHA1RC240: 5}
	// aesKeyBytes and pbkdf2Hashes have the choices within PBES2. The default hash has no id.
	aesKeyBytes  = map[string]int{"2.16.840.1.101.3.4.1.2": 16, "2.16.840.1.101.3.4.1.22": 24, "2.16.840.1.101.3.4.1.42": 32}
	pbkdf2Hashes = map[string]func() hash.Hash{
		"": sha1.New, "1.2.840.113549.2.7": sha1.New, "1.2.840.113549.2.8": sha256.New224, "1.2.840.113549.2.9": sha256.New,
		"1.2.840.113549.2.10": sha512.New384, "1.2.840.113549.2.11": sha512.New,
	}
)

// iterationsMax bounds the work of deriving a key from a password. Java has the same limit.
const iterationsMax = 5_000_000

var errDecryption = errors.New("decryption failed")

// derivation has the parameters with which a key is derived from a password. Only PBKDF2 has the optional ones.
type derivation struct {
	Salt       []byte
	Iterations int
	KeyBytes   int                      `asn1:"optional"`
	Hash       pkix.AlgorithmIdentifier `asn1:"optional"`
}

func parseDerivation(algorithm pkix.AlgorithmIdentifier) (d derivation, err error) {
	err = unmarshal(algorithm.Parameters.FullBytes, &d)
	if err == nil && (d.Iterations < 1 || d.Iterations > iterationsMax) {
		err = fmt.Errorf("the encryption has %d iterations, want 1 to %d", d.Iterations, iterationsMax)
	}
	return d, err
}

func unmarshal(der []byte, value any) error {
	_, err := asn1.Unmarshal(der, value)
	return err
}

// decryptKey reads an encrypted PKCS8 key. The library has only PBES2, which Kafka on Java 17 cannot read in PEM. It
// also misreads the key length that keytool puts into the parameters of PBKDF2.
func decryptKey(der []byte, password string) (any, error) {
	var key struct {
		Algorithm pkix.AlgorithmIdentifier
		Data      []byte
	}
	if err := unmarshal(der, &key); err != nil {
		return nil, err
	}
	var refusal error
	if key.Algorithm.Algorithm.String() == oidPBES2 {
		var parsed any
		if parsed, refusal = pkcs8.ParsePKCS8PrivateKey(der, []byte(password)); refusal == nil {
			return parsed, nil
		}
	}
	plain, err := decrypt(key.Algorithm, key.Data, password)
	if err != nil {
		return nil, cmp.Or(refusal, err)
	}
	return x509.ParsePKCS8PrivateKey(plain)
}

// decrypt decrypts one DER value with a password.
func decrypt(algorithm pkix.AlgorithmIdentifier, data []byte, password string) ([]byte, error) {
	name := algorithm.Algorithm.String()
	key, iv, err := deriveKey(algorithm, password)
	if err != nil {
		return nil, err
	}
	plain := make([]byte, len(data))
	var block cipher.Block
	switch name {
	case oidSHA1RC4128, oidSHA1RC440:
		stream, err := rc4.NewCipher(key)
		if err != nil {
			return nil, err
		}
		stream.XORKeyStream(plain, data)
		return firstValue(plain)
	case oidSHA1RC2128, oidSHA1RC240:
		block = newRC2(key)
	case oidSHA13DES:
		block, err = des.NewTripleDESCipher(key)
	case oidMD5DES:
		block, err = des.NewCipher(key)
	default:
		block, err = aes.NewCipher(key)
	}
	if err != nil || len(iv) != block.BlockSize() || len(data)%len(iv) != 0 {
		return nil, errDecryption
	}
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(plain, data)
	return firstValue(plain)
}

// firstValue removes the padding after a DER value. With a wrong password there is rarely such a value.
func firstValue(plain []byte) ([]byte, error) {
	var value asn1.RawValue
	if unmarshal(plain, &value) != nil || value.Tag != asn1.TagSequence {
		return nil, errDecryption
	}
	return value.FullBytes, nil
}

func deriveKey(algorithm pkix.AlgorithmIdentifier, password string) (key, iv []byte, err error) {
	name := algorithm.Algorithm.String()
	if name == oidPBES2 {
		return derivePBES2(algorithm, password)
	}
	if name != oidMD5DES && pkcs12KeyBytes[name] == 0 {
		return nil, nil, fmt.Errorf("the cipher %s is not supported", name)
	}
	d, err := parseDerivation(algorithm)
	if err != nil {
		return nil, nil, err
	}
	if name != oidMD5DES {
		const forKey, forIV = 1, 2
		return d.pkcs12Key(password, forKey)[:pkcs12KeyBytes[name]], d.pkcs12Key(password, forIV)[:des.BlockSize], nil
	}
	sum := md5.Sum(append([]byte(password), d.Salt...)) // PBKDF1
	for range d.Iterations - 1 {
		sum = md5.Sum(sum[:])
	}
	return sum[:des.BlockSize], sum[des.BlockSize:], nil
}

func derivePBES2(algorithm pkix.AlgorithmIdentifier, password string) (key, iv []byte, err error) {
	var parameters struct{ Derivation, Cipher pkix.AlgorithmIdentifier }
	if err := unmarshal(algorithm.Parameters.FullBytes, &parameters); err != nil {
		return nil, nil, err
	}
	d, err := parseDerivation(parameters.Derivation)
	if err != nil {
		return nil, nil, err
	}
	newHash, keyBytes := pbkdf2Hashes[d.Hash.Algorithm.String()], aesKeyBytes[parameters.Cipher.Algorithm.String()]
	if newHash == nil || keyBytes == 0 {
		return nil, nil, fmt.Errorf("the cipher %s with the hash %s is not supported",
			parameters.Cipher.Algorithm, d.Hash.Algorithm)
	}
	key, err = pbkdf2.Key(newHash, password, d.Salt, d.Iterations, keyBytes)
	return key, parameters.Cipher.Parameters.Bytes, err
}

// pkcs12Key derives 40 bytes for a purpose, as in appendix B of RFC 7292.
func (d derivation) pkcs12Key(password string, purpose byte) (key []byte) {
	fill := func(b []byte) []byte { // repeats b to a whole number of blocks
		return bytes.Repeat(b, sha1.BlockSize)[:(len(b)+sha1.BlockSize-1)/sha1.BlockSize*sha1.BlockSize]
	}
	var text []byte
	for _, unit := range utf16.Encode([]rune(password + "\x00")) {
		text = binary.BigEndian.AppendUint16(text, unit)
	}
	input := slices.Concat(fill(d.Salt), fill(text))
	for range 2 {
		sum := sha1.Sum(append(fill([]byte{purpose}), input...))
		for range d.Iterations - 1 {
			sum = sha1.Sum(sum[:])
		}
		key = append(key, sum[:]...)
		for block := range slices.Chunk(input, sha1.BlockSize) { // block += fill(sum) + 1
			for i, carry := len(block)-1, 1; i >= 0; i-- {
				carry += int(block[i]) + int(sum[i%len(sum)])
				block[i], carry = byte(carry), carry>>8
			}
		}
	}
	return key
}
