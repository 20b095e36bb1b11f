package console

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// configAge is how long the configs of a topic or a broker are reused.
const configAge = 5 * time.Second

// alwaysShown are the configs that decide how long a topic keeps its records.
var alwaysShown = []string{"cleanup.policy", "retention.ms", "retention.bytes"}

// configList is the dot of the template "configs".
type configList struct {
	// Set holds the keys that are set somewhere or in alwaysShown, and Defaults the others.
	Set, Defaults []configRow
	// Err says why only the values in the metadata are there.
	Err error
	// values is for the JSON twin.
	values []inspect.ConfigValue
}

type configRow struct{ inspect.ConfigValue }

// fetchConfigs starts to read the configs of a topic or a broker. It uses the user's own rights, because the request
// needs more than Describe.
func fetchConfigs(r *request, resource fsm.ConfigResource, down error) func() configList {
	wait := func() part[[]inspect.ConfigValue] { return part[[]inspect.ConfigValue]{Err: down} }
	if img, cluster := r.Image, r.User.Cluster; down == nil || r.Past {
		wait = fetch(r, strconv.Quote(r.User.Name)+resource.String(),
			configAge, func(ctx context.Context) ([]inspect.ConfigValue, error) {
				return cluster.EffectiveConfigs(ctx, img, resource)
			})
	}
	return func() configList {
		effective := wait()
		list := configList{Err: effective.Err, values: effective.Value}
		if list.Err != nil {
			list.values = inspect.DynamicConfigs(r.Image, resource)
		}
		for _, v := range list.values {
			if v.Source == kmsg.ConfigSourceDefaultConfig.String() && !slices.Contains(alwaysShown, v.Key) {
				list.Defaults = append(list.Defaults, configRow{v})
			} else {
				list.Set = append(list.Set, configRow{v})
			}
		}
		return list
	}
}

// Origin says where the value is set.
func (c configRow) Origin() string {
	return map[string]string{
		kmsg.ConfigSourceDynamicTopicConfig.String():         "this topic",
		kmsg.ConfigSourceDynamicBrokerConfig.String():        "broker, dynamic",
		kmsg.ConfigSourceDynamicDefaultBrokerConfig.String(): "cluster, dynamic",
		kmsg.ConfigSourceStaticBrokerConfig.String():         "broker's file",
		kmsg.ConfigSourceDefaultConfig.String():              "default",
	}[c.Source]
}

// Meaning returns a large time or size in a larger unit, or says that the key has no effect. It may be empty.
func (c configRow) Meaning() string {
	n, _ := strconv.ParseInt(c.Value, 10, 64) // 0 for other types
	ofTopic, _ := topicconfig.Lookup(c.Key)
	if ofBroker, _ := topicconfig.LookupServer(c.Key); ofTopic.NoEffect != "" || ofBroker.NoEffect != "" {
		return "no effect"
	}
	switch isTime, isSize := strings.HasSuffix(c.Key, ".ms"), strings.HasSuffix(c.Key, ".bytes"); {
	case (isTime || isSize) &&
		(n == -1 && strings.Contains(c.Key, "retention") || n > math.MaxInt64/int64(time.Millisecond)):
		return "no limit"
	case isTime && n >= 1000 && n%1000 == 0:
		return human.Duration(time.Duration(n) * time.Millisecond)
	case isSize && n >= 1024:
		return byteSize(n)
	}
	return ""
}
