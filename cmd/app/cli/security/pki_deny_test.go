package security

import (
	"strings"
	"testing"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

func TestADenialWarnsOfARegisteredBrokerAndOfPasswords(t *testing.T) {
	status := &quorumv1.StatusResponse{Observers: []*quorumv1.Observer{{BrokerId: 2}}}
	for name, want := range map[string]string{
		"skiff://prod/broker/2":  "broker 2 is registered",
		"skiff://prod/broker/12": "",
		"User:alice":             "not passwords",
	} {
		notes := denialNotes(&metadatav1.DeniedCertificate{Name: name}, status)[1:] // the first is about TLS
		if got := strings.Join(notes, ""); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}
