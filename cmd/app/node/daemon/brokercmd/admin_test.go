package brokercmd

import (
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

func TestBrokerWithAnExpiredCertificateIsNotReady(t *testing.T) {
	expiry := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	certificates := []tlsfiles.Status{{Listener: "CONTROLLER"}, {Listener: "CLIENT", Expires: expiry}}
	if s := checkCertificates(brokerd.Status{Ready: true}, certificates, expiry); !s.Ready {
		t.Errorf("not ready before the expiry: %s", s.NotReady)
	}
	s := checkCertificates(brokerd.Status{Ready: true}, certificates, expiry.Add(time.Second))
	if s.Ready || !strings.Contains(s.NotReady, "CLIENT expired") {
		t.Errorf("after the expiry: ready %t, %q", s.Ready, s.NotReady)
	}
}
