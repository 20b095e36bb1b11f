package topicconfig

import (
	"math"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// Names of the balancer's configs. Only the controller reads them, so they cannot be set for a single broker.
const (
	BalanceMode           = "balance.mode"
	BalanceDeadBrokerMs   = "balance.dead.broker.ms"
	BalanceSettleMs       = "balance.settle.ms"
	BalanceReplicaStayMs  = "balance.replica.stay.ms"
	BalanceExcludedTopics = "balance.excluded.topics"
)

// Values of balance.mode.
const (
	BalanceOff     = "off"
	BalanceSuggest = "suggest"
	BalanceAuto    = "auto"
)

var balanceKeys = []Key{
	{
		Name: BalanceMode, Type: TypeString, Default: BalanceSuggest,
		Unlisted: true, values: []string{BalanceOff, BalanceSuggest, BalanceAuto},
		Doc: "Whether the controller balances replicas: off, suggest (`skiff balance status` shows the moves) or auto (it starts them).",
	},
	{
		Name: BalanceDeadBrokerMs, Type: TypeInt, Default: "1800000", Unlisted: true, min: 1, max: math.MaxInt32,
		Doc: "How long a broker must be fenced before the balancer replaces its replicas, in milliseconds.",
	},
	{
		Name: BalanceSettleMs, Type: TypeInt, Default: "60000", Unlisted: true, min: 0, max: math.MaxInt32,
		Doc: "How long the balancer waits after a broker has started, stopped or caught up, in milliseconds. Set it above the pauses of a rolling restart.",
	},
	{
		Name: BalanceReplicaStayMs, Type: TypeInt, Default: "3600000", Unlisted: true, min: 0, max: math.MaxInt32,
		Doc: "How long the balancer leaves a partition alone after it was moved, in milliseconds. For 24 times as long, the partition avoids the broker that it left. A dead or removed broker is emptied anyway.",
	},
	{
		Name: BalanceExcludedTopics, Type: TypeList, Unlisted: true, check: validateTopicNames,
		Doc: "Topics that are placed by hand. The balancer moves their replicas only off a dead or removed broker.",
	},
}

// BalanceKeys returns the names of the balancer's configs.
func BalanceKeys() []string {
	var names []string
	for _, k := range balanceKeys {
		names = append(names, k.Name)
	}
	return names
}

// Balance holds the parsed effective configs of the balancer.
type Balance struct {
	Mode                    string
	DeadAfter, Settle, Stay time.Duration
	ExcludedTopics          []string
}

// BalanceOf returns the balancer's settings. static is the configuration of a quorum node.
func BalanceOf(img *fsm.Image, static Static) Balance {
	text := func(name string) string {
		key, _ := LookupServer(name)
		return strings.TrimSpace(key.serverChain(img, static)[0].Value)
	}
	duration := func(name string) time.Duration { return milliseconds(ServerNumber(img, static, name)) }
	return Balance{
		Mode: text(BalanceMode), DeadAfter: duration(BalanceDeadBrokerMs),
		Settle: duration(BalanceSettleMs), Stay: duration(BalanceReplicaStayMs),
		ExcludedTopics: topicNames(text(BalanceExcludedTopics)),
	}
}

func topicNames(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
}

// validateTopicNames rejects patterns such as logs-*, which would silently match nothing.
func validateTopicNames(list string) error {
	for _, name := range topicNames(list) {
		if err := fsm.CheckTopicName(name); err != nil {
			return err
		}
	}
	return nil
}
