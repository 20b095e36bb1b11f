package kubernetes

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/pki"
)

// secretData is the content of a Secret.
type secretData = map[string][]byte

const (
	superuserSecret = "superuser"
	passwordKey     = "password"
	consoleUser     = "console"
)

// superuserConfig works for a pod that mounts the Secret at /etc/skiff/client.
const superuserConfig = `security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=/etc/skiff/client/ca.crt
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="%s";
`

// validPassword matches a password that needs no escapes in superuserConfig.
var validPassword = regexp.MustCompile(`^[!#-\[\]-~]+$`)

// writeSecrets creates what is missing, and renews the certificates that are due. It never changes a CA, a password or
// a token.
func (r *Release) writeSecrets(ctx context.Context, now time.Time) error {
	trusted, err := r.writeCertificates(ctx, now)
	if err != nil {
		return err
	}
	err = r.editSecret(ctx, superuserSecret, func(data secretData) error {
		if !validPassword.Match(randomIfMissing(data, passwordKey)) {
			return exit.Usage("use only printable ASCII characters, without spaces, quotation marks and backslashes",
				"the password in Secret %s-%s is invalid", r.Name, superuserSecret)
		}
		data["username"], data["client.properties"] = []byte(pki.Admin), []byte("security.protocol=PLAINTEXT\n")
		if r.Certificates != None {
			data[pki.CAFile], data["client.properties"] = trusted, fmt.Appendf(nil, superuserConfig, data[passwordKey])
		}
		return nil
	})
	if err != nil || r.Certificates == None {
		return err
	}
	return r.editSecret(ctx, "metrics", func(data secretData) error {
		randomIfMissing(data, "token")
		data[pki.CAFile] = trusted
		return nil
	})
}

func randomIfMissing(data secretData, key string) []byte {
	if len(data[key]) == 0 {
		data[key] = []byte(rand.Text())
	}
	return data[key]
}

// writeCertificates returns the CAs that clients must trust.
func (r *Release) writeCertificates(ctx context.Context, now time.Time) (trusted []byte, err error) {
	switch r.Certificates {
	case None:
		return nil, nil
	case Own:
		admin, err := r.readSecret(ctx, "admin-tls")
		if trusted = admin.Data[pki.CAFile]; err == nil && len(trusted) == 0 {
			err = exit.Usage("create the Secrets first (docs/operate/kubernetes.md)",
				"security.ownCertificates is set, but there is no Secret %s-admin-tls with the key ca.crt", r.Name)
		}
		return trusted, err
	case Issued:
	}
	ca, trusted, err := r.authority(ctx, now)
	if err != nil {
		return nil, err
	}
	for _, component := range []string{"quorum", "broker", "console", "admin"} {
		err := r.editSecret(ctx, component+"-tls", func(data secretData) error {
			data[pki.CAFile] = trusted
			return issue(data, ca, r.holders(component), now)
		})
		if err != nil {
			return nil, err
		}
	}
	return trusted, nil
}

// authority returns the signing CA and all trusted CAs. It creates a CA only for a release without certificates,
// because running nodes would reject the certificates of another one.
func (r *Release) authority(ctx context.Context, now time.Time) (ca *pki.Authority, trusted []byte, err error) {
	signed, err := r.readSecret(ctx, "quorum-tls")
	if err != nil {
		return nil, nil, err
	}
	err = r.editSecret(ctx, "ca", func(data secretData) (err error) {
		if len(data) == 0 && len(signed.Data) == 0 {
			if ca, err = pki.NewAuthority(r.Name, now); err != nil {
				return err
			}
			data[pki.CAFile], data[pki.CAKeyFile] = ca.CertPEM, ca.KeyPEM
		}
		trusted = data[pki.CAFile]
		if ca, err = pki.ParseAuthority(trusted, data[pki.CAKeyFile]); err != nil {
			return exit.Failed("restore the Secret, or replace the CA (docs/operate/kubernetes.md)",
				"Secret %s-ca is missing or invalid: %w", r.Name, err)
		}
		return nil
	})
	return ca, trusted, err
}

// holders returns the holders of a component's certificates, by the name of their files. Each node also has the name
// of its Service, which Prometheus verifies.
func (r *Release) holders(component string) map[string]pki.Holder {
	holders := make(map[string]pki.Holder)
	switch component {
	case "quorum":
		for id := firstVoter; id < firstVoter+r.Voters; id++ {
			holders[strconv.Itoa(id)] = pki.Controller(int32(id), r.pod(component, id), r.service(component))
		}
	case "broker":
		namespace, _, _ := strings.Cut(r.Domain, ".")
		for id := firstBroker; id < firstBroker+r.Brokers; id++ {
			hosts := []string{r.pod(component, id), r.service(component), r.Name, r.Name +
				"." + namespace, r.Name + "." + namespace + ".svc", r.Name + "." + r.Domain}
			if r.ExternalHost != "" {
				hosts = append(hosts, strings.ReplaceAll(r.ExternalHost, "{id}", strconv.Itoa(id)))
			}
			holders[strconv.Itoa(id)] = pki.Broker(int32(id), hosts...)
		}
	case "console":
		holders["tls"] = pki.Holder{Name: consoleUser, Hosts: append([]string{r.service(component), "localhost"}, r.ConsoleHosts...)}
	default:
		holders["tls"] = pki.Client(pki.Admin)
	}
	return holders
}

// issue gives each holder a current certificate. It keeps the files of other holders, because their pods may still run.
func issue(data secretData, ca *pki.Authority, holders map[string]pki.Holder, now time.Time) error {
	for file, h := range holders {
		if ca.IsCurrent(h, data[file+".crt"], data[file+".key"], now) {
			continue
		}
		if err := h.Validate(); err != nil {
			return err
		}
		pair, err := ca.Issue(ca.Template(h, now))
		if err != nil {
			return err
		}
		data[file+".crt"], data[file+".key"] = pair.CertPEM, pair.KeyPEM
	}
	return nil
}

// readSecret returns the Secret NAME-suffix, or an empty one if it does not exist.
func (r *Release) readSecret(ctx context.Context, suffix string) (secret object[[]byte], err error) {
	if err = r.API.get(ctx, r.API.path("secrets", r.Name+"-"+suffix), &secret); errors.Is(err, errNotFound) {
		err = nil
	}
	return secret, err
}

// editSecret stores the Secret NAME-suffix if edit changes it. It fails if another process has written it meanwhile.
func (r *Release) editSecret(ctx context.Context, suffix string, edit func(secretData) error) error {
	old, err := r.readSecret(ctx, suffix)
	if err != nil {
		return err
	}
	name := r.Name + "-" + suffix
	edited := object[[]byte]{Metadata: metadata{Name: name, ResourceVersion: old.Metadata.ResourceVersion}, Data: secretData{}}
	maps.Copy(edited.Data, old.Data)
	if err := edit(edited.Data); err != nil || maps.EqualFunc(old.Data, edited.Data, bytes.Equal) {
		return err
	}
	method, path := http.MethodPatch, r.API.path("secrets", name)
	if old.Metadata.ResourceVersion == "" {
		method, path = http.MethodPost, r.API.path("secrets", "")
		edited.Metadata.Labels = map[string]string{"app.kubernetes.io/name": "skiff", "app.kubernetes.io/part-of": r.Name}
	}
	if _, err = r.API.send(ctx, method, path, edited); err == nil {
		r.Logger.Info("secret written", "name", name)
	}
	return err
}
