package security

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/test/harness"
)

const (
	quorumAddresses = " --controllers c1.example:9093,c2.example:9093"
	asAdmin         = " --command-config pki/admin/client.properties" + quorumAddresses
)

// expect repeats a script until it fails with the text, or succeeds if the text is empty.
func (p *productionSetup) expect(script, failure string) {
	p.t.Helper()
	harness.Eventually(p.t, patience, fmt.Sprintf("the result %q", failure), func() error {
		err := p.shell(script)
		switch {
		case failure == "":
			return err
		case err == nil:
			return fmt.Errorf("%s has succeeded", script)
		case strings.Contains(strings.TrimPrefix(err.Error(), script), failure):
			return nil
		}
		return err
	})
}

// steal copies the files of a holder, and returns the name of a client file that uses them.
func (p *productionSetup) steal(holder string) string {
	p.t.Helper()
	p.expect(fmt.Sprintf("cp pki/%[1]s/%s %[1]s.pem", holder, pki.KeystoreFile), "")
	saveLines(p.t, filepath.Join(p.dir, holder+".properties"),
		"security.protocol=SSL", "ssl.keystore.type=PEM", "ssl.truststore.type=PEM",
		"ssl.keystore.location="+filepath.Join(p.dir, holder+".pem"), "ssl.truststore.location="+
			filepath.Join(p.dir, "pki", pki.CAFile))
	return holder + ".properties"
}

func (p *productionSetup) load(file string) *config.Client {
	p.t.Helper()
	c, err := config.LoadClient(filepath.Join(p.dir, file))
	if err != nil {
		p.t.Fatal(err)
	}
	return c
}

// expectPages waits until the admin pages of a quorum node and of a broker respond with a status.
func (p *productionSetup) expectPages(file string, want int) {
	p.t.Helper()
	client := &http.Client{
		Transport: &http.Transport{TLSClientConfig: p.load(file).BrokerTLS.ClientConfig("127.0.0.1")}, Timeout: patience,
	}
	for _, page := range []string{
		"c1.example:9644/metrics", "c1.example:9644/status", "b1.example:9645/metrics", "b1.example:9645/status",
	} {
		harness.Eventually(p.t, patience, fmt.Sprintf("%s responds to %s with %d", page, file, want), func() error {
			resp, err := client.Get("https://" + p.localize(page))
			if err == nil && resp.StatusCode != want {
				return errors.Join(errors.New(resp.Status), resp.Body.Close())
			}
			if err != nil {
				return err
			}
			return resp.Body.Close()
		})
	}
}

// openKafka returns a connection to broker 1 on which a request has succeeded.
func (p *productionSetup) openKafka(c *config.Client) (io.ReadCloser, error) {
	conn, err := c.BrokerTLS.Dial(p.t.Context(), p.localize("b1.example:9094"))
	if err != nil {
		return nil, err
	}
	p.t.Cleanup(func() { conn.Close() })
	_, err = conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.ApiVersionsRequest{}, 1))
	if err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	return conn, errors.Join(err, conn.SetDeadline(time.Now().Add(patience)))
}

func (p *productionSetup) expectClosed(conn io.Reader) {
	p.t.Helper()
	_, err := io.Copy(io.Discard, conn)
	if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) {
		p.t.Errorf("the connection is still open: %v", err)
	}
}

func TestAccessEndsWhenItShould(t *testing.T) {
	t.Parallel()
	p := startProduction(t)
	p.adminPagesNeedDescribe()
	p.connectionEndsWithItsCertificate()
	p.removedBrokerHasNoPower()
	p.replacedQuorumNodeHasNoPower()
}

