package tlsfiles

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/internal/principal"
)

// Config describes the TLS settings of one listener or one client.
type Config struct {
	// Listener names the store in logs and metrics.
	Listener string
	// Key has the private key, and Chain the certificate with its intermediates. Chain is empty if Key has both. A client
	// without a certificate leaves both empty.
	Key, Chain Source
	// KeyPassword decrypts the key. It defaults to Key.Password.
	KeyPassword string
	// Trust has the CAs. If it is empty, the system's roots verify servers, and clients cannot be verified.
	Trust Source
	// ClientAuth is NoClientCert, VerifyClientCertIfGiven or RequireAndVerifyClientCert.
	ClientAuth tls.ClientAuthType
	// MinVersion and MaxVersion default to TLS 1.2 and TLS 1.3.
	MinVersion, MaxVersion uint16
	// CipherSuites are for TLS 1.2. The default is those with forward secrecy and authenticated encryption.
	CipherSuites []uint16
	// SkipHostCheck accepts a server whose certificate lacks the dialed host. The chain is still verified.
	SkipHostCheck bool
	// Rules map the subject of a client's certificate to its user name.
	Rules principal.Rules
	// Denied lists the peers that [Store.Accept] and [Store.Connect] refuse, besides those of [Set.Deny].
	Denied principal.DenyList
	// AllowDNChanges lets a reload change the subject. AllowSANChanges lets it drop alternative names.
	AllowDNChanges, AllowSANChanges bool
	// ReloadInterval is how often [Store.Watch] reads the files. The default is 30 s.
	ReloadInterval time.Duration

	// BetweenNodes says that the peers have the same CAs. The store then rejects its own certificate if the peers would
	// reject it.
	BetweenNodes bool
	// OpensExpired lets [Open] accept an expired certificate, with a warning. A reload still refuses one.
	OpensExpired bool
	// RequireNodeName and SuperUsers go into [Store.NodePolicy].
	RequireNodeName bool
	SuperUsers      []string
	// Optional is controller.tls=accept: plaintext is allowed too, so a bad certificate does not fail the handshake. It
	// is only reported, in [Conn.Unverified].
	Optional bool
}

// KeyError is returned by [ParseConfig] for an invalid setting.
type KeyError struct {
	Key string
	// Problem says what is wrong, and Fix what to write instead.
	Problem, Fix string
}

func (e *KeyError) Error() string { return fmt.Sprintf("%s: %s; %s", e.Key, e.Problem, e.Fix) }

// The forms in which the certificate and the CAs can be configured. A form needs all its keys, and excludes the others.
var (
	keyForms   = [][]string{{"tls.key.file", "tls.cert.file"}, {"ssl.keystore.location"}, {"ssl.keystore.key", "ssl.keystore.certificate.chain"}}
	trustForms = [][]string{{"tls.ca.file"}, {"ssl.truststore.location"}, {"ssl.truststore.certificates"}}
)

// Alternatives returns the config keys that cannot be set together with key. For tls.ca.file, one of them is
// ssl.truststore.location.
func Alternatives(key string) []string {
	for _, forms := range [][][]string{keyForms, trustForms} {
		for i, form := range forms {
			if slices.Contains(form, key) {
				return slices.Concat(slices.Concat(forms[:i], forms[i+1:])...)
			}
		}
	}
	return nil
}

