package tlsfiles

import (
	"crypto/tls"
	"os"
	"strings"
	"testing"
)

// parse reads key=value pairs that are separated by semicolons.
func parse(settings string) (Config, error) {
	return ParseConfig(func(key string) (string, bool) {
		for setting := range strings.SplitSeq(settings, ";") {
			if value, found := strings.CutPrefix(setting, key+"="); found {
				return value, true
			}
		}
		return "", false
	})
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want %q", err, text)
	}
}

// testdata/generate.sh made the files with keytool and openssl. They are only decoded, so the date does not matter.
func TestKafkasStoresAreReadUnchanged(t *testing.T) {
	for file, want := range map[string]struct{ keys, chain int }{
		"keystore.jks": {1, 2}, "keystore.p12": {1, 2}, "encrypted.pem": {1, 1},
		"truststore.jks": {}, "truststore.p12": {}, "ca.pem": {},
	} {
		t.Run(file, func(t *testing.T) {
			data, err := os.ReadFile("testdata/" + file)
			wantError(t, err, "")
			if strings.HasSuffix(file, ".pem") {
				data = []byte(strings.ReplaceAll(string(data), "\n", " ")) // as in a properties file
			}
			d := decoder{source: Source{File: file, Password: "store-secret"}, wantKey: want.keys > 0, keyPassword: "key-secret"}
			if err := d.decode(data); err != nil || len(d.keys) != want.keys || len(d.certificates) == 0 {
				t.Fatalf("%d keys and %d certificates: %v", len(d.keys), len(d.certificates), err)
			}
			if c := new(credentials); d.wantKey &&
				(!c.setPair(d.keys[0], d.certificates) || len(c.chain) != want.chain || subject(c.chain[0]) != "CN=node") {
				t.Errorf("the chain is wrong; it has %d certificates", len(c.chain))
			}
			if d.source.Password, d.keyPassword = "wrong", "wrong"; file != "ca.pem" {
				wantError(t, d.decode(data), "; check ssl.")
			}
		})
	}
}

func TestSettingsThatCannotBeEnforcedAreRejected(t *testing.T) {
	for settings, want := range map[string]string{
		"tls.cert.file=a":                             "tls.key.file is missing",
		"tls.ca.file=a;ssl.truststore.location=b":     "is set too",
		"ssl.enabled.protocols=TLSv1.1":               "not supported",
		"ssl.enabled.protocols=TLS1.3":                "unknown protocol",
		"ssl.cipher.suites=TLS_AES_256_GCM_SHA384":    "single suites of TLS 1.3",
		"ssl.cipher.suites=TLS_RSA_WITH_RC4_128_SHA":  "no listed suite",
		"ssl.principal.mapping.rules=RULE:(?=a).*/b/": "look-ahead",
		"ssl.endpoint.identification.algorithm=none":  "unknown algorithm",
	} {
		_, err := parse(settings)
		wantError(t, err, want)
	}
}

func TestSettingsOnlyNarrowTheDefaults(t *testing.T) {
	c, err := parse("ssl.enabled.protocols=TLSv1,TLSv1.2,TLSv1.3;ssl.cipher.suites=TLS_DHE_RSA_WITH_AES_256_GCM_SHA384, TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384")
	if err != nil || c.MinVersion != tls.VersionTLS12 ||
		c.MaxVersion != tls.VersionTLS12 || len(c.CipherSuites) != 1 || c.SkipHostCheck {
		t.Errorf("got %+v, %v", c, err)
	}
}
