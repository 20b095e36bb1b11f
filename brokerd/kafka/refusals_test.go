package kafka

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// refused counts the events of the reasons with a prefix.
func (s *Server) refused(prefix string) (n int64) {
	s.refusals.Totals(func(reason, _ string, total int64) {
		if strings.HasPrefix(reason, prefix) {
			n += total
		}
	})
	return n
}

// eachErrorField gives every list of a response one element, and calls f with each error code in it.
func eachErrorField(v reflect.Value, f func(reflect.Value)) {
	for i := range v.NumField() {
		switch field := v.Field(i); {
		case v.Type().Field(i).Name == "ErrorCode":
			f(field)
		case field.Kind() == reflect.Struct:
			eachErrorField(field, f)
		case field.Kind() == reflect.Slice && field.Type().Elem().Kind() == reflect.Struct:
			field.Set(reflect.MakeSlice(field.Type(), 1, 1))
			eachErrorField(field.Index(0), f)
		}
	}
}

func TestNoErrorOfAnyAPIIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts, unclassified := newTestServer(t, nil), kerr.InconsistentVoterSet
		c := &conn{server: ts.Server}
		for _, a := range allAPIs() {
			resp := kmsg.ResponseForKey(a.key)
			eachErrorField(reflect.ValueOf(resp).Elem(), func(code reflect.Value) {
				before := ts.refused(unclassified.Message)
				code.SetInt(int64(unclassified.Code))
				c.reportErrors(wire.RequestHeader{Key: a.key}, subject{}, resp)
				if code.SetInt(0); ts.refused(unclassified.Message) != before+1 || len(ts.refusals.Report()) != 1 {
					t.Errorf("an error code in %T is not reported", resp)
				}
			})
		}
	})
}

func TestTheErrorOfADryRunIsNoRefusal(t *testing.T) {
	for _, dryRun := range []bool{true, false} {
		ts := newTestServer(t, nil)
		ts.controller.create = func(context.Context, *controllerv1.CreateTopicsRequest) (*controllerv1.CreateTopicsResponse, error) {
			return nil, errors.New("refused")
		}
		ask[*kmsg.CreateTopicsResponse](t, ts,
			&kmsg.CreateTopicsRequest{ValidateOnly: dryRun, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "t"}}}, 7)
		if got := fmt.Sprint(ts.refusals.Report()); strings.Contains(got, "principal=") == dryRun {
			t.Errorf("with validateOnly=%t the refusals are %s", dryRun, got)
		}
	}
}

// A client with a pool of connections gets this, although no request of it is late.
func TestADroppedTransactionalRequestIsReported(t *testing.T) {
	ts := newTestServer(t, nil)
	ts.logEnd(&conn{server: ts.Server}, fmt.Errorf("id: %w", errLateRequest))
	if got := fmt.Sprint(ts.refusals.Report()); !strings.Contains(got, "may be late") || !strings.Contains(got, "pool") {
		t.Errorf("the refusals are %s", got)
	}
}
