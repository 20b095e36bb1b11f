package main

import (
	"encoding/pem"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// publicRoots returns Mozilla's CA certificates, which a broker needs to fetch the keys of an OAuth provider. It omits
// CAs that are only partly trusted, because a PEM file cannot express that.
func publicRoots() []byte {
	text := []byte("# Mozilla's CA certificates (MPL-2.0), from golang.org/x/crypto/x509roots.\n")
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return text
}
