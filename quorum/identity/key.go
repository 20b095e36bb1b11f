package identity

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// The key file holds an Ed25519 seed.
const (
	keyFile   = "directory-key"
	keyMagic  = "SKQK"
	keyFormat = 1
)

// Key is the private key of a data directory. The directory id is a hash of the public key, so every node that knows
// the id can check a signature.
type Key struct{ private ed25519.PrivateKey }

// Public returns the Ed25519 public key.
func (k *Key) Public() []byte { return bytes.Clone(k.private[ed25519.SeedSize:]) }

// SignAddress signs the statement that the directory's node runs at address. The verifier chooses the nonce.
func (k *Key) SignAddress(address string, nonce fsm.UUID) []byte {
	return ed25519.Sign(k.private, addressStatement(address, nonce))
}

// VerifyAddress reports whether signature is the result of [Key.SignAddress] with the key of that directory.
func VerifyAddress(directory fsm.UUID, address string, nonce fsm.UUID, public, signature []byte) bool {
	return len(public) == ed25519.PublicKeySize && directoryOf(public) == directory &&
		ed25519.Verify(public, addressStatement(address, nonce), signature)
}

func addressStatement(address string, nonce fsm.UUID) []byte {
	return fmt.Appendf(nil, "skiff-address-proof %s %s", nonce, address)
}

// directoryOf returns the directory id of a public key, in the form of a version 4 UUID.
func directoryOf(public []byte) fsm.UUID {
	hash := sha256.Sum256(public)
	id := fsm.UUID(hash[:16])
	id[6] = id[6]&0x0f | 0x40
	id[8] = id[8]&0x3f | 0x80
	return id
}

// createKey writes a new key into the data directory dir.
func createKey(dir string) (*Key, error) {
	for {
		public, private, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			return nil, fmt.Errorf("generate the directory key: %w", err)
		}
		if directoryOf(public).String()[0] != '-' { // the id would look like a command line flag
			return &Key{private}, disk.WriteSealed(filepath.Join(dir, keyFile), keyMagic, keyFormat, private.Seed())
		}
	}
}

// loadKey reads the key of a directory. It returns nil if there is no key file.
func loadKey(dir string, directory fsm.UUID) (*Key, error) {
	path := filepath.Join(dir, keyFile)
	version, seed, err := disk.ReadSealed(path, keyMagic, ed25519.SeedSize)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case version != keyFormat || len(seed) != ed25519.SeedSize:
		return nil, fmt.Errorf("%s has format %d and %d bytes, want format %d and %d bytes",
			path, version, len(seed), keyFormat, ed25519.SeedSize)
	}
	key := &Key{ed25519.NewKeyFromSeed(seed)}
	if owner := directoryOf(key.Public()); owner != directory {
		return nil, fmt.Errorf("%s belongs to directory %s, not %s", path, owner, directory)
	}
	return key, nil
}

// Key returns the directory's key. It is nil if the file is missing or damaged.
func (d *Directory) Key() *Key { return d.key }
