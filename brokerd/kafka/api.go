package kafka

import (
	"context"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
)

// api describes one Kafka API. Each is defined in a file named after its key.
type api struct {
	key int16
	// advertised is the version range in ApiVersions. It can include old versions that clients check for but never
	// send; see Produce.
	advertised wire.VersionRange
	// served is the supported version range. Any other version closes the connection.
	served wire.VersionRange
	// carriesRecords raises the frame limit from SmallRequestBytesMax to RequestBytesMax.
	carriesRecords bool
	// early APIs are served before [Server.Open].
	early bool
	// detached is set if the decoded request does not point into its frame, so the frame can be released before the
	// handler runs.
	detached bool
	// alters is set for admin APIs that change the cluster. Their requests are dropped if the client has disconnected.
	alters bool
	// waits is set if the handler mostly waits for other group members, replicas or the controller. That time does not
	// count against request_percentage. alters implies it.
	waits bool
	// serial is set if a client needs no ACL to make the controller work; see awaitSerialTurn.
	serial bool
	// listing is set if the size of the response depends on the cluster and not on the request; see chargeListing.
	listing bool
	// guard is the right that a client needs. Every API must have one.
	guard guard
	// handle serves a request, which has the kmsg type for key.
	handle handler
}

// servedAPI is an api with its counters.
type servedAPI struct {
	*api
	counters *apiCounters
	// layouts is indexed by version. Each layout is derived when it is first used.
	layouts []func() *wire.Layout
}

func newServedAPI(a *api, counters *apiCounters) servedAPI {
	served := servedAPI{api: a, counters: counters}
	for version := range a.served.Max + 1 {
		served.layouts = append(served.layouts, sync.OnceValue(func() *wire.Layout { return new(wire.RequestLayout(a.key, version)) }))
	}
	return served
}

// handler serves one request. A nil response sends nothing, and an error closes the connection. ctx is canceled when
// the peer disconnects or the server stops.
type handler func(ctx context.Context, s *Server, c *call, req kmsg.Request) (kmsg.Response, error)

// call holds the context of a request: everything except its body.
type call struct {
	authorization
	header wire.RequestHeader
	// listener is the name of the listener that received the request. Responses use the brokers' addresses for that
	// listener.
	listener string
	// peer is host:port of the client.
	peer   string
	server *Server
	// appliedOffset is the metadata offset that this broker had applied before the request arrived.
	appliedOffset int64
	// frame holds the raw request. A handler should release it before a long wait.
	frame *frame
	// items is the number of list items in the request.
	items int
	// conn is the connection on which the request arrived.
	conn *conn
}

// allAPIs lists the supported APIs, sorted by key. The ApiVersions response is generated from it.
func allAPIs() []api {
	return []api{
		produceAPI,
		fetchAPI,
		listOffsetsAPI,
		metadataAPI,
		offsetCommitAPI, offsetFetchAPI,
		findCoordinatorAPI,
		joinGroupAPI, heartbeatAPI, leaveGroupAPI, syncGroupAPI,
		describeGroupsAPI,
		listGroupsAPI,
		saslHandshakeAPI,
		apiVersionsAPI,
		createTopicsAPI,
		deleteTopicsAPI,
		deleteRecordsAPI,
		initProducerIDAPI,
		offsetForLeaderEpochAPI,
		addPartitionsToTxnAPI,
		addOffsetsToTxnAPI,
		endTxnAPI,
		writeTxnMarkersAPI,
		txnOffsetCommitAPI,
		describeACLsAPI, createACLsAPI, deleteACLsAPI,
		describeConfigsAPI,
		alterConfigsAPI,
		describeLogDirsAPI,
		saslAuthenticateAPI,
		createPartitionsAPI,
		createTokenAPI, renewTokenAPI, expireTokenAPI, describeTokensAPI,
		deleteGroupsAPI,
		electLeadersAPI,
		incrementalAlterConfigsAPI,
		alterReassignmentsAPI,
		listReassignmentsAPI,
		offsetDeleteAPI,
		describeClientQuotasAPI,
		alterClientQuotasAPI,
		describeScramsAPI,
		alterScramsAPI,
		describeQuorumAPI,
		updateFeaturesAPI,
		describeClusterAPI,
		describeProducersAPI,
		unregisterBrokerAPI,
		describeTransactionsAPI,
		listTransactionsAPI,
		consumerGroupHeartbeatAPI, consumerGroupDescribeAPI,
		listConfigResourcesAPI,
		describeTopicPartitionsAPI,
		addRaftVoterAPI,
		removeRaftVoterAPI,
	}
}

// handled adapts a Server method with a concrete request type to a handler.
func handled[Q kmsg.Request](f func(*Server, context.Context, *call, Q) (kmsg.Response, error)) handler {
	return func(ctx context.Context, s *Server, c *call, req kmsg.Request) (kmsg.Response, error) {
		typed, ok := req.(Q)
		if !ok {
			return nil, fmt.Errorf("handler for %T received %T", typed, req)
		}
		return f(s, ctx, c, typed)
	}
}

func versions(low, high int16) wire.VersionRange {
	return wire.VersionRange{Min: low, Max: high}
}

// newResponse returns an empty response for req, with the same version and Kafka's default values.
func newResponse[P kmsg.Response](req kmsg.Request) P {
	return req.ResponseKind().(P)
}
