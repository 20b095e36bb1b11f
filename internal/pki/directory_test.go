package pki

import (
	"crypto/x509"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

var start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newDirectory(t *testing.T) Directory {
	d := Directory(t.TempDir())
	must(d.Create(CreateOptions{
		Cluster: "prod", Holders: []Holder{Client("alice"), Broker(1, "b1", "10.0.0.1"), Combined(2, "n2")},
	}, start))
	return d
}

// verifies reports whether broker 1 accepts a certificate for a purpose.
func verifies(d Directory, cert *x509.Certificate, usage x509.ExtKeyUsage) bool {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(d.Path("broker-1", CAFile))))
	_, err := cert.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: start, KeyUsages: []x509.ExtKeyUsage{usage}})
	return err == nil
}

func certificateOf(d Directory, name string) *x509.Certificate {
	return must(readCertificates(d.Path(name, CertFile)))[0]
}

func TestCreateAddsOnlyWhatIsMissing(t *testing.T) {
	d := newDirectory(t)
	broker := certificateOf(d, "broker-1")
	created := must(d.Create(CreateOptions{Holders: []Holder{Broker(1, "b1"), Client("bob")}}, start))
	if !slices.Equal(created, []string{"bob"}) || !broker.Equal(certificateOf(d, "broker-1")) {
		t.Errorf("created %q, want only bob", created)
	}
	if !verifies(d, broker, x509.ExtKeyUsageServerAuth) ||
		verifies(d, certificateOf(d, "bob"), x509.ExtKeyUsageServerAuth) {
		t.Error("a node must be valid as a server, and a client must not")
	}
	if mode := must(os.Stat(d.Path("", CAKeyFile))).Mode(); mode != 0o600 {
		t.Errorf("the CA's key has mode %v", mode)
	}
}

func TestCreateRejectsBadInput(t *testing.T) {
	d := newDirectory(t)
	for want, o := range map[string]CreateOptions{
		`not of "test"`:       {Cluster: "test"},
		"invalid client name": {Holders: []Holder{Client("../x")}},
		"reserved":            {Holders: []Holder{Client("broker-7")}},
		"invalid host":        {Holders: []Holder{Broker(7, "")}},
		"listed twice":        {Holders: []Holder{Broker(7, "a"), Broker(7, "b")}},
		"not valid for b9":    {Holders: []Holder{Broker(1, "b9")}},
	} {
		if _, err := d.Create(o, start); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	before := must(d.List(start))
	must(0, os.Remove(d.Path("", CAKeyFile)))
	if _, err := d.Create(CreateOptions{Cluster: "prod"}, start); err == nil ||
		!reflect.DeepEqual(before, must(d.List(start))) {
		t.Errorf("a CA whose key is offline must stay: %v", err)
	}
}

func TestRenewReplacesWhatIsDueAndKeepsTheNames(t *testing.T) {
	d := newDirectory(t)
	before := must(d.List(start))
	// As after an interruption.
	must(0, os.WriteFile(d.Path("alice", KeyFile), must(os.ReadFile(d.Path("broker-1", KeyFile))), 0o600))
	for _, step := range []struct {
		days time.Duration
		want string
	}{{0, "alice"}, {0, ""}, {295, "combined-2"}, {400, "alice broker-1"}} {
		if got := strings.Join(must(d.Renew(false, start.Add(step.days*day))), " "); got != step.want {
			t.Errorf("day %d: renewed %q, want %q", step.days, got, step.want)
		}
	}
	for i, e := range must(d.List(start.Add(400 * day))) {
		if e.Expires = before[i].Expires; !reflect.DeepEqual(e, before[i]) {
			t.Errorf("got %+v, want %+v", e, before[i])
		}
	}
}

func TestNewCAWithdrawsOldCertificatesInTheLastStep(t *testing.T) {
	d := newDirectory(t)
	old := certificateOf(d, "alice")
	// An interrupted attempt has written a CA without its key.
	must(0,
		d.write("", file{CAFile, slices.Concat(must(NewAuthority("prod", start)).CertPEM, must(d.Authority()).CertPEM)}))
	must(0, d.NewCA(start))
	must(0, d.NewCA(start))
	if n := len(must(readCertificates(d.Path("alice", CAFile)))); n != 2 || d.DropOldCA() == nil {
		t.Fatalf("%d CAs are trusted; want 2, and that the old one cannot be dropped yet", n)
	}
	must(d.Renew(true, start))
	accepted := func() [2]bool {
		return [2]bool{verifies(d, old, x509.ExtKeyUsageClientAuth), verifies(d, certificateOf(d, "alice"), x509.ExtKeyUsageClientAuth)}
	}
	during := accepted()
	must(0, d.DropOldCA())
	if after := accepted(); during != [2]bool{true, true} || after != [2]bool{false, true} {
		t.Errorf("old and new certificate accepted: %v during the change, %v after it", during, after)
	}
}

func TestLaterNodesGetTheSameNodeDirectory(t *testing.T) {
	d := Directory(t.TempDir())
	must(d.Create(CreateOptions{Cluster: "prod", Holders: []Holder{Broker(1, "b1")}, NodeDir: "/etc/skiff"}, start))
	must(d.Create(CreateOptions{Holders: []Holder{Broker(4, "b4")}}, start))
	text := string(must(os.ReadFile(d.Path("broker-4", NodeConfigFile))))
	if !strings.Contains(text, "tls.cert.file=/etc/skiff/tls.crt") || !strings.Contains(text, "first --config") {
		t.Errorf("got\n%s", text)
	}
	if entries := must(d.List(start)); slices.ContainsFunc(entries, func(e Entry) bool { return e.Problem != "" }) {
		t.Errorf("got %+v", entries)
	}
}
