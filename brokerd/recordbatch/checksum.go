package recordbatch

import (
	"encoding/binary"
	"hash/crc32"
)

// EditHeader calls edit, which may change the header of batch, and then updates the checksum without reading the records.
// The leader can therefore set the append time while it holds the partition's lock. A wrong checksum stays wrong.
//
// A CRC is linear. If the checksum of the header changes by d, then the checksum of the header followed by n more bytes
// changes by d * x^(8n), modulo the CRC's polynomial.
func EditHeader(batch []byte, edit func()) {
	checksum, covered := batch[17:21], batch[ChecksumStart:HeaderBytes]
	delta := crc32.Checksum(covered, castagnoli)
	edit()
	delta ^= crc32.Checksum(covered, castagnoli)
	power := uint32(1 << (31 - 8)) // x^8
	for n := len(batch) - HeaderBytes; n > 0; n >>= 1 {
		if n&1 != 0 {
			delta = multiplyPolynomials(delta, power)
		}
		power = multiplyPolynomials(power, power)
	}
	binary.BigEndian.PutUint32(checksum, binary.BigEndian.Uint32(checksum)^delta)
}

// multiplyPolynomials returns a * b modulo the Castagnoli polynomial. As in hash/crc32, the highest bit stands for x^0.
func multiplyPolynomials(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b * (a >> 31)
		b = b>>1 ^ crc32.Castagnoli*(b&1)
	}
	return product
}
