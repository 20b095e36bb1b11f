package security

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var testssl = flag.String("testssl", "", "path of testssl.sh, to scan the ports of the production setup")

// scanResult is one line of testssl.sh's report.
type scanResult struct{ ID, Severity, Finding string }

// notApplicable lists the results that say nothing about the port.
var notApplicable = []string{
	"cert_revocation", "DNS_CAArecord", // a private CA has no revocation service and no DNS record
	"engine_problem", // the scanner's own OpenSSL lacks the GOST ciphers
	"service",        // the protocol is not HTTP
}

// scanFindings returns the results that are worse than informational. A scan that did not finish is a finding too.
func scanFindings(results []scanResult) (findings []scanResult) {
	for _, id := range []string{"TLS1_3", "cert_chain_of_trust", "RC4"} {
		if !slices.ContainsFunc(results, func(r scanResult) bool { return r.ID == id }) {
			findings = append(findings, scanResult{id, "FATAL", "not checked"})
		}
	}
	for _, r := range results {
		// The scanner has no client certificate, so it cannot run these two checks on ports that require one.
		skipped := (r.ID == "secure_client_renego" || r.ID == "BREACH") &&
			strings.HasSuffix(r.Finding, "authentication prevents this from being tested")
		if !skipped && r.Severity != "OK" && r.Severity != "INFO" && !slices.Contains(notApplicable, r.ID) {
			findings = append(findings, r)
		}
	}
	return findings
}

func TestScanFindingsAreReported(t *testing.T) {
	if got := scanFindings([]scanResult{{ID: "TLS1_3", Severity: "OK"}, {ID: "RC4", Severity: "LOW"}}); len(got) != 2 {
		t.Errorf("got %v, want the missing check and RC4", got)
	}
}

// scanPort checks the protocols, ciphers, certificate and known vulnerabilities of a port.
func scanPort(t *testing.T, address, ca string) {
	if *testssl == "" {
		t.Skip("`make long SUITE=testssl` runs the scan")
	}
	t.Parallel()
	report := filepath.Join(t.TempDir(), "report.json")
	out, exit := exec.CommandContext(t.Context(), *testssl, "--quiet",
		"--color", "0", "--warnings", "off", "--nodns", "none", "--add-ca", ca,
		"--jsonfile", report, "-p", "-s", "-f", "-P", "-S", "-U", address).CombinedOutput()
	var results []scanResult
	data, err := os.ReadFile(report)
	if err == nil {
		err = json.Unmarshal(data, &results)
	}
	if findings := scanFindings(results); err != nil || len(findings) > 0 {
		t.Fatalf("findings: %q\nexit: %v, report: %v\n%s", findings, exit, err, out)
	}
	t.Logf("%d checks", len(results))
}
