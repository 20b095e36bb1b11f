package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// The test counts the exported sentinel errors in the source of each lower package, and compares that with the entries
// of errorCodes.
func TestEverySentinelHasACode(t *testing.T) {
	inTable := map[string]int{}
	for _, e := range errorCodes {
		inTable[packageOf(e.err)]++
	}
	for pkg, dir := range map[string]string{
		"replica": "../replica", "partlog": "../partlog", "recordbatch": "../recordbatch", "client": "../../quorum/client",
	} {
		names := sentinels(t, dir)
		if len(names) == 0 || len(names) != inTable[pkg] {
			t.Errorf("%s has %d sentinels (%s), errors.go maps %d", pkg, len(names), strings.Join(names, ", "), inTable[pkg])
		}
	}
	seen := map[error]bool{}
	for _, e := range errorCodes {
		if seen[e.err] {
			t.Errorf("%q appears twice in the table", e.err)
		}
		seen[e.err] = true
		if code, known := codeOf(fmt.Errorf("append: %w", e.err)); code != e.code.Code || !known {
			t.Errorf("%q wrapped: code %d, want %d", e.err, code, e.code.Code)
		}
	}
}

// packageOf returns the package that declares a sentinel.
func packageOf(err error) string {
	for pkg, samples := range sentinelValues {
		for _, s := range samples {
			if s == err { //nolint:errorlint // compares identity on purpose
				return pkg
			}
		}
	}
	return ""
}

// sentinelValues are the sentinels by package. TestEverySentinelHasACode fails when a package has one that is not here.
var sentinelValues = map[string][]error{
	"replica": {
		replica.ErrUnknownPartition, replica.ErrNotLeaderOrFollower,
		replica.ErrFencedLeaderEpoch, replica.ErrUnknownLeaderEpoch,
		replica.ErrNotEnoughReplicas, replica.ErrNotEnoughReplicasAfterAppend,
		replica.ErrRequestTimedOut, replica.ErrOffsetOutOfRange,
		replica.ErrOffsetNotAvailable, replica.ErrNotDeletable, replica.ErrUnconfirmed, replica.ErrLeaderEpochNotAbove,
		replica.ErrStorage, replica.ErrNoSpace, replica.ErrUnreadable, replica.ErrClosed,
		replica.ErrMirrored, replica.ErrNotMirrored,
	},
	"partlog": {
		partlog.ErrCorruptBatch, partlog.ErrBatchTooLarge, partlog.ErrOutOfOrderSequence, partlog.ErrInvalidProducerEpoch,
		partlog.ErrOffsetOutOfRange, partlog.ErrNonContiguous, partlog.ErrLeaderEpoch,
		partlog.ErrStorage, partlog.ErrNoSpace, partlog.ErrClosed,
		partlog.ErrIdentity, partlog.ErrUnsupportedVersion, partlog.ErrUnverified, partlog.ErrStaleVerification,
		partlog.ErrInvalidTxnState, partlog.ErrTooManyTransactions, partlog.ErrCoordinatorFenced,
	},
	"client": {client.ErrClosed, client.ErrChangeOverridden},
	"recordbatch": {
		recordbatch.ErrCorrupt, recordbatch.ErrInvalidRecord, recordbatch.ErrTooLarge, recordbatch.ErrUnsupportedMagic,
		recordbatch.ErrUnsupportedCodec, recordbatch.ErrInvalidTimestamp, recordbatch.ErrExpansion,
	},
}

// sentinels returns the exported error variables of a package, from its sources.
func sentinels(t *testing.T, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, path := range files {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			if gen, ok := decl.(*ast.GenDecl); ok && gen.Tok == token.VAR {
				names = append(names, errNames(gen)...)
			}
		}
	}
	return names
}

// errNames returns the names of a declaration that begin with Err.
func errNames(gen *ast.GenDecl) []string {
	var names []string
	for _, spec := range gen.Specs {
		for _, name := range spec.(*ast.ValueSpec).Names {
			if strings.HasPrefix(name.Name, "Err") {
				names = append(names, name.Name)
			}
		}
	}
	return names
}

func TestUnforeseenErrorsAreUnknownServerError(t *testing.T) {
	if code, known := codeOf(errors.New("surprise")); known || code != kerr.UnknownServerError.Code {
		t.Errorf("code %d, known %t", code, known)
	}
	if code, known := codeOf(nil); !known || code != 0 {
		t.Errorf("nil: code %d, known %t", code, known)
	}
	if code, _ := codeOf(fmt.Errorf("wait: %w", context.DeadlineExceeded)); code != kerr.RequestTimedOut.Code {
		t.Errorf("deadline: code %d", code)
	}
}

func TestClientsSeeNoPathsOrInternalNames(t *testing.T) {
	const path = "/var/lib/skiff/0.log"
	for want, err := range map[string]error{
		replica.ErrStorage.Error(): fmt.Errorf("%w: write %s", replica.ErrStorage, path),
		replica.ErrNoSpace.Error(): fmt.Errorf("%w: %s", replica.ErrNoSpace, path),
		"internal error":           errors.New(path),
		"see the broker's log":     &client.Error{Code: controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR, Message: path},
		"expected 7":               fmt.Errorf("%w: expected 7", partlog.ErrOutOfOrderSequence),
		"broker 99":                &client.Error{Code: controllerv1.ErrorCode_ERROR_CODE_BROKER_ID_NOT_REGISTERED, Message: "broker 99"},
	} {
		ts := newTestServer(t, nil)
		ts.replicas.appendErr = err
		resp := ask[*kmsg.ProduceResponse](t, ts, produceTo("foo", 0, 1, batchOf(t, recordbatch.BuildOptions{}, "a")), 9)
		got := *resp.Topics[0].Partitions[0].ErrorMessage
		if !strings.Contains(got, want) || strings.ContainsAny(got, "/_") || strings.Contains(got, "partlog") {
			t.Errorf("the client sees %q, want %q", got, want)
		}
		if strings.Contains(err.Error(), path) && !strings.Contains(strings.Join(ts.logged.all(), ""), path) {
			t.Errorf("%q was not logged", err)
		}
	}
}

func TestTLSAndHTTPClientsAreNamedInTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		if err := tls.Client(ts.pipe("PLAINTEXT"), &tls.Config{ServerName: "broker"}).HandshakeContext(t.Context()); err == nil {
			t.Fatal("the TLS handshake succeeded")
		}
		if _, err := ts.pipe("PLAINTEXT").Write([]byte("GET /metrics HTTP/1.1\r\n\r\n")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		log := strings.Join(ts.logged.all(), "")
		if !strings.Contains(log, "uses TLS") || !strings.Contains(log, "uses HTTP") {
			t.Errorf("logged:\n%s", log)
		}
	})
}