// ParseConfig reads the ssl.* and tls.*.file keys. lookup returns the value of a key, and whether it is set. No file is
// opened. The error is a [*KeyError].
func ParseConfig(lookup func(key string) (string, bool)) (Config, error) {
	get := func(key string) string {
		value, _ := lookup(key)
		return value
	}
	if err := checkForms(get); err != nil {
		return Config{}, err
	}
	c := Config{
		Key: Source{File: cmp.Or(get("tls.key.file"),
			get("ssl.keystore.location")), Text: get("ssl.keystore.key"), Password: get("ssl.keystore.password")},
		Chain:       Source{File: get("tls.cert.file"), Text: get("ssl.keystore.certificate.chain")},
		KeyPassword: get("ssl.key.password"),
		Trust: Source{File: cmp.Or(get("tls.ca.file"),
			get("ssl.truststore.location")), Text: get("ssl.truststore.certificates"), Password: get("ssl.truststore.password")},
		AllowDNChanges:  strings.EqualFold(get("ssl.allow.dn.changes"), "true"),
		AllowSANChanges: strings.EqualFold(get("ssl.allow.san.changes"), "true"),
	}
	algorithm, set := lookup("ssl.endpoint.identification.algorithm")
	if algorithm != "" && !strings.EqualFold(algorithm, "https") {
		return c, &KeyError{"ssl.endpoint.identification.algorithm", "unknown algorithm", "write https, or an empty value to skip the host name check"}
	}
	c.SkipHostCheck = set && algorithm == ""
	switch strings.ToLower(get("ssl.client.auth")) {
	case "", "none":
	case "requested":
		c.ClientAuth = tls.VerifyClientCertIfGiven
	case "required":
		c.ClientAuth = tls.RequireAndVerifyClientCert
	default:
		return c, &KeyError{"ssl.client.auth", "unknown value", "write none, requested or required"}
	}
	var err error
	if c.Rules, err = principal.ParseRules(get("ssl.principal.mapping.rules")); err != nil {
		return c, &KeyError{"ssl.principal.mapping.rules", err.Error(), "write rules such as RULE:^CN=([^,]*).*$/$1/L,DEFAULT"}
	}
	if err := c.parseProtocols(get("ssl.enabled.protocols")); err != nil {
		return c, err
	}
	err = c.parseSuites(get("ssl.cipher.suites"))
	return c, err
}

// checkForms rejects half a key pair, and two sources for the same thing.
func checkForms(get func(string) string) error {
	for _, form := range slices.Concat(keyForms, trustForms) {
		for _, key := range form {
			if get(key) == "" {
				continue
			}
			for _, other := range Alternatives(key) {
				if get(other) != "" {
					return &KeyError{key, other + " is set too", "remove one of the two"}
				}
			}
			for _, other := range form {
				if get(other) == "" {
					return &KeyError{key, other + " is missing", "set both"}
				}
			}
		}
	}
	return nil
}

// defaultSuites are Go's defaults for TLS 1.2 without the CBC suites, which are open to timing attacks (Lucky 13).
var defaultSuites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

func splitList(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }

// parseProtocols reads ssl.enabled.protocols. Many old files list TLSv1 and TLSv1.1. They stay off, as in current JDKs.
func (c *Config) parseProtocols(text string) error {
	const key, fix = "ssl.enabled.protocols", "write TLSv1.2,TLSv1.3"
	c.MinVersion, c.MaxVersion = tls.VersionTLS12, tls.VersionTLS13
	names := splitList(text)
	for _, name := range names {
		if !slices.Contains([]string{"TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"}, name) {
			return &KeyError{key, "unknown protocol " + name, fix}
		}
	}
	if len(names) > 0 && !c.restrict(slices.Contains(names, "TLSv1.2"), slices.Contains(names, "TLSv1.3")) {
		return &KeyError{key, "versions before TLS 1.2 are not supported", fix}
	}
	return nil
}

// restrict turns off the versions that are not allowed. It reports whether one is left.
func (c *Config) restrict(allow12, allow13 bool) bool {
	if !allow12 {
		c.MinVersion = tls.VersionTLS13
	}
	if !allow13 {
		c.MaxVersion = tls.VersionTLS12
	}
	return c.MinVersion <= c.MaxVersion
}

// parseSuites reads ssl.cipher.suites. Java and Go both use IANA's names. The list is an upper limit, so suites that Go
// lacks or considers insecure are skipped. As in Java, a version without a listed suite is turned off.
func (c *Config) parseSuites(text string) error {
	const key = "ssl.cipher.suites"
	names := splitList(text)
	if len(names) == 0 {
		return nil
	}
	var listed13, missing13 []string
	for _, suite := range tls.CipherSuites() {
		listed, is13 := slices.Contains(names, suite.Name), slices.Contains(suite.SupportedVersions, tls.VersionTLS13)
		switch {
		case is13 && listed:
			listed13 = append(listed13, suite.Name)
		case is13:
			missing13 = append(missing13, suite.Name)
		case listed:
			c.CipherSuites = append(c.CipherSuites, suite.ID)
		}
	}
	if !c.restrict(c.CipherSuites != nil, listed13 != nil) {
		return &KeyError{key, "no listed suite is supported with the enabled protocols", "remove the key to use the default suites"}
	}
	if c.MaxVersion == tls.VersionTLS13 && missing13 != nil {
		return &KeyError{key, "Go cannot turn off single suites of TLS 1.3", "add " +
			strings.Join(missing13, ",") + ", or set ssl.enabled.protocols=TLSv1.2"}
	}
	return nil
}
