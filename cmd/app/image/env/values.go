package env

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/node/config"
)

// minimums are Skiff's smallest values for keys that Kafka 3 or 4 accepts below them. Test setups lower these keys to
// save disk space and time.
var minimums = []struct {
	key   string
	least int
}{
	{"log.segment.bytes", 1 << 20}, {"offsets.topic.segment.bytes", 1 << 20},
	{"transaction.state.log.segment.bytes", 1 << 20},
	{"log.cleaner.dedupe.buffer.size", 1 << 20}, {"log.cleaner.backoff.ms", 1}, {"replica.fetch.wait.max.ms", 1},
}

// neverMs is a pause of 100 years. It still fits into a time.Duration.
const neverMs = "3153600000000"

// adaptValues replaces values that Kafka accepts and the daemons reject by the closest ones that are as safe.
func (l *loader) adaptValues() error {
	number := func(key string) (int, bool) {
		n, err := strconv.Atoi(l.value(key))
		return n, err == nil
	}
	drop := func(key, reason string) {
		l.warn(fmt.Sprintf("%s = %s (%s) is ignored, because %s", key, l.value(key), l.settings[key].Source, reason))
		delete(l.settings, key)
	}
	for _, m := range minimums {
		if n, ok := number(m.key); ok && n >= 0 && n < m.least {
			l.warn(fmt.Sprintf("%s = %d (%s) is raised to the minimum, %d", m.key, n, l.settings[m.key].Source, m.least))
			l.set(m.key, strconv.Itoa(m.least))
		}
	}
	// Kafka has no such keys, so a KAFKA_ variable with another value was meant for another program.
	for _, key := range []string{"log.level", "log.format"} {
		known, _ := config.KeyNamed(key)
		if s, ok := l.settings[key]; ok && strings.HasPrefix(s.Source.Name, "KAFKA_") && !known.Accepts(s.Value) {
			drop(key, "it is not "+known.Want())
		}
	}
	// "requested" admits clients without a certificate too, so it protects nothing. "required" stays an error.
	hasTLS := slices.ContainsFunc(l.listeners("listeners"), func(each config.Listener) bool { return strings.HasSuffix(l.protocol(each.Name), "SSL") })
	if !hasTLS && strings.EqualFold(l.value("ssl.client.auth"), "requested") {
		drop("ssl.client.auth", "no listener has TLS")
	}
	if strings.EqualFold(l.value("log.cleaner.enable"), "false") {
		l.put(config.Setting{Key: "log.cleaner.backoff.ms", Value: neverMs, Source: l.settings["log.cleaner.enable"].Source})
		delete(l.settings, "log.cleaner.enable")
	}
	return nil
}
