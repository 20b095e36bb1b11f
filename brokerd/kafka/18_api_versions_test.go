package kafka

import (
	"encoding/binary"
	"errors"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
)

func TestApiVersionsListsTheTable(t *testing.T) {
	eachVersion(t, apiVersionsAPI.served, func(t *testing.T, version int16) {
		ts := newTestServer(t, nil)
		req := kmsg.NewPtrApiVersionsRequest()
		req.ClientSoftwareName, req.ClientSoftwareVersion = "some-client", "1.2.3"
		resp := ask[*kmsg.ApiVersionsResponse](t, ts, req, version)
		if resp.ErrorCode != 0 || len(resp.ApiKeys) != len(allAPIs()) {
			t.Fatalf("error %d, %d keys", resp.ErrorCode, len(resp.ApiKeys))
		}
		checkDocumented(t, resp.ApiKeys)
	})
}

// documentedVersions reads the table of docs/reference/protocol.md.
func documentedVersions(t *testing.T) map[int16]wire.VersionRange {
	t.Helper()
	text, err := os.ReadFile("../../docs/reference/protocol.md")
	if err != nil {
		t.Fatal(err)
	}
	table := map[int16]wire.VersionRange{}
	for _, row := range regexp.MustCompile(`(?m)^\| (\d+) \| \w+ \| (\d+)(?: to (\d+))? \|`).FindAllStringSubmatch(string(text), -1) {
		var numbers [3]int16
		for i := range numbers {
			if row[i+1] == "" { // one version only
				row[i+1] = row[i]
			}
			n, err := strconv.ParseInt(row[i+1], 10, 16)
			if err != nil {
				t.Fatal(err)
			}
			numbers[i] = int16(n)
		}
		table[numbers[0]] = versions(numbers[1], numbers[2])
	}
	return table
}

// checkDocumented compares the advertised versions with docs/reference/protocol.md.
func checkDocumented(t *testing.T, got []kmsg.ApiVersionsResponseApiKey) {
	t.Helper()
	want := documentedVersions(t)
	for _, k := range got {
		if w, ok := want[k.ApiKey]; !ok || k.MinVersion != w.Min || k.MaxVersion != w.Max {
			t.Errorf("%s: %d to %d, docs/reference/protocol.md has %v", kmsg.NameForKey(k.ApiKey), k.MinVersion, k.MaxVersion, w)
		}
		delete(want, k.ApiKey)
	}
	for key := range want {
		t.Errorf("%s is in docs/reference/protocol.md and not offered", kmsg.NameForKey(key))
	}
}

// Clients start to use a protocol as soon as its API key is advertised.
func TestNeverAdvertised(t *testing.T) {
	for _, a := range allAPIs() {
		if slices.Contains([]int16{71, 72, 76, 77, 78, 79, 83, 84, 85, 86, 87, 88, 89, 90, 91, 92}, a.key) {
			t.Errorf("%s is advertised", kmsg.NameForKey(a.key))
		}
		if req := kmsg.RequestForKey(a.key); req == nil || req.MaxVersion() < a.served.Max {
			t.Errorf("key %d: version %d is not supported by kmsg", a.key, a.served.Max)
		}
	}
}

// A future client sends an unknown version with a body that cannot be parsed. It must get a version 0 response with
// UNSUPPORTED_VERSION and the full list (KIP-511).
func TestApiVersionsOfTheFuture(t *testing.T) {
	for _, version := range []int16{6, 9, 32767, -1} {
		ts := newTestServer(t, nil)
		c := ts.pipe("PLAINTEXT")
		body := []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
		writeRaw(t, c, 18, version, 77, "future", body)
		resp := kmsg.NewPtrApiVersionsResponse()
		readRaw(t, c, resp, 77)
		if resp.ErrorCode != kerr.UnsupportedVersion.Code || len(resp.ApiKeys) != len(allAPIs()) {
			t.Fatalf("v%d: error %d, %d keys", version, resp.ErrorCode, len(resp.ApiKeys))
		}
		// The connection stays open, and the client retries with a supported version.
		writeRaw(t, c, 18, 0, 78, "future", nil)
		readRaw(t, c, resp, 78)
		if resp.ErrorCode != 0 {
			t.Fatalf("v0 afterwards: error %d", resp.ErrorCode)
		}
	}
}

func TestApiVersionsChecksTheExpectedBroker(t *testing.T) {
	ts := newUnopenedServer(t, nil)
	own, other := new(uuid(0xc1).String()), new(uuid(0xc2).String())
	for _, row := range []struct {
		cluster *string
		node    int32
		want    error
	}{
		{nil, -1, nil}, {own, 1, nil}, {own, -1, kerr.InvalidRequest}, {nil, 1, kerr.InvalidRequest},
		{own, 2, kerr.RebootstrapRequired}, {other, 1, kerr.RebootstrapRequired},
	} {
		req := &kmsg.ApiVersionsRequest{ClientSoftwareName: "a", ClientSoftwareVersion: "1", ClusterID: row.cluster, NodeID: row.node}
		resp := ask[*kmsg.ApiVersionsResponse](t, ts, req, 5)
		if err := kerr.ErrorForCode(resp.ErrorCode); !errors.Is(err, row.want) || (len(resp.ApiKeys) > 0) != (err == nil) {
			t.Errorf("%+v: %v with %d keys", row, err, len(resp.ApiKeys))
		}
	}
}

func TestApiVersionsWantsASoftwareName(t *testing.T) {
	tests := map[string]struct {
		name, version string
		want          int16
	}{
		"good":                {"apache-kafka-java", "4.0.0", 0},
		"one letter":          {"x", "1", 0},
		"empty name":          {"", "1", kerr.InvalidRequest.Code},
		"empty version":       {"x", "", kerr.InvalidRequest.Code},
		"ends with a dash":    {"x-", "1", kerr.InvalidRequest.Code},
		"has a space":         {"x y", "1", kerr.InvalidRequest.Code},
		"line break":          {"x\n", "1", kerr.InvalidRequest.Code},
		"version with quotes": {"x", `"1"`, kerr.InvalidRequest.Code},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			req := kmsg.NewPtrApiVersionsRequest()
			req.ClientSoftwareName, req.ClientSoftwareVersion = tt.name, tt.version
			if resp := ask[*kmsg.ApiVersionsResponse](t, newTestServer(t, nil), req, 3); resp.ErrorCode != tt.want {
				t.Fatalf("error %d, want %d", resp.ErrorCode, tt.want)
			}
		})
	}
}

// writeRaw sends a request with an arbitrary body.
func writeRaw(t *testing.T, c net.Conn, key, version int16, correlationID int32, clientID string, body []byte) {
	t.Helper()
	if _, err := c.Write(rawRequest(key, version, correlationID, clientID, body)); err != nil {
		t.Fatal(err)
	}
}

// rawRequest is the frame of a request with an arbitrary body.
func rawRequest(key, version int16, correlationID int32, clientID string, body []byte) []byte {
	var b []byte
	b = binary.BigEndian.AppendUint16(b, uint16(key))
	b = binary.BigEndian.AppendUint16(b, uint16(version))
	b = binary.BigEndian.AppendUint32(b, uint32(correlationID))
	b = binary.BigEndian.AppendUint16(b, uint16(len(clientID)))
	b = append(append(b, clientID...), body...)
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...)
}

// readRaw reads one response.
func readRaw(t *testing.T, c net.Conn, resp kmsg.Response, correlationID int32) {
	t.Helper()
	frame, err := wire.ReadFrame(c, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	if err := wire.ParseResponse(frame, resp, correlationID); err != nil {
		t.Fatal(err)
	}
}
