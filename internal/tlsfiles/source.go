package tlsfiles

import (
	"bytes"
	"cmp"
	"crypto/sha1"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"

	"github.com/skiffmq/skiff/internal/principal"
)

// fileBytesMax bounds the size of a key or certificate file. A bundle of all public CAs has about 200 KB.
const fileBytesMax = 4 << 20

// Source is a file in the format PEM, PKCS12 or JKS, or PEM text from a config value. The format is detected from the
// content, because keytool writes PKCS12 even to a file named .jks.
type Source struct {
	File, Text string
	// Password opens a PKCS12 or JKS file.
	Password string
}

// IsSet reports whether there is a file or a text.
func (s Source) IsSet() bool { return s.File != "" || s.Text != "" }

// String names the source without revealing a secret.
func (s Source) String() string { return cmp.Or(s.File, "the PEM text in the configuration") }

func (s Source) read() ([]byte, error) {
	if s.File == "" {
		return []byte(s.Text), nil
	}
	f, err := os.Open(s.File)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, fileBytesMax+1))
	if len(data) > fileBytesMax {
		return nil, fmt.Errorf("%s is larger than %d bytes", s.File, fileBytesMax)
	}
	return data, err
}

// decoder reads either private keys with their chains, or certificates alone.
type decoder struct {
	source      Source
	wantKey     bool
	keyPassword string

	keys         []any
	certificates []*x509.Certificate
	// skipped has the certificates that Go cannot use. One of them in a bundle must not disable the other CAs.
	skipped []skippedCertificate
}

type skippedCertificate struct {
	source  Source
	subject string
	reason  error
}

// The first bytes of Java's stores. A PKCS12 file starts with the tag of an ASN.1 SEQUENCE.
const jksMagic, jceksMagic, pkcs12Magic = "\xfe\xed\xfe\xed", "\xce\xce\xce\xce", "\x30"

func (d *decoder) decode(data []byte) (err error) {
	switch {
	case !d.source.IsSet():
	case bytes.Contains(data, []byte(pemStart)):
		err = d.decodePEM(string(data))
	case bytes.HasPrefix(data, []byte(jksMagic)):
		err = d.withFix(d.decodeJKS(data))
	case bytes.HasPrefix(data, []byte(pkcs12Magic)):
		err = d.withFix(d.decodePKCS12(data))
	case bytes.HasPrefix(data, []byte(jceksMagic)):
		err = fmt.Errorf("the format JCEKS is not supported; convert it: keytool -importkeystore -srckeystore %s -destkeystore new.p12", d.source)
	default:
		err = errors.New("the format is not PEM, PKCS12 or JKS")
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", d.source, err)
	}
	return nil
}

// withFix adds the next step to an error from a Java store.
func (d *decoder) withFix(err error) error {
	switch {
	case err == nil:
		return nil
	case d.wantKey:
		return fmt.Errorf("%w; check ssl.keystore.password and ssl.key.password, or extract one key: keytool -importkeystore -srckeystore %s -srcalias ALIAS -destkeystore new.p12", err, d.source)
	}
	return fmt.Errorf("%w; check ssl.truststore.password, or convert the file: keytool -list -rfc -keystore %s > ca.pem",
		err, d.source)
}

const pemStart = "-----BEGIN "

// pemBlock is more lenient than package pem, because a properties file joins the lines of a value.
var pemBlock = regexp.MustCompile(pemStart + `([A-Z0-9 ]+)-----([^-]*)-----END [A-Z0-9 ]+-----`)

func (d *decoder) decodePEM(text string) error {
	if strings.Contains(text, "Proc-Type: 4,ENCRYPTED") {
		return errors.New("the key has OpenSSL's legacy encryption; convert it: openssl pkcs8 -topk8 -in OLD -out NEW")
	}
	blocks := pemBlock.FindAllStringSubmatch(text, -1)
	if len(blocks) != strings.Count(text, pemStart) {
		return errors.New("a PEM block is incomplete") // a half-written bundle must not withdraw its last CAs
	}
	for _, block := range blocks {
		der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(block[2]), ""))
		switch kind := block[1]; {
		case err != nil:
		case kind == "CERTIFICATE":
			err = d.addCertificate(der)
		case d.wantKey && strings.HasSuffix(kind, "PRIVATE KEY"):
			err = d.addKey(kind, der)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", block[1], err)
		}
	}
	return nil
}

