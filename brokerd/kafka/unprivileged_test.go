package kafka

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/wire"
)

func TestTaggedFieldsBeforeTheLoginAreBounded(t *testing.T) {
	saslTest(t, 0, func(t *testing.T, ts *testServer) {
		ts.Open()
		for count, accepted := range map[uint32]bool{3: true, loginItemsMax + 1: false} {
			var tags kmsg.Tags
			for tag := range count {
				tags.Set(tag, nil)
			}
			if _, err := ts.saslConn(nil).Request(t.Context(),
				&kmsg.ApiVersionsRequest{Version: 3, UnknownTags: tags}); (err == nil) != accepted {
				t.Errorf("ApiVersions with %d tags: %v", count, err)
			}
			c := ts.saslConn(nil)
			if _, err := c.Request(t.Context(), &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: sasl.Plain}); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Request(t.Context(),
				&kmsg.SASLAuthenticateRequest{Version: 2, UnknownTags: tags}); (err == nil) != accepted {
				t.Errorf("SaslAuthenticate with %d tags: %v", count, err)
			}
		}
	})
}

func TestAHandlerHoldsNoUnknownTaggedFields(t *testing.T) {
	saslTest(t, 0, func(t *testing.T, ts *testServer) {
		ts.Open()
		var tags kmsg.Tags
		tags.Set(99, []byte("padding"))
		req := &kmsg.FetchRequest{Version: 12, ReplicaID: -1, ClusterID: kmsg.StringPtr("known tag"), UnknownTags: tags}
		req.Topics = []kmsg.FetchRequestTopic{
			{Topic: "foo", UnknownTags: tags, Partitions: []kmsg.FetchRequestTopicPartition{{UnknownTags: tags}}},
		}
		handled := make(chan *kmsg.FetchRequest, 1)
		ts.byKey[req.Key()].handle = func(_ context.Context, _ *Server, _ *call, req kmsg.Request) (kmsg.Response, error) {
			handled <- req.(*kmsg.FetchRequest)
			return req.ResponseKind(), nil
		}
		if _, err := ts.saslConn(plainAnn).Request(t.Context(), req); err != nil {
			t.Fatal(err)
		}
		if got := <-handled; countItems(reflect.ValueOf(got)) != 2 || got.ClusterID == nil {
			t.Errorf("got %+v, want only the topic, the partition and the cluster id", got)
		}
	})
}

func TestTheSizeOfATLSHandshakeIsBounded(t *testing.T) {
	ts := newTLSServer(t)
	for size, accepted := range map[int]bool{32 << 10: true, 80 << 10: false} {
		pair := ts.ca.Issue(pki.Client("ann"), func(c *x509.Certificate) {
			c.ExtraExtensions = []pkix.Extension{{Id: []int{1, 2, 3}, Value: make([]byte, size)}}
		})
		nc := ts.client(ts.socket(t, "OUTSIDE"), pair)
		// The request is larger than the limit, which must end with the handshake.
		if _, err := wire.NewConn(nc, wire.Options{}).Request(t.Context(), produceKB(t, 100, 1)); (err == nil) != accepted {
			t.Errorf("a certificate of %d bytes: %v", size, err)
		}
	}
}

func TestTokenRequestsRunOneAtATime(t *testing.T) {
	saslTest(t, 0, func(t *testing.T, ts *testServer) {
		ts.Open()
		var started atomic.Int32
		var clients sync.WaitGroup
		proceed := make(chan struct{})
		for key := createTokenAPI.key; key <= describeTokensAPI.key; key++ {
			ts.byKey[key].handle = func(_ context.Context, _ *Server, _ *call, req kmsg.Request) (kmsg.Response, error) {
				started.Add(1)
				<-proceed
				return req.ResponseKind(), nil
			}
			c, req := ts.saslConn(plainAnn), kmsg.RequestForKey(key)
			req.SetVersion(1)
			clients.Go(func() {
				if _, err := c.Request(t.Context(), req); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		if n := started.Load(); n != 1 {
			t.Errorf("%d requests run at once", n)
		}
		close(proceed)
		clients.Wait()
	})
}
