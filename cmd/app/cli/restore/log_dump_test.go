package restore

import (
	"bytes"
	"encoding/base64"
	"errors"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Neither the text nor the JSON output may contain SCRAM keys.
func TestLogDumpHidesKeys(t *testing.T) {
	entry, err := fsm.EncodeEnvelope(&metadatav1.Envelope{
		Format: fsm.EnvelopeFormat, ClusterId: fsm.UUID{1}.String(),
		Lineage: fsm.LineageID{Number: 1, UUID: fsm.UUID{2}}.Proto(),
		Batches: []*metadatav1.Batch{{Records: []*metadatav1.Record{{Kind: &metadatav1.Record_UserScramCredential{UserScramCredential: &metadatav1.UserScramCredential{
			Name: "ann", Mechanism: 1, Salt: []byte("SALTSALT"), StoredKey: []byte("KEYSKEYS"), ServerKey: []byte("KEYSKEYS"), Iterations: 4096,
		}}}}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	var o dumped
	o.decode(entry)
	shown := string(o.Envelope)
	for _, b := range o.batches {
		for _, r := range b.GetRecords() {
			shown += recordText(r)
		}
	}
	for _, secret := range []string{"SALTSALT", "KEYSKEYS"} {
		if strings.Contains(shown, secret) || strings.Contains(shown, base64.StdEncoding.EncodeToString([]byte(secret))) {
			t.Errorf("%s is shown in %s", secret, shown)
		}
	}
	if !strings.Contains(shown, "ann") {
		t.Errorf("the credential itself is not shown: %s", shown)
	}
}

// TestOutputOutsideTablesIsEscaped covers the text that does not pass through output.Print.
func TestOutputOutsideTablesIsEscaped(t *testing.T) {
	const name = "a\x1b]0;title\a\u009b"
	var out bytes.Buffer
	entry := dumped{batches: []*metadatav1.Batch{{Cause: &metadatav1.Cause{Principal: name}}}, Trouble: name}
	err := errors.Join(
		(&dump{w: &out}).printEntry(entry),
		(&dump{w: &out, json: true}).printEntry(entry),
		diffed{Changes: []diffChange{{Kind: "quota", Name: name, B: name}}}.printChanges(&out, output.Table))
	if err != nil {
		t.Fatal(err)
	}
	config.Report(&out, "skiff", exit.Failed(name, "%s", name))
	if text := out.String(); strings.ContainsAny(text, "\x1b\a\u009b") {
		t.Errorf("got %q", text)
	}
}
