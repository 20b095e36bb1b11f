package sasl

import (
	"bytes"
	"cmp"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

// rsaBitsMin is the smallest RSA key that RFC 7518 allows.
const rsaBitsMin = 2048

// coordinateBytes has the length of x and y on each curve.
var coordinateBytes = map[string]int{"P-256": 32, "P-384": 48, "P-521": 66}

// publishedKey has the members of a JSON Web Key that verification needs. As in Kafka, the others may be wrong: providers
// publish thumbprints in hex, and "RSA" as the algorithm.
type publishedKey struct {
	ID         string   `json:"kid"`
	Type       string   `json:"kty"`
	Use        string   `json:"use"`
	Operations []string `json:"key_ops"`
	Curve      string   `json:"crv"`
	N          string   `json:"n"`
	E          string   `json:"e"`
	X          string   `json:"x"`
	Y          string   `json:"y"`
	Private    string   `json:"d"`
}

// signs reports whether the provider may sign with the key. Key sets also have keys for encryption.
func (k *publishedKey) signs() bool {
	return cmp.Or(k.Use, "sig") == "sig" && (len(k.Operations) == 0 || slices.Contains(k.Operations, "verify") || slices.Contains(k.Operations, "sign"))
}

// parse returns the key, or why it cannot verify tokens.
func (k *publishedKey) parse() (key jose.JSONWebKey, err error) {
	if k.Private != "" {
		return key, errors.New("the key set reveals the private key; publish only the public part")
	}
	members := map[string]string{"kid": k.ID, "kty": k.Type, "crv": k.Curve}
	for name, text := range map[string]string{"n": k.N, "e": k.E, "x": k.X, "y": k.Y} {
		if text == "" {
			continue
		}
		if members[name], err = canonicalNumber(text, coordinateBytes[k.Curve]); err != nil {
			return key, errors.New("a number is not in base64")
		}
	}
	raw, err := json.Marshal(members)
	if err != nil {
		return key, err
	}
	if err := key.UnmarshalJSON(raw); err != nil {
		return key, err
	}
	if public, ok := key.Key.(*rsa.PublicKey); ok && public.N.BitLen() < rsaBitsMin {
		return key, fmt.Errorf("the RSA key has %d bits, want at least %d", public.N.BitLen(), rsaBitsMin)
	}
	if !key.IsPublic() {
		return key, fmt.Errorf("the type is %.20q, want RSA, EC or OKP", k.Type)
	}
	return key, nil
}

var toURLAlphabet = strings.NewReplacer("+", "-", "/", "_", "=", "", " ", "")

// canonicalNumber rewrites any kind of base64 as RFC 7518 requires. It adds or removes leading zeros to get size bytes,
// unless size is 0. Java writes a sign byte, and omits leading zeros.
func canonicalNumber(text string, size int) (string, error) {
	number, err := base64.RawURLEncoding.DecodeString(toURLAlphabet.Replace(text))
	if size > 0 {
		number = bytes.TrimLeft(number, "\x00")
		number = append(make([]byte, max(0, size-len(number))), number...)
	}
	return base64.RawURLEncoding.EncodeToString(number), err
}
