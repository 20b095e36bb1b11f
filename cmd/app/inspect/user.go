package inspect

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

const (
	// brokersAge is how long the addresses of the brokers are reused. A login then does not read the whole metadata.
	brokersAge = time.Minute
	// probesMax is the number of names in one request of [Cluster.CheckMayDescribeAll].
	probesMax = 500
)

var (
	// ErrWrongPassword is returned when a login fails.
	ErrWrongPassword = errors.New("the name or the password is wrong")
	// ErrMayNotDescribe is returned when a user lacks Describe on a part of the cluster.
	ErrMayNotDescribe = errors.New("the console shows the whole cluster, so it needs Describe on the cluster and on all topics, groups and transactional ids")
	// ErrNoListener is returned when the brokers have no listener for the credentials of a user.
	ErrNoListener = errors.New("no broker has a listener")
)

// Unusable returns a Cluster whose calls all fail with err.
func Unusable(err error) *Cluster {
	return &Cluster{
		cfg:       Config{Dial: func(context.Context, string) (net.Conn, error) { return nil, err }},
		quorumErr: err, findServers: func(context.Context) ([]string, error) { return nil, err },
	}
}

// As returns a Cluster that reaches only the brokers of c, with other credentials. c must stay open while it is used.
func (c *Cluster) As(credentials config.Client) *Cluster {
	other := New(Config{ClusterID: c.ClusterID(), Credentials: credentials, Timeout: c.cfg.Timeout, Version: c.cfg.Version, Dial: c.cfg.Dial})
	other.findServers = func(ctx context.Context) ([]string, error) { return c.ServersFor(ctx, credentials) }
	return other
}

// SASLCredentials returns the credentials of a SASL user. They use TLS if c does, so that no password is less protected
// than c's own. A client certificate in it grants nothing: on a SASL listener the login decides the principal.
func (c *Cluster) SASLCredentials(mechanism, name, password string) (_ config.Client, err error) {
	credentials := config.Client{Protocol: "SASL_PLAINTEXT", BrokerTLS: c.cfg.Credentials.BrokerTLS}
	if credentials.BrokerTLS != nil {
		credentials.Protocol = "SASL_SSL"
	}
	credentials.SASL, err = sasl.JAAS{Options: map[string]string{"username": name, "password": password}}.Client(mechanism)
	return credentials, err
}

// ServersFor returns the bootstrap servers for other credentials. The error may be [ErrNoListener].
func (c *Cluster) ServersFor(ctx context.Context, credentials config.Client) (servers []string, _ error) {
	if len(c.cfg.Brokers) > 0 && credentials.ProtocolID() == c.cfg.Credentials.ProtocolID() {
		return c.cfg.Brokers, nil
	}
	brokers, err := c.recentBrokers(ctx)
	if err != nil && !errors.Is(err, ErrOnlyBrokers) {
		return nil, err
	}
	if err == nil && len(brokers) == 0 {
		return nil, exit.Failed("start a broker first", "the cluster has no brokers")
	}
	var fenced []string // they may have returned since
	for _, b := range brokers {
		if i := (Config{Credentials: credentials}).OwnListener(b); i >= 0 && b.Fenced {
			fenced = append(fenced, b.Listeners[i].Address())
		} else if i >= 0 {
			servers = append(servers, b.Listeners[i].Address())
		}
	}
	if servers = append(servers, fenced...); len(servers) == 0 {
		return nil, exit.Usage("add such a listener, and pass --controllers so that it is found (docs/operate/security.md)",
			"%w with the protocol %s", ErrNoListener, cmp.Or(credentials.Protocol, "PLAINTEXT"))
	}
	return servers, nil
}

// knownBrokers are the registered brokers at one time.
type knownBrokers struct {
	list []*fsm.Broker
	at   time.Time
}

// recentBrokers returns the registered brokers. While the quorum is down, it returns the last that it has seen.
func (c *Cluster) recentBrokers(ctx context.Context) ([]*fsm.Broker, error) {
	known := c.known.Load()
	if known != nil && time.Since(known.at) < brokersAge {
		return known.list, nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout/2)
	defer cancel()
	img, err := c.ImageAt(ctx, "")
	if err != nil && known == nil {
		return nil, err
	}
	next := &knownBrokers{at: time.Now()}
	if err != nil {
		next.list = known.list
	} else if next.list = slices.Collect(img.Value.Brokers()); len(next.list) == 0 {
		return nil, nil
	}
	c.known.Store(next)
	return next.list, nil
}