func (p *productionSetup) adminPagesNeedDescribe() {
	const prometheus = "pki/prometheus/client.properties"
	p.expect("skiff pki create --clients prometheus", "")
	p.expectPages("pki/admin/client.properties", http.StatusOK)
	p.expectPages(prometheus, http.StatusForbidden)
	p.expect("skiff acl add --allow-principal User:CN=prometheus --operation describe --cluster"+asAdmin, "")
	p.expectPages(prometheus, http.StatusOK)
	const bundle = "skiff debug bundle b.tar.gz --overwrite --admin c1.example:9644,b1.example:9645"
	p.expect(bundle+asAdmin+"; tar tzf b.tar.gz | grep -c -e quorum-101/config.json -e broker-1/config.json | grep 2", "")
	p.expect(bundle+quorumAddresses+" --command-config "+prometheus+" | grep 'config.json.*needs DescribeConfigs'", "")

	deny := "skiff pki deny --cert pki/prometheus/" + pki.CertFile + asAdmin
	p.expect(deny+" --dry-run | grep denied; test $(skiff pki denied -o json"+asAdmin+") = []", "")
	p.expect(deny, "")
	p.expectPages(prometheus, http.StatusForbidden)
	p.expect("skiff pki allow $(skiff pki denied"+asAdmin+" | grep -o 'key-sha256:[0-9a-f]*')"+asAdmin, "")
	p.expectPages(prometheus, http.StatusOK)
	p.expect("skiff history"+asAdmin+" | grep 'allowed again'", "")
}

func (p *productionSetup) ca() *pkitest.CA {
	authority, err := pki.Directory(filepath.Join(p.dir, "pki")).Authority()
	if err != nil {
		p.t.Fatal(err)
	}
	return pkitest.From(p.t, authority)
}

func (p *productionSetup) connectionEndsWithItsCertificate() {
	var conn io.Reader
	file := p.steal("admin")
	harness.Eventually(p.t, patience, "a certificate works before it expires", func() (err error) {
		pair := p.ca().Issue(pki.Client("admin"), pkitest.ExpiresIn(3*time.Second))
		saveLines(p.t, filepath.Join(p.dir, "admin.pem"), string(pair.KeyPEM), string(pair.CertPEM))
		c, err := config.LoadClient(filepath.Join(p.dir, file))
		if err == nil {
			conn, err = p.openKafka(c)
		}
		return err
	})
	p.expectClosed(conn)
}

func (p *productionSetup) removedBrokerHasNoPower() {
	stolen := p.steal("broker-3")
	conn, err := p.openKafka(p.load(stolen))
	if err != nil {
		p.t.Fatal(err)
	}
	p.expectPages(stolen, http.StatusOK)
	p.expect("skiff broker unregister 3"+asAdmin, "broker 3 is running")
	if err := p.processes["broker-3"].Signal(syscall.SIGTERM); err != nil {
		p.t.Fatal(err)
	}
	p.expect("skiff broker unregister 3"+asAdmin, "")

	p.expectClosed(conn)
	if _, err := p.openKafka(p.load(stolen)); err == nil {
		p.t.Error("broker 1 accepts the certificate of the removed broker")
	}
	p.expectPages(stolen, http.StatusForbidden)
	intrude := "echo secret | skiff user set intruder --timeout 1s --command-config " + stolen + quorumAddresses
	p.expect(intrude, "refused our certificate")
	p.expect("skiff security review"+asAdmin+" | grep denial.*skiff://prod/broker/3", "")

	p.expect("skiff pki allow skiff://prod/broker/3"+asAdmin, "")
	p.expect(intrude, "broker 3 is not registered")
	p.expect("skiff security review"+asAdmin+" 2>&1 | grep 'skiff pki deny skiff://prod/broker/3'", "")
	p.expect("! skiff user list"+asAdmin+" | grep intruder", "")
}

func (p *productionSetup) replacedQuorumNodeHasNoPower() {
	stolen := p.steal("controller-103")
	save := "skiff snapshot save --overwrite stolen.snapshot --timeout 2s --from c1.example:9093 --command-config " + stolen
	p.expect(save, "")
	p.expect("mv pki/controller-103 old-103; skiff pki create --controllers 103@new3.example --node-dir /etc/skiff", "")
	blocks := productionBlocks(p.t)
	p.start(pki.Controller(103), 3,
		strings.NewReplacer("//c1.", "//new1.", "admin.listeners=c1.", "admin.listeners=new1.").Replace(blocks[1]), blocks[3])
	p.expect("skiff quorum replace 103@new3.example:9093"+asAdmin, "")
	p.expect(save, "refused our certificate")
	p.expect("skiff snapshot save --overwrite new.snapshot --from c1.example:9093 --command-config "+
		p.steal("controller-103"), "")
	p.expect("skiff pki deny skiff://prod/controller/103"+asAdmin, "quorum node 103, which is running")
}
