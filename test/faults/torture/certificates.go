package torture

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/test/harness"
)

const (
	renewInterval = 10 * time.Second
	// workloadUser produces and consumes. It has ACLs instead of being a super user.
	workloadUser, workloadPassword = "workload", "workload-password"
)

// secureSettings make nodes load new certificates quickly, and clients authenticate again and again.
var secureSettings = []string{"tls.reload.interval.ms=500", "connections.max.reauth.ms=15000"}

// workloadLogin creates the workload's user in a secure cluster, and returns the options of its clients.
func (r *run) workloadLogin(cluster *harness.Cluster) []kgo.Opt {
	r.t.Helper()
	if !r.options.Secure {
		return nil
	}
	for _, args := range [][]string{
		{"user", "set", workloadUser},
		{"acl", "add", "--allow-principal", "User:" + workloadUser, "--operation", "read,write", "--topic", topicName},
	} {
		if _, err := cluster.SkiffWithInput(workloadPassword, args...); err != nil {
			r.t.Fatal(err)
		}
	}
	cluster.AwaitAgreement(patience)
	dialer := cluster.TLSDialer()
	if r.options.script != nil {
		dialer = kgo.Dialer(r.dialUntilValid)
	}
	return []kgo.Opt{dialer, kgo.SASL(scram.Auth{User: workloadUser, Pass: workloadPassword}.AsSha512Mechanism())}
}

// dialUntilValid reports the invalid certificate of an outage like a refused connection. The client then retries,
// instead of failing its records.
func (r *run) dialUntilValid(ctx context.Context, _, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	conn, err := r.cluster.AdminTLS().Dial(ctx, address)
	if errors.As(err, new(*tls.CertificateVerificationError)) {
		err = &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	}
	return conn, err
}

// rotateCertificates renews all certificates at an interval until stop is closed. The second renewal replaces the CA,
// and happens even in a short run. A script changes the certificates itself.
func (r *run) rotateCertificates(ctx context.Context, stop <-chan struct{}) error {
	ticker := time.NewTicker(renewInterval)
	defer ticker.Stop()
	for r.options.Secure && r.options.script == nil {
		select {
		case <-stop:
			if r.report.CAChanges > 0 {
				return nil
			}
		case <-ticker.C:
		}
		renew := []string{"renew", "--all"}
		steps := [][]string{renew}
		if r.report.Renewals == 1 {
			steps = [][]string{{"new-ca"}, renew, {"new-ca", "--finish"}}
			r.report.CAChanges++
		}
		for _, args := range steps {
			if err := r.changeCertificates(ctx, args); err != nil {
				return err
			}
		}
		r.report.Renewals++
	}
	return nil
}

// changeCertificates runs one pki command. Like an operator, it then waits until every node has loaded the files.
func (r *run) changeCertificates(ctx context.Context, args []string) error {
	cluster := r.system.cluster
	r.report.note(r.t.Logf)("pki %v", args)
	if _, err := cluster.Skiff(append([]string{"pki", "--out", string(cluster.Secrets().PKI())}, args...)...); err != nil {
		return err
	}
	if err := cluster.AdminTLS().Reload(); err != nil {
		return err
	}
	waiting := slices.Clone(r.system.nodes)
	return await(ctx, "all nodes have loaded their certificates", func(context.Context) (last error) {
		waiting = slices.DeleteFunc(waiting, func(n localcluster.Node) bool {
			err := checkLoaded(cluster, n)
			last = cmp.Or(err, last)
			return err == nil
		})
		return last
	})
}

// checkLoaded returns an error unless all listeners of a node use the files that are on disk.
func checkLoaded(cluster *harness.Cluster, n localcluster.Node) error {
	holder, dir := pki.Broker(n.ID).Name, cluster.Secrets().PKI()
	if n.Role == localcluster.Quorum {
		holder = pki.Controller(n.ID).Name
	}
	files, err := tlsfiles.Open(tlsfiles.Config{
		Key:   tlsfiles.Source{File: dir.Path(holder, pki.KeystoreFile)},
		Trust: tlsfiles.Source{File: dir.Path(holder, pki.CAFile)},
	}, nil)
	if err != nil {
		return err
	}
	status, err := cluster.Status(n.Name)
	if err != nil {
		return err
	}
	want := files.Status()
	if len(status.TLS) == 0 || slices.ContainsFunc(status.TLS, func(got tlsfiles.Status) bool {
		return got.Certificate.Fingerprint != want.Certificate.Fingerprint || len(got.TrustedCAs) != len(want.TrustedCAs)
	}) {
		return fmt.Errorf("%s uses %+v", n.Name, status.TLS)
	}
	return nil
}
