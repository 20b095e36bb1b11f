package topicconfig

import (
	"fmt"
	"math"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
)

// Names of a broker's connection limits.
const (
	MaxConnections            = "max.connections"
	MaxConnectionsPerIP       = "max.connections.per.ip"
	MaxConnectionsOverrides   = "max.connections.per.ip.overrides"
	MaxConnectionCreationRate = "max.connection.creation.rate"
)

var connectionLimits = []Key{
	{
		Name: MaxConnections, Type: TypeInt, Default: "2147483647",
		Doc: "Maximum number of client connections to a broker. While it is not set, the open file limit and the memory set a lower one. Per listener.",
		min: 1, max: math.MaxInt32,
	},
	{
		Name: MaxConnectionsPerIP, Type: TypeInt, Default: "2147483647",
		Doc: "Maximum number of connections from one IP address to a broker.",
		min: 0, max: math.MaxInt32,
	},
	{
		Name: MaxConnectionsOverrides, Type: TypeString,
		Doc: "Limits that replace " + MaxConnectionsPerIP + " for some IP addresses, for example 10.0.0.1:200,10.0.0.2:0.",
		check: func(value string) error {
			_, err := ParseOverrides(value)
			return err
		},
	},
	{
		Name: MaxConnectionCreationRate, Type: TypeInt, Default: "2147483647",
		Doc: "Maximum number of new connections per second to a broker. Further connections wait. Per listener.",
		min: 1, max: math.MaxInt32,
	},
}

// ListenerKey returns the name of a broker config for a single listener.
func ListenerKey(listener, name string) string {
	return "listener.name." + strings.ToLower(listener) + "." + name
}

// listenerKey matches the dynamic configs that a listener can have, and captures the name without the prefix.
var listenerKey = regexp.MustCompile(
	`^listener\.name\.[a-z0-9_-]{1,255}\.(max\.connections|max\.connection\.creation\.rate|num\.network\.threads)$`)

// resourceConfigsMax bounds the configs of one resource (I20). Only the names of listeners can reach it.
const resourceConfigsMax = 256

// ParseOverrides reads max.connections.per.ip.overrides. It rejects host names: Kafka resolves them once, so the limit
// silently stops applying when the address changes.
func ParseOverrides(value string) (map[netip.Addr]int, error) {
	limits := map[netip.Addr]int{}
	for item := range strings.SplitSeq(value, ",") {
		if item = strings.TrimSpace(item); item == "" {
			continue
		}
		colon := strings.LastIndexByte(item, ':')
		address, badAddress := netip.ParseAddr(strings.Trim(item[:max(colon, 0)], "[] "))
		count, badCount := strconv.ParseUint(strings.TrimSpace(item[colon+1:]), 10, 31)
		if badAddress != nil || badCount != nil {
			return nil, fmt.Errorf("%.60q is not IP_ADDRESS:COUNT", item)
		}
		limits[address.Unmap().WithZone("")] = int(count)
	}
	return limits, nil
}

// validateConnections refuses configs of one resource with which no client and no follower could connect.
func validateConnections(values map[string]string) error {
	if len(values) > resourceConfigsMax {
		return fmt.Errorf("the resource would have %d configs, but the limit is %d; remove those of unused listeners",
			len(values), resourceConfigsMax)
	}
	n, err := strconv.Atoi(strings.TrimSpace(values[MaxConnectionsPerIP]))
	if err == nil && n == 0 && strings.Trim(values[MaxConnectionsOverrides], ", ") == "" {
		return fmt.Errorf("%s=0 would refuse every connection; also set %s, with the addresses of the brokers and clients",
			MaxConnectionsPerIP, MaxConnectionsOverrides)
	}
	return nil
}
