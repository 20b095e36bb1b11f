package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestSecuredNodeRejectsAnOpenAdminPort(t *testing.T) {
	for setting, want := range map[string]string{
		"admin.tls=false":              "without authentication",
		"admin.token=":                 "at least 16 characters",
		"admin.token=0123456789abcdef": "<nil>",
		"admin.tls=true":               "<nil>",
		"admin.allow.anonymous=true":   "<nil>",
		"controller.tls=accept":        "<nil>",
	} {
		key, value, _ := strings.Cut(setting, "=")
		_, err := LoadQuorum(quorumFlags(flagged("admin.listeners", ":9644"),
			flagged("controller.tls", "required"), flagged("super.users", "User:CN=admin"),
			flagged("ssl.keystore.location", "key.pem"), flagged("tls.ca.file", "ca.crt"), flagged(key, value)))
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", setting, err, want)
		}
	}
}

func TestAdminPortTakesItsOwnCertificateWithoutAWarning(t *testing.T) {
	q, err := LoadQuorum(quorumFlags(flagged("admin.tls", "true"),
		flagged("listener.name.admin_http.ssl.keystore.location", "admin.pem")))
	if err != nil {
		t.Fatal(err)
	}
	if file := q.AdminAccess.TLS.Key.File; file != "admin.pem" || strings.Contains(fmt.Sprint(q.Warnings), "admin_http") {
		t.Errorf("got key file %q and warnings %q", file, q.Warnings)
	}
}
