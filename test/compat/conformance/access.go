package conformance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/internal/wire"
)

// Secured is a new cluster with one broker, SCRAM-SHA-512, delegation tokens and the StandardAuthorizer.
type Secured struct {
	// Dial connects to the broker from 127.0.0.1.
	Dial func(context.Context) (net.Conn, error)
	// AdminPassword is the password of the super user "admin".
	AdminPassword string
}

// Responses maps a probe's name and version, such as "Fetch by id v13", and then a user to a normalized response in
// JSON.
type Responses map[string]map[string]string

// AskAsEveryUser creates the users, topics and groups of the comparison, and sends every probe as every user.
func AskAsEveryUser(ctx context.Context, cluster Secured) (Responses, error) {
	f := newFixture(cluster)
	defer f.close()
	if err := f.create(ctx); err != nil {
		return nil, fmt.Errorf("prepare the cluster: %w", err)
	}
	all := Responses{}
	for _, p := range Probes() {
		for _, version := range p.Versions {
			name := fmt.Sprintf("%s v%d", p.Name(), version)
			all[name] = map[string]string{}
			for _, user := range Users() {
				var err error
				if all[name][user], err = f.probe(ctx, user, p, version); err != nil {
					return nil, fmt.Errorf("%s as %s: %w", name, user, err)
				}
			}
		}
	}
	return all, nil
}

// fixture holds the state of one comparison.
type fixture struct {
	Secured
	// conns has one connection for each user.
	conns map[string]*wire.Conn
	// values replace the ${variables} of a probe: a topic's name stands for its id, "batch" and "transactional" for record
	// batches, and "hmac" for the secret of a token of the user "owner".
	values map[string]any
	names  map[[16]byte]string
}

func newFixture(cluster Secured) *fixture {
	return &fixture{Secured: cluster, conns: map[string]*wire.Conn{}, values: map[string]any{}, names: map[[16]byte]string{}}
}

func (f *fixture) close() {
	for _, conn := range f.conns {
		_ = conn.Close() // all responses have been read
	}
}

// probe sends one request, and restores what it has deleted.
func (f *fixture) probe(ctx context.Context, user string, p Probe, version int16) (string, error) {
	req, err := f.request(p.Key, version, p.Body)
	if err != nil {
		return "", err
	}
	resp, err := f.send(ctx, user, req)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		_ = f.conns[user].Close() // the broker has closed it
		delete(f.conns, user)
		return `{"Connection":"closed"}`, nil
	}
	if err != nil {
		return "", err
	}
	if created, ok := resp.(*kmsg.CreateTopicsResponse); ok {
		for i, t := range created.Topics {
			created.Topics[i].Configs = slices.DeleteFunc(t.Configs, isDefault)
		}
	}
	result := string(text(compact(normal(resp, f.names), user)))
	switch changed := slices.Contains(errorCodes(resp), 0); {
	case changed && p.Key == kmsg.DeleteTopics:
		err = f.createTopics(ctx)
	case changed && (p.Key == kmsg.DeleteGroups || p.Key == kmsg.OffsetDelete):
		err = f.createGroups(ctx)
	}
	return result, err
}

func (f *fixture) request(key kmsg.Key, version int16, body string) (kmsg.Request, error) {
	req := key.Request()
	req.SetVersion(version)
	decoder := json.NewDecoder(strings.NewReader("{" +
		os.Expand(body, func(name string) string { return string(text(f.values[name])) }) + "}"))
	decoder.DisallowUnknownFields()
	return req, decoder.Decode(req)
}

// send sends a request as a user. It connects first if necessary, and retries that while the broker starts.
func (f *fixture) send(ctx context.Context, user string, req kmsg.Request) (kmsg.Response, error) {
	for f.conns[user] == nil {
		if err := f.connect(ctx, user); err != nil && !pause(ctx) {
			return nil, err
		}
	}
	return f.conns[user].Request(ctx, req)
}

func (f *fixture) connect(ctx context.Context, user string) error {
	nc, err := f.Dial(ctx)
	if err != nil {
		return err
	}
	conn, password := wire.NewConn(nc, wire.Options{ClientID: "conformance", Timeout: time.Minute}), userPassword
	if user == superUser {
		password = f.AdminPassword
	}
	if err := logIn(ctx, conn, user, password); err != nil {
		return errors.Join(err, conn.Close())
	}
	f.conns[user] = conn
	return nil
}

// ensure repeats a request of the super user until it succeeds, or fails only because a topic exists already.
func (f *fixture) ensure(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	for {
		resp, err := f.send(ctx, superUser, req)
		if err != nil || !slices.ContainsFunc(errorCodes(resp), func(code int16) bool {
			return code != 0 && code != kerr.TopicAlreadyExists.Code
		}) {
			return resp, err
		}
		if !pause(ctx) {
			return nil, fmt.Errorf("%s keeps failing: %s", kmsg.NameForKey(req.Key()), text(resp))
		}
	}
}

func (f *fixture) ensureJSON(ctx context.Context, key kmsg.Key, version int16, body string) (kmsg.Response, error) {
	req, err := f.request(key, version, body)
	if err != nil {
		return nil, err
	}
	return f.ensure(ctx, req)
}

