package tlsfiles

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func stored(file string) Source { return Source{File: "testdata/" + file, Password: "store-secret"} }

func TestPEMKeysWithTheCiphersOfJava17AreRead(t *testing.T) {
	for _, cipher := range []string{"MD5-DES", "SHA1-3DES", "SHA1-RC2-40", "SHA1-RC2-128", "SHA1-RC4-40", "SHA1-RC4-128"} {
		for password, want := range map[string]string{"key-secret": "", "wrong": "check ssl.key.password"} {
			_, err := Open(Config{Key: stored("key-" + cipher + ".pem"), KeyPassword: password}, nil)
			wantError(t, err, want)
		}
	}
}

// The lists are what Java's TrustManagerFactory reports, without CN=odd, which Go cannot parse.
func TestAStoreTrustsWhatJavaTrusts(t *testing.T) {
	for source, want := range map[Source]string{
		stored("keystore.p12"): "CN=ca CN=node", stored("keystore.jks"): "CN=ca CN=node", stored("openssl.p12"): "CN=node",
		stored("mixed.p12"):       "CN=node CN=other",
		stored("mixed-java8.p12"): "CN=node CN=other", stored("mixed.jks"): "CN=node CN=other",
		stored("twokeys.p12"): "CN=node CN=other CN=second", {File: "testdata/truststore.jks"}: "CN=ca",
	} {
		s, err := Open(Config{Trust: source}, nil)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, ca := range s.Status().TrustedCAs {
			got = append(got, ca.Subject)
		}
		if slices.Sort(got); strings.Join(got, " ") != want {
			t.Errorf("%s trusts %v, want %s", source, got, want)
		}
		source.Password = "wrong"
		_, err = Open(Config{Trust: source}, nil)
		wantError(t, err, "check ssl.truststore.password")
	}
}

func TestOneFileIsKeystoreAndTruststore(t *testing.T) {
	for _, file := range []string{"mixed.p12", "mixed-java8.p12", "mixed.jks"} {
		s, err := Open(Config{Key: stored(file), Trust: stored(file), ClientAuth: tls.RequireAndVerifyClientCert, SkipHostCheck: true}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if chain := s.current.Load().chain; len(chain) != 2 || subject(chain[1]) != "CN=ca" {
			t.Errorf("%s: the chain has %d certificates, want the node and its CA", file, len(chain))
		}
		_, _, err = connect(t, s, s, "node")
		wantError(t, err, "")
	}
	for file, want := range map[string]string{"twokeys.p12": "2 private keys", "mixed.jceks": "JCEKS is not supported"} {
		_, err := Open(Config{Key: stored(file)}, nil)
		wantError(t, err, want)
	}
}

func TestAnUnusableCAIsSkippedAndNamed(t *testing.T) {
	var log bytes.Buffer
	s, err := Open(Config{Trust: stored("bundle.pem")}, hclog.New(&hclog.LoggerOptions{Output: &log}))
	if err != nil || len(s.Status().TrustedCAs) != 1 || !strings.Contains(log.String(), "subject=CN=odd") {
		t.Fatalf("got %v, and the log %q", err, &log)
	}
	bundle, err := os.ReadFile("testdata/bundle.pem")
	wantError(t, err, "")
	odd, rest := pem.Decode(bundle)
	_, err = Open(Config{Trust: Source{Text: string(pem.EncodeToMemory(odd))}}, nil)
	wantError(t, err, `"CN=odd" cannot be used`)
	odd.Bytes = odd.Bytes[:100]
	_, err = Open(Config{Trust: Source{Text: string(pem.EncodeToMemory(odd)) + string(rest)}}, nil)
	wantError(t, err, "malformed certificate")
}

// The checksum hides most damage from readBags, so the test calls it directly.
func TestACutPKCS12FileIsAnError(t *testing.T) {
	data, err := os.ReadFile(filepath.Join("testdata", "mixed-java8.p12"))
	wantError(t, err, "")
	for n := range data {
		if _, err := readBags(data[:n], "store-secret"); err == nil {
			t.Fatalf("%d of %d bytes were accepted", n, len(data))
		}
	}
}

// FuzzPKCS12 skips the library's checksum, which would stop every changed file before the entries are read.
func FuzzPKCS12(f *testing.F) {
	for _, name := range []string{"mixed.p12", "mixed-java8.p12", "openssl.p12", "twokeys.p12", "truststore.p12"} {
		data, err := os.ReadFile("testdata/" + name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		bags, err := readBags(data, "store-secret")
		if err != nil {
			return
		}
		trust, keys := &decoder{source: stored("fuzz")}, &decoder{source: stored("fuzz"), wantKey: true}
		for _, bag := range bags {
			if trust.addBag(bag) != nil || keys.addBag(bag) != nil {
				return
			}
		}
		if len(trust.keys) > 0 || slices.Contains(keys.keys, nil) {
			t.Errorf("the truststore has the keys %v, and the keystore %v", trust.keys, keys.keys)
		}
		for _, ca := range trust.certificates {
			if !slices.ContainsFunc(keys.certificates, ca.Equal) {
				t.Errorf("%s is trusted, but is no entry of the file", ca.Subject)
			}
		}
	})
}
