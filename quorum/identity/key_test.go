package identity

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/skiffmq/skiff/fsm"
)

func TestOnlyTheDirectorysKeyProvesAnAddress(t *testing.T) {
	dir, nonce := t.TempDir(), fsm.UUID{1}
	id := formatIn(t, dir).Self().Directory
	key, other := openIdentityIn(t, dir).Key(), openIdentityIn(t, t.TempDir()).Key()
	for name, proof := range map[string][2][]byte{
		"valid":             {key.Public(), key.SignAddress("a:1", nonce)},
		"another address":   {key.Public(), key.SignAddress("b:1", nonce)},
		"another nonce":     {key.Public(), key.SignAddress("a:1", fsm.UUID{2})},
		"another signer":    {key.Public(), other.SignAddress("a:1", nonce)},
		"another directory": {other.Public(), other.SignAddress("a:1", nonce)},
		"empty":             {},
	} {
		if got := VerifyAddress(id, "a:1", nonce, proof[0], proof[1]); got != (name == "valid") {
			t.Errorf("%s: verified is %t", name, got)
		}
	}
}

func TestDirectoryOpensWithoutAUsableKey(t *testing.T) {
	for name, damage := range map[string]func(dir string) error{
		"missing":   func(dir string) error { return os.Remove(filepath.Join(dir, keyFile)) },
		"truncated": func(dir string) error { return os.Truncate(filepath.Join(dir, keyFile), 20) },
		"foreign":   func(dir string) error { _, err := createKey(dir); return err },
	} {
		dir := t.TempDir()
		self := formatIn(t, dir).Self()
		if err := damage(dir); err != nil {
			t.Fatal(err)
		}
		if d := openIdentityIn(t, dir); d.Key() != nil || d.Self() != self {
			t.Errorf("%s: got %s, has a key: %t; want %s without one", name, d.Self(), d.Key() != nil, self)
		}
	}
}
