package main

import (
	"strings"
	"testing"
)

func TestSummaryNamesEveryReasonButCountsOtherTiersTogether(t *testing.T) {
	const events = `
{"Action":"output","Package":"a","Test":"Kcat","Output":"    a_test.go:1: started\n"}
{"Action":"output","Package":"a","Test":"Kcat","Output":"    a_test.go:2: kcat is not installed\n"}
{"Action":"output","Package":"b","Test":"Kcat","Output":"    b_test.go:3: -short: runs kcat\n"}
{"Action":"output","Package":"a","Test":"Kcat","Output":"--- SKIP: Kcat (0.00s)\n"}
{"Action":"skip","Package":"a","Test":"Kcat"}
{"Action":"skip","Package":"b","Test":"Kcat"}
{"Action":"output","Package":"b","Test":"Long","Output":"    b_test.go:4: run make long SUITE=torture\n"}
{"Action":"skip","Package":"b","Test":"Long"}
{"Action":"skip","Package":"b","Test":"Silent"}
{"Action":"pass","Package":"b","Test":"Passed"}
{"Action":"skip","Package":"c"}`
	reasons, err := countReasons(strings.NewReader(events))
	want := "Skipped tests: 1 (Silent gives no reason), 1 (kcat is not installed), 2 (" + otherTier + ")."
	if got := summary(reasons); err != nil || got != want {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
	if _, err := countReasons(strings.NewReader("{")); err == nil {
		t.Error("output that is cut off gives no error")
	}
}

func TestSuitesThatDidNotRunAreNamed(t *testing.T) {
	if got := leftOut([]string{"./test/e2e/...", "./test/harness"}); !strings.HasSuffix(got, ": test/e2e, test/harness.") {
		t.Errorf("got %q", got)
	}
	if got := leftOut(nil); got != "" {
		t.Errorf("without a suite: got %q", got)
	}
}