// CheckMayDescribeAll logs in to a broker on a new connection, and checks that the user has Describe on the cluster and
// on every topic, group and transactional id. It returns [ErrWrongPassword] or [ErrMayNotDescribe] if the broker says
// no. A listener without SASL refuses the login with another error.
func (c *Cluster) CheckMayDescribeAll(ctx context.Context) error {
	servers, err := c.bootstrapServers(ctx, nil)
	if err != nil {
		return err
	}
	cl, err := c.cfg.DialBrokers(servers.Value)
	if err != nil {
		return err
	}
	defer cl.Close()
	err = errors.New("no bootstrap server")
	for _, broker := range cl.SeedBrokers() {
		switch err = checkMayDescribeAll(ctx, broker); {
		case errors.Is(err, kerr.SaslAuthenticationFailed):
			return ErrWrongPassword
		case err == nil, errors.Is(err, ErrMayNotDescribe):
			return err
		}
	}
	return fmt.Errorf("log in at %s: %w", strings.Join(servers.Value, ", "), err)
}

// checkMayDescribeAll leaves each decision to the broker, which alone has the super users and the authorizer's
// settings.
//
// All names that match the same ACLs get the same decision. So it is enough to try each literal name in an ACL, one new
// name below each prefix, and one new name that only wildcards match.
func checkMayDescribeAll(ctx context.Context, broker *kgo.Broker) error {
	acls, err := (&kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}).RequestWith(ctx, broker)
	switch {
	case err != nil:
		return err
	case acls.ErrorCode == kerr.SecurityDisabled.Code:
		return nil // without an authorizer, every user may do everything
	case acls.ErrorCode == kerr.ClusterAuthorizationFailed.Code:
		return fmt.Errorf("%w; this user may not describe the cluster", ErrMayNotDescribe)
	case acls.ErrorCode != 0:
		return kerr.ErrorForCode(acls.ErrorCode)
	}
	unused := rand.Text()
	for _, kind := range describeProbes {
		names := []string{unused}
		for _, r := range acls.Resources {
			if r.ResourceType == kind.resource && r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed {
				names = append(names, r.ResourceName+unused)
			} else if r.ResourceType == kind.resource && r.ResourceName != "*" {
				names = append(names, r.ResourceName)
			}
		}
		for chunk := range slices.Chunk(names, probesMax) {
			codes, err := kind.ask(ctx, broker, chunk)
			if err != nil {
				return err
			}
			for _, name := range chunk {
				if code, answered := codes[name]; !answered || code == kind.denied.Code {
					return fmt.Errorf("%w; this user may not describe the %s %.100q",
						ErrMayNotDescribe, kind.noun, strings.Replace(name, unused, "*", 1))
				}
			}
		}
	}
	return nil
}

// describeProbes has a request for each kind of resource. Brokers authorize a name before they look it up, and none of
// the requests creates anything. ask returns the error code of each name.
var describeProbes = []struct {
	resource kmsg.ACLResourceType
	noun     string
	denied   *kerr.Error
	ask      func(ctx context.Context, broker *kgo.Broker, names []string) (map[string]int16, error)
}{
	{kmsg.ACLResourceTypeTopic, "topic", kerr.TopicAuthorizationFailed, probeTopics},
	{kmsg.ACLResourceTypeGroup, "group", kerr.GroupAuthorizationFailed, probeGroups},
	{kmsg.ACLResourceTypeTransactionalId, "transactional id", kerr.TransactionalIDAuthorizationFailed, probeTransactions},
}

func probeTopics(ctx context.Context, broker *kgo.Broker, names []string) (map[string]int16, error) {
	req := &kmsg.MetadataRequest{AllowAutoTopicCreation: false}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	codes := map[string]int16{}
	for _, t := range resp.Topics {
		if t.Topic != nil {
			codes[*t.Topic] = t.ErrorCode
		}
	}
	return codes, nil
}

func probeGroups(ctx context.Context, broker *kgo.Broker, names []string) (map[string]int16, error) {
	resp, err := (&kmsg.DescribeGroupsRequest{Groups: names}).RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	codes := map[string]int16{}
	for _, g := range resp.Groups {
		codes[g.Group] = g.ErrorCode
	}
	return codes, nil
}

func probeTransactions(ctx context.Context, broker *kgo.Broker, names []string) (map[string]int16, error) {
	resp, err := (&kmsg.DescribeTransactionsRequest{TransactionalIDs: names}).RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	codes := map[string]int16{}
	for _, t := range resp.TransactionStates {
		codes[t.TransactionalID] = t.ErrorCode
	}
	return codes, nil
}