// addCertificate skips a certificate that Go refuses, for example for a negative serial number. Damage is an error.
func (d *decoder) addCertificate(der []byte) error {
	certificate, reason := x509.ParseCertificate(der)
	if reason == nil {
		d.certificates = append(d.certificates, certificate)
		return nil
	}
	var outline struct {
		Signed struct {
			Version                                      int `asn1:"optional,explicit,tag:0"`
			Serial, Algorithm, Issuer, Validity, Subject asn1.RawValue
		}
	}
	if unmarshal(der, &outline) != nil {
		return reason
	}
	subject, err := principal.DistinguishedName(outline.Signed.Subject.FullBytes)
	if err != nil {
		return reason
	}
	d.skipped = append(d.skipped, skippedCertificate{d.source, subject, reason})
	return nil
}

// explainMissing adds the first skipped certificate to an error, because it may be the missing one.
func (d *decoder) explainMissing(err error) error {
	if len(d.skipped) == 0 {
		return err
	}
	return fmt.Errorf("%w; the certificate %q cannot be used: %w", err, d.skipped[0].subject, d.skipped[0].reason)
}

func (d *decoder) addKey(kind string, der []byte) (err error) {
	var key any
	switch kind {
	case "RSA PRIVATE KEY":
		key, err = x509.ParsePKCS1PrivateKey(der)
	case "EC PRIVATE KEY":
		key, err = x509.ParseECPrivateKey(der)
	case "ENCRYPTED PRIVATE KEY":
		if key, err = decryptKey(der, d.keyPassword); err != nil {
			err = fmt.Errorf("%w; check ssl.key.password, or remove the password: openssl pkcs8 -in OLD -out NEW", err)
		}
	default:
		key, err = x509.ParsePKCS8PrivateKey(der)
	}
	if err == nil {
		d.keys = append(d.keys, key)
	}
	return err
}

func (d *decoder) decodeJKS(data []byte) error {
	if d.source.Password == "" && len(data) > sha1.Size {
		// Without a password Java does not verify the checksum at the end. The library always does, so it gets a valid one.
		content := data[:len(data)-sha1.Size]
		sum := sha1.Sum(slices.Concat([]byte("Mighty Aphrodite"), content))
		data = slices.Concat(content, sum[:])
	}
	store := keystore.New(keystore.WithOrderedAliases())
	if err := store.Load(bytes.NewReader(data), []byte(d.source.Password)); err != nil {
		return err
	}
	for _, alias := range store.Aliases() {
		if err := d.addEntry(store, alias); err != nil {
			return fmt.Errorf("entry %s: %w", alias, err)
		}
	}
	return nil
}

func (d *decoder) addEntry(store keystore.KeyStore, alias string) error {
	switch {
	case !d.wantKey && store.IsTrustedCertificateEntry(alias):
		entry, err := store.GetTrustedCertificateEntry(alias)
		if err != nil {
			return err
		}
		return d.addCertificate(entry.Certificate.Content)
	case !d.wantKey && store.IsPrivateKeyEntry(alias): // Java trusts the certificate of a key, but not its CAs
		chain, err := store.GetPrivateKeyEntryCertificateChain(alias)
		if err != nil || len(chain) == 0 {
			return err
		}
		return d.addCertificate(chain[0].Content)
	case d.wantKey && store.IsPrivateKeyEntry(alias):
		entry, err := store.GetPrivateKeyEntry(alias, []byte(d.keyPassword))
		if err != nil {
			return err
		}
		for _, c := range entry.CertificateChain {
			if err := d.addCertificate(c.Content); err != nil {
				return err
			}
		}
		return d.addKey("PRIVATE KEY", entry.PrivateKey)
	}
	return nil
}
