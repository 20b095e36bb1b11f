package tlsfiles

import (
	"crypto/tls"
	"slices"
	"strings"
)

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
		return &KeyError{key, "Go cannot turn off single suites of TLS 1.3", "add " + strings.Join(missing13, ",") + ", or set ssl.enabled.protocols=TLSv1.2"}
	}
	return nil
}
