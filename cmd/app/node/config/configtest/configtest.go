// Package configtest checks that a process applies the config keys that it accepts.
package configtest

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/node/config"
)

// samples are tried as the value of every key.
var samples = []string{
	"7", "10000", "20000", "50000", "2000000", "0.25", "true", "false", "X", "/x",
	"x:1", "1@x:1", "User:x", "X://x:1", "X://y:3", "X:SSL,A:SSL", "TLSv1.3", "",
	"TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "RULE:^CN=(.*)$/$1/",
	"accept", "requested", "certificate", "json", "debug", "compact",
	"LogAppendTime", "zstd", "bolt", "SSL", "a-token-of-sixteen-characters", authorizer,
}

const (
	authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	common     = "node.id=1 log.dirs=/data controller.quorum.voters=2@c:9093 "
	withTLS    = common +
		"controller.tls=required listeners=X://localhost:1 listener.security.protocol.map=X:SSL ssl.client.auth=required "
)

// bases are the configurations in which each key is tried, because many keys need others.
// They are valid for both roles.
var bases = []string{
	common + "listeners=A://localhost:1,X://localhost:2 controller.listener.names=A",
	withTLS + "ssl.keystore.location=/keys ssl.truststore.location=/trusted authorizer.class.name=" + authorizer,
	withTLS + "tls.cert.file=/cert tls.key.file=/key tls.ca.file=/ca",
	withTLS + "ssl.keystore.key=key ssl.keystore.certificate.chain=chain ssl.truststore.certificates=ca",
}

// onlyChecked lists the keys whose only purpose is to allow or prevent the start. Both roles check them.
var onlyChecked = []string{"process.roles", "ssl.keystore.type", "ssl.truststore.type", "unenforced.security", "admin.allow.anonymous"}

// Load loads a configuration. It returns everything that the process would act on, and its warnings.
type Load func(config.Input) (effect any, warnings []string, err error)

// KeysOfOtherRole sets each key of the role other in the configuration that load reads. Some value must change the
// effect, or a warning must name the key.
func KeysOfOtherRole(t *testing.T, other config.Role, load Load) {
	t.Helper()
	noticed := map[string]bool{}
	for _, base := range bases {
		before, _, err := load(input(base))
		if again, _, _ := load(input(base)); err != nil || !reflect.DeepEqual(before, again) {
			t.Fatalf("%s is invalid, or its effect varies: %v", base, err)
		}
		for _, key := range config.Keys(other) {
			noticed[key.Name] = noticed[key.Name] || slices.ContainsFunc(samples, func(value string) bool {
				after, warnings, err := load(input(base + " " + key.Name + "=" + value))
				return err == nil &&
					(!reflect.DeepEqual(before, after) || strings.Contains(strings.Join(warnings, "\n"), " "+key.Name+" ("))
			})
		}
	}
	for key, ok := range noticed {
		if !ok && !slices.Contains(onlyChecked, key) {
			t.Errorf(
				"no sample value of %s has an effect or causes a warning; apply the key, set its appliedBy, or add a sample", key)
		}
	}
}

// input parses a list of key=value.
func input(settings string) (in config.Input) {
	for setting := range strings.FieldsSeq(settings) {
		key, value, _ := strings.Cut(setting, "=")
		in.Flags = append(in.Flags,
			config.Setting{Key: key, Value: value, Source: config.Source{Kind: config.SourceFlag, Name: "--set " + key}})
	}
	return in
}