// create fills the cluster. Kafka's broker applies changes after it has responded, but in order. So once it has the
// topics, it also has the users, the ACLs and the token.
func (f *fixture) create(ctx context.Context) error {
	for name, options := range map[string]recordbatch.BuildOptions{
		"batch":         {},
		"transactional": {Attributes: recordbatch.AttrTransactional, Producer: &recordbatch.Producer{ID: 1 << 40}},
	} {
		batch, err := recordbatch.Build([]recordbatch.Record{{TimestampMs: time.Now().UnixMilli(), Value: []byte("v")}},
			options)
		if err != nil {
			return err
		}
		f.values[name] = batch
	}
	missing := [16]byte{1, 2, 3}
	f.values["my-missing"], f.names[missing] = missing, "my-missing"
	requests, err := userRequests()
	if err != nil {
		return err
	}
	for _, req := range append(requests, kmsg.NewPtrInitProducerIDRequest()) {
		if _, err := f.ensure(ctx, req); err != nil {
			return err
		}
	}
	token, err := f.ensureJSON(ctx, kmsg.CreateDelegationToken, 3, tokenForOwner)
	if err != nil {
		return err
	}
	f.values["hmac"] = token.(*kmsg.CreateDelegationTokenResponse).HMAC
	if err := f.createTopics(ctx); err != nil {
		return err
	}
	if _, err := f.ensureJSON(ctx, kmsg.Produce, 9,
		`"Acks":-1,"Topics":`+each(`{"Topic":"@","Partitions":[{"Records":${batch}}]}`, existing...)); err != nil {
		return err
	}
	if err := f.createGroups(ctx); err != nil {
		return err
	}
	return f.createTransactions(ctx)
}

// createTransactions begins a transaction with all topics for each transactional id.
func (f *fixture) createTransactions(ctx context.Context) error {
	for _, id := range existing {
		if _, err := f.ensure(ctx,
			&kmsg.FindCoordinatorRequest{Version: 1, CoordinatorType: 1, CoordinatorKey: id}); err != nil {
			return err
		}
		producer, err := f.ensureJSON(ctx, kmsg.InitProducerID, 4,
			`"TransactionalID":"`+id+`","TransactionTimeoutMillis":900000`)
		if err != nil {
			return err
		}
		f.values["producer"] = producer.(*kmsg.InitProducerIDResponse).ProducerID
		add := `"TransactionalID":"` + id + `","ProducerID":${producer},"Topics":` +
			each(`{"Topic":"@","Partitions":[0]}`, existing...)
		if _, err := f.ensureJSON(ctx, kmsg.AddPartitionsToTxn, 3, add); err != nil {
			return err
		}
	}
	return nil
}

// existing are the names of the topics, and also of the groups and the transactional ids.
var existing = []string{"my-known", "other"}

// createTopics creates the topics that are missing, and waits until the broker leads them.
func (f *fixture) createTopics(ctx context.Context) error {
	const topic = `{"Topic":"@","NumPartitions":1,"ReplicationFactor":1,"Configs":[{"Name":"retention.ms","Value":"8000000"}]}`
	resp, err := f.ensureJSON(ctx, kmsg.CreateTopics, 7, `"Topics":`+each(topic, existing...))
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.CreateTopicsResponse).Topics {
		if t.ErrorCode == 0 {
			f.values[t.Topic], f.names[t.TopicID] = t.TopicID, t.Topic
		}
	}
	_, err = f.ensureJSON(ctx, kmsg.Fetch, 13, `"Topics":`+each(`{"TopicID":${@},`+fetchedPartition+`}`, existing...))
	return err
}

// createGroups commits an offset of each topic for each group.
func (f *fixture) createGroups(ctx context.Context) error {
	for _, group := range existing {
		if _, err := f.ensure(ctx, &kmsg.FindCoordinatorRequest{CoordinatorKey: group}); err != nil {
			return err
		}
		_, err := f.ensureJSON(ctx, kmsg.OffsetCommit, 8, `"Group":"`+group+`","Topics":`+each(committedTopic, existing...))
		if err != nil {
			return err
		}
	}
	return nil
}

var errorCodeField = regexp.MustCompile(`"ErrorCode":(-?\d+)`)

// errorCodes returns the error codes at all levels of a response.
func errorCodes(resp kmsg.Response) (codes []int16) {
	for _, match := range errorCodeField.FindAllSubmatch(text(resp), -1) {
		code, _ := strconv.ParseInt(string(match[1]), 10, 16) // the field is an int16
		codes = append(codes, int16(code))
	}
	return codes
}

// varying fields depend on the clock, on chance or on earlier probes. They are compared only as set or not set.
var varying = []string{
	"BaseOffset", "ProducerID", "RecordBatches", "HMAC", "TokenID",
	"IssueTimestamp", "ExpiryTimestamp", "MaxTimestamp", "StartTimestamp",
}

// compact shortens a normalized response, so that users with the same result share one line of the golden file. It
// drops zero values, and replaces the user's own name in tokens.
func compact(tree any, user string) any {
	switch tree := tree.(type) {
	case []any:
		for _, item := range tree {
			compact(item, user)
		}
	case map[string]any:
		for name, value := range tree {
			list, isList := value.([]any)
			switch {
			case value == nil || value == 0.0 || value == false || value == "" || value == "absent" || value == "no id":
				delete(tree, name)
			case slices.Contains(varying, name) && value != -1.0 && (!isList || len(list) > 0):
				tree[name] = "set"
			case strings.HasSuffix(name, "PrincipalName") && value == user:
				tree[name] = "the caller"
			default:
				compact(value, user)
			}
		}
	}
	return tree
}
