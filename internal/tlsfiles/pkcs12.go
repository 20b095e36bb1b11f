package tlsfiles

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"

	"software.sslmate.com/src/go-pkcs12"
)

// The parts of a PKCS12 file (RFC 7292).
const (
	oidPlainContent     = "1.2.840.113549.1.7.1"
	oidEncryptedContent = "1.2.840.113549.1.7.6"
	oidKeyBag           = "1.2.840.113549.1.12.10.1.1"
	oidEncryptedKeyBag  = "1.2.840.113549.1.12.10.1.2"
	oidCertificateBag   = "1.2.840.113549.1.12.10.1.3"
	// oidLocalKeyID marks a key and its certificate. oidJavaTrusted marks what `keytool -importcert` has added.
	oidLocalKeyID  = "1.2.840.113549.1.9.21"
	oidJavaTrusted = "2.16.840.1.113894.746875.1.1"
)

// typedValue is a ContentInfo, a SafeBag or a CertBag. Only a SafeBag has attributes.
type typedValue struct {
	Type       asn1.ObjectIdentifier
	Value      asn1.RawValue `asn1:"tag:0,explicit"`
	Attributes []attribute   `asn1:"set,optional"`
}

type attribute struct {
	Type   asn1.ObjectIdentifier
	Values asn1.RawValue `asn1:"set"`
}

// decodePKCS12 uses the library, which also checks the password and the checksum. But the library reads only a file
// with one key, or with nothing but trusted certificates, and it cannot list entries. So other files are read here.
func (d *decoder) decodePKCS12(data []byte) (err error) {
	if d.wantKey {
		var key any
		var first *x509.Certificate
		if key, first, d.certificates, err = pkcs12.DecodeChain(data, d.source.Password); err == nil {
			d.keys, d.certificates = []any{key}, slices.Insert(d.certificates, 0, first)
		}
	} else {
		d.certificates, err = pkcs12.DecodeTrustStore(data, d.source.Password)
	}
	if err == nil || errors.Is(err, pkcs12.ErrIncorrectPassword) {
		return err
	}
	bags, err := readBags(data, d.source.Password)
	for _, bag := range bags {
		if err := d.addBag(bag); err != nil {
			return err
		}
	}
	return err
}

// addBag reads one entry. As in Java, a truststore consists of the trusted entries and the certificates of the keys.
// The CAs in the chain of a key are not trusted.
func (d *decoder) addBag(bag typedValue) error {
	trusted := slices.ContainsFunc(bag.Attributes, func(a attribute) bool {
		return a.Type.String() == oidJavaTrusted || a.Type.String() == oidLocalKeyID
	})
	switch kind := bag.Type.String(); {
	case kind == oidKeyBag && d.wantKey:
		return d.addKey("PRIVATE KEY", bag.Value.Bytes)
	case kind == oidEncryptedKeyBag && d.wantKey:
		return d.addKey("ENCRYPTED PRIVATE KEY", bag.Value.Bytes)
	case kind == oidCertificateBag && (d.wantKey || trusted):
		var certificate typedValue
		if err := unmarshal(bag.Value.Bytes, &certificate); err != nil {
			return err
		}
		der, err := certificate.octets()
		if err != nil {
			return err
		}
		return d.addCertificate(der)
	}
	return nil
}

// readBags returns the entries of a PKCS12 file.
func readBags(data []byte, password string) (all []typedValue, err error) {
	var file struct {
		Version int
		Content typedValue
	}
	if err := unmarshal(data, &file); err != nil {
		return nil, err
	}
	parts, err := file.Content.items(password)
	for _, part := range parts {
		bags, err := part.items(password)
		if err != nil {
			return nil, err
		}
		all = append(all, bags...)
	}
	return all, err
}

// items returns the list in a ContentInfo.
func (v typedValue) items(password string) (list []typedValue, err error) {
	var der []byte
	switch v.Type.String() {
	case oidPlainContent:
		der, err = v.octets()
	case oidEncryptedContent:
		var encrypted struct {
			Version int
			Content struct {
				Type      asn1.ObjectIdentifier
				Algorithm pkix.AlgorithmIdentifier
				Data      []byte `asn1:"tag:0"`
			}
		}
		if err = unmarshal(v.Value.Bytes, &encrypted); err == nil {
			der, err = decrypt(encrypted.Content.Algorithm, encrypted.Content.Data, password)
		}
	default:
		err = fmt.Errorf("the content type %s is not supported", v.Type)
	}
	if err == nil {
		err = unmarshal(der, &list)
	}
	return list, err
}

func (v typedValue) octets() (octets []byte, err error) {
	err = unmarshal(v.Value.Bytes, &octets)
	return octets, err
}
