package schema

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestCostlySchemasDoNotReachTheLibraries(t *testing.T) {
	t.Parallel()
	doubling := `{"type":"record","name":"r0","fields":[]}`
	for i := 1; i < 50; i++ { // the test would never end if the defaults were checked
		doubling = fmt.Sprintf(`{"type":"record","name":"r%d","fields":[{"name":"a","type":%s,"default":{}},{"name":"b","type":"r%d","default":{}}]}`, i, doubling, i-1)
	}
	if _, err := compileAvro([]source{{Text: doubling}}); err != nil {
		t.Error(err)
	}
	long := strings.Repeat("n", scopeBytesMax+1)
	for _, text := range []string{
		`{"type":"fixed","size":1,"name":"` + long + `.a"}`,
		`["null",{"type":"fixed","size":1,"name":"a","namespace":"` + long + `"}]`,
		strings.Repeat(`{"type":"array","items":`, 500) + `"int"` + strings.Repeat("}", 500),
	} {
		if _, err := compileAvro([]source{{Text: text}}); err == nil || !strings.Contains(err.Error(), "has more than") {
			t.Errorf("%.50s: %v", text, err)
		}
	}
	for _, text := range []string{
		"package " + long + ";", "enum " + long + "{A=0;}",
		"service " + long + "{}", "message a{optional group N" + long + "=1{}}",
		strings.Repeat("message "+long[:100]+"{", 6) + "}}}}}}",
	} {
		if _, err := compileProtobuf(t.Context(), []source{{name: "a.proto", Text: text}}); !errors.Is(err, errLongScope) {
			t.Errorf("%.50s: %v", text, err)
		}
	}
}
