package pki

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf16"

	"github.com/skiffmq/skiff/internal/disk"
)

// Names of the files in a [Directory].
const (
	CAFile           = "ca.crt"
	CAKeyFile        = "ca.key"
	CertFile         = "tls.crt"
	KeyFile          = "tls.key"
	KeystoreFile     = "keystore.pem" // key and certificate together, for ssl.keystore.location
	NodeConfigFile   = "security.properties"
	ClientConfigFile = "client.properties"
	KcatConfigFile   = "kcat.conf"
	NodeDirFile      = "node-dir" // the last CreateOptions.NodeDir
)

// Admin is the client that the generated configuration makes a super user. It creates the first users and ACLs.
const Admin = "admin"

const nodeConfig = `# Pass this file to the node as its first --config, so that the node's own file can override it.
tls.cert.file=%[1]s/tls.crt
tls.key.file=%[1]s/tls.key
tls.ca.file=%[1]s/ca.crt
controller.tls=required
node.identity=certificate
super.users=User:CN=admin
`

const clientConfig = `# For Java clients, and for --command-config of Kafka's tools and of Skiff's.
security.protocol=SSL
ssl.keystore.type=PEM
ssl.keystore.location=%[1]s/keystore.pem
ssl.truststore.type=PEM
ssl.truststore.location=%[1]s/ca.crt
`

const kcatConfig = `# For kcat -F, and for other clients that use librdkafka.
security.protocol=SSL
ssl.certificate.location=%[1]s/tls.crt
ssl.key.location=%[1]s/tls.key
ssl.ca.location=%[1]s/ca.crt
`

// writeConfigs writes the configuration files that refer to a holder's certificate.
func (d Directory) writeConfigs(h Holder, nodeDir string) error {
	dir, err := filepath.Abs(d.Path(h.Name, ""))
	if err != nil {
		return err
	}
	if h.role == "" {
		return d.write(h.Name, file{ClientConfigFile, fmt.Appendf(nil, clientConfig, escapeProperty(dir))},
			file{KcatConfigFile, fmt.Appendf(nil, kcatConfig, dir)})
	}
	if nodeDir != "" {
		dir = filepath.Clean(nodeDir)
	}
	return d.write(h.Name, file{NodeConfigFile, fmt.Appendf(nil, nodeConfig, escapeProperty(dir))})
}

// escapeProperty escapes a value for a .properties file, which Java reads as ISO 8859-1.
func escapeProperty(value string) string {
	var b strings.Builder
	for _, r := range value {
		if r == '\\' || r < ' ' || r > '~' && utf16.RuneLen(r) == 1 {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

type file struct {
	name string
	data []byte
}

// write replaces files of a holder, in order. Only the owner can read them. Each write is atomic, because running
// nodes read the files at any time.
func (d Directory) write(holder string, files ...file) error {
	if err := os.MkdirAll(d.Path(holder, ""), 0o700); err != nil {
		return err
	}
	for _, f := range files {
		if err := disk.WriteFileAtomic(d.Path(holder, f.name), f.data, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// readCertificates returns at least one certificate, or an error.
func readCertificates(path string) (certs []*x509.Certificate, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, "PRIVATE KEY") {
			continue // a keystore has the key too
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		certs = append(certs, cert)
	}
	if len(certs) == 0 {
		return nil, fmt.Errorf("%s contains no PEM certificate", path)
	}
	return certs, nil
}

func encodeCertificates(certs ...*x509.Certificate) (text []byte) {
	for _, cert := range certs {
		text = append(text, encodeCertificate(cert.Raw)...)
	}
	return text
}

// ReadCertificate returns the first certificate in a PEM file.
func ReadCertificate(path string) (*x509.Certificate, error) {
	certificates, err := readCertificates(path)
	if err != nil {
		return nil, err
	}
	return certificates[0], nil
}
