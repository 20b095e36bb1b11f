package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/test/faults/transactions"
	"github.com/skiffmq/skiff/test/harness/records"
)

const (
	// disturbOneIn is the share of the requests of transactions that the proxy disturbs.
	disturbOneIn = 10
	// transactionPause leaves room for the rest on two cores.
	transactionPause = 50 * time.Millisecond
	// transactionSlowdown divides the rates of the other clients.
	transactionSlowdown = 10
)

// transactionSettings spread three coordinators of each kind over the brokers, so that a fault of any broker hits both.
var transactionSettings = []string{
	"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3",
	"leader.imbalance.check.interval.seconds=1",
	"log.cleaner.backoff.ms=1000", "group.initial.rebalance.delay.ms=0",
}

// transactional is the part of a run that Options.Transactions adds.
type transactional struct {
	*transactions.Workload
	proxy *transactions.Proxy
	// behind has the real address for each advertised one.
	behind map[string]string
}

// bypass lets the other clients avoid the proxy. It accepts a connection for a dead broker and closes it, which
// franz-go reports as a wrong TLS setting.
func (t *transactional) bypass() kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
		return dial(ctx, cmp.Or(t.behind[address], address))
	})
}

func dial(ctx context.Context, address string) (net.Conn, error) {
	return (&net.Dialer{Timeout: askTimeout}).DialContext(ctx, "tcp", address)
}

// startTransactions puts a proxy in front of every broker, and starts the workload of package transactions.
func (r *run) startTransactions() *transactional {
	r.t.Helper()
	ctx, o := r.t.Context(), r.options
	proxy, behind := transactions.NewProxy(o.Seed, disturbOneIn), map[string]string{}
	for _, broker := range r.ofRole(localcluster.Broker) {
		behind[r.advertise(broker, proxy)] = broker.Addresses[0]
	}
	for _, broker := range r.ofRole(localcluster.Broker) {
		r.must(r.awaitReady(ctx, broker.Name))
	}
	w, err := transactions.Start(ctx, transactions.Options{
		Name: "txn", Seed: o.Seed, Seeds: r.cluster.BootstrapServers(), Proxy: proxy,
		Replicas: replicas, Durable: o.Durable && !o.defaultTransactionTopics,
		Versions: []transactions.Version{transactions.TV1, transactions.TV2},
		Pause:    transactionPause, Dial: dial, Racks: racks,
	})
	r.must(err)
	r.t.Cleanup(w.Close)
	return &transactional{w, proxy, behind}
}

// advertise restarts a broker with a port of the proxy as its advertised address.
// Clients and other brokers then use it.
func (r *run) advertise(broker localcluster.Node, proxy *transactions.Proxy) (address string) {
	r.t.Helper()
	// The local address of a connection to the broker is also reachable from a network namespace.
	conn, err := net.Dial("tcp", broker.Addresses[0])
	r.must(err)
	r.must(conn.Close())
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: conn.LocalAddr().(*net.TCPAddr).IP})
	r.must(err)
	r.t.Cleanup(func() { listener.Close() })
	go proxy.Serve(listener, broker.Addresses[0])

	file, err := os.OpenFile(filepath.Join(r.cluster.Dir(), "conf", broker.Name+".properties"), os.O_APPEND|os.O_WRONLY, 0)
	r.must(err)
	_, err = fmt.Fprintf(file, "advertised.listeners=PLAINTEXT://%s\n", listener.Addr())
	r.must(errors.Join(err, file.Close()))
	r.cluster.StopNode(broker.Name)
	r.cluster.StartNode(broker.Name)
	return listener.Addr().String()
}

// countRoles counts what a node is doing for the transactions when a fault hits it.
func (n *nemesis) countRoles(ctx context.Context, name string, f Fault) error {
	var roles []string
	var err error
	if f.Role == localcluster.Broker {
		err = await(ctx, "find the roles of "+name, func(ctx context.Context) (err error) {
			roles, err = n.transactions.Roles(ctx, n.system.site(name)[0])
			return err
		})
	} else if active, _ := n.system.active(); active == name {
		roles = []string{"active controller"}
	}
	for _, role := range roles {
		n.count(fmt.Sprintf("%s, %s", f.Kind, role))
	}
	return err
}

// starve stops the replication from a broker, and then kills it.
func (n *nemesis) starve(ctx context.Context, name string, f Fault) error {
	node, err := n.system.node(ctx, name)
	if err != nil {
		return err
	}
	end := n.transactions.proxy.Starve(node.Addresses[0])
	rest(ctx, starveFor)
	err = n.system.do(ctx, name, localcluster.Kill)
	end()
	rest(ctx, f.For)
	return errors.Join(err, n.restart(ctx, name))
}

// checkTransactions adds the anomalies of the transactions to the report.
// It fails a run that has not tested everything.
func (r *run) checkTransactions(ctx context.Context) {
	result := r.nemesis.transactions.Finish(ctx, transactions.Everything()...)
	r.report.Transactions = result.Counts
	r.report.found(result.Violations...)
	for _, fault := range r.options.Required {
		if r.report.Faults[fault] == 0 {
			r.report.found(records.Violation{Kind: transactions.Idle, Detail: fmt.Sprintf("the fault %q has not happened", fault)})
		}
	}
}
