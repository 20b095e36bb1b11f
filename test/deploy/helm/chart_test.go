package helm

import (
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/internal/pagetest"
)

// everything turns on the optional parts. The backslashes are for --set.
const everything = `external.type=NodePort,external.host=b\{id\}.example.com,external.annotations.name=b\{id\},monitoring.enabled=true,monitoring.labels.a=b,` +
	`broker.secrets[0]=plain,broker.nodeSelector.a=b,quorum.tolerations[0].key=a,console.allowedHosts[0]=c.example.com,image.pullSecrets[0]=registry`

// find returns a field of an object. It fails if any of the manifests is invalid YAML, for example with a repeated key.
func find(t *testing.T, manifests, kind, name string, path ...string) (found any) {
	t.Helper()
	for decoder := yaml.NewDecoder(strings.NewReader(manifests)); ; {
		var object map[string]any
		if err := decoder.Decode(&object); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if object["kind"] == kind && object["metadata"].(map[string]any)["name"] == name {
			found = object
		}
	}
	for _, key := range path {
		fields, _ := found.(map[string]any)
		found = fields[key]
	}
	if found == nil {
		t.Fatalf("there is no %s %s with %v", kind, name, path)
	}
	return found
}

func TestReferenceOfThePlainManifests(t *testing.T) {
	const header = "# `make generate` renders this file from packaging/helm/skiff. See docs/operate/kubernetes.md.\n"
	pagetest.CheckFile(t, "../../../packaging/kubernetes/skiff.yaml", header+render(t, ""))
}

func TestScalingRestartsNoOtherPod(t *testing.T) {
	for _, values := range []string{
		everything, "security.enabled=false,rack.nodeLabel=", "security.ownCertificates=true",
	} {
		small, large := render(t, values), render(t, values+",broker.replicas=12,quorum.replicas=5")
		for name, kind := range map[string]string{
			"skiff-broker": "StatefulSet", "skiff-quorum": "StatefulSet", "skiff-console": "Deployment",
		} {
			if !reflect.DeepEqual(find(t, small, kind, name, "spec", "template"),
				find(t, large, kind, name, "spec", "template")) {
				t.Errorf("with %s, scaling changes the pods of %s", values, name)
			}
		}
	}
}

func TestConfigReachesTheNodesUnchanged(t *testing.T) {
	manifests := render(t, `config.log\.retention\.ms=604800000,config.log\.level=warn,broker.config.log\.level=debug,config.super\.users=User:$(x)`)
	for name, level := range map[string]string{"skiff-broker": "debug", "skiff-quorum": "warn"} {
		args := find(t, manifests, "StatefulSet", name,
			"spec", "template", "spec", "containers").([]any)[0].(map[string]any)["args"].([]any)
		for _, want := range []string{
			"log.retention.ms=604800000", "log.level=" + level, "super.users=User:admin;User:CN=admin;User:$$(x)",
		} {
			if !slices.Contains(args, any("--set="+want)) {
				t.Errorf("%s lacks %s in %v", name, want, args)
			}
		}
	}
}

// The kubelet updates a mounted Secret, unless it has a subPath. The console needs no credentials of a source.
func TestMirrorsGetTheirSecretWithoutARestart(t *testing.T) {
	for values, secret := range map[string]string{"": "skiff-mirrors", "mirror.secret=old,security.enabled=false": "old"} {
		manifests := render(t, values)
		for object, want := range map[string]bool{
			"StatefulSet skiff-broker": true, "Deployment skiff-admin": true,
			"StatefulSet skiff-quorum": false, "Deployment skiff-console": false,
		} {
			kind, name, _ := strings.Cut(object, " ")
			spec := fmt.Sprint(find(t, manifests, kind, name, "spec"))
			for _, text := range []string{
				"[mountPath:/etc/skiff/mirrors name:mirrors readOnly:true]", "optional:true secretName:" + secret + "]",
			} {
				if strings.Contains(spec, text) != want {
					t.Errorf("with %q, %s has %q: %t, want %t", values, object, text, !want, want)
				}
			}
		}
		if want := "--set=mirror.config.dir=/etc/skiff/mirrors"; strings.Count(manifests, want) != 1 {
			t.Errorf("with %q, not exactly the brokers have %s", values, want)
		}
	}
}

func TestAlertsAreThoseOfTheDocuments(t *testing.T) {
	file, err := os.ReadFile("../../../packaging/helm/skiff/files/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	var want any
	if err := yaml.Unmarshal(file, &want); err != nil {
		t.Fatal(err)
	}
	if got := find(t, render(t, everything), "PrometheusRule", "skiff-alerts", "spec"); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestBadValuesFailWithTheirCause(t *testing.T) {
	for values, want := range map[string]string{
		"broker.replica=5":                                          "replica",
		"quorum.replicas=4":                                         "/quorum/replicas",
		"broker.replicas=2":                                         "broker.replicas is only 2",
		`config.default\.replication\.factor=1`:                     "min.insync.replicas is 2",
		"config.log.level=debug":                                    "escape each dot",
		"broker.config.listeners=A://:1":                            "sets the config key listeners itself",
		`podLabels.app\.kubernetes\.io/name=a`:                      "remove it from podLabels",
		"external.loadBalancerSourceRanges[0]=203.0.113.0/24":       "without external.type=LoadBalancer",
		"quorum.snapshots.className=a":                              "without quorum.snapshots.size",
		"apply.file.users[0].name=a,apply.file.users[0].password=b": "must come from a Secret",
		"apply.file.users[0].password_file=/etc/passwd":             "must come from a Secret",
		"apply.file=topics: [":                                      "not valid YAML",
		"apply.file=acls: []\n---\nusers: []":                       "several documents",
		"apply.confirm=yes":                                         "/apply/confirm",
		"external.type=NodePort":                                    "external.host is",
		"external.host=a.example.com":                               "no effect without external.type",
		"external.type=LoadBalancer,external.host=a":                "put {id} into it",
		"security.enabled=false,security.ownCertificates=true":      "needs security.enabled",
	} {
		if _, err := tryRender(t, values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", values, err, want)
		}
	}
}

func TestValuesOfThePageRender(t *testing.T) {
	page, err := os.ReadFile("../../../docs/operate/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	var manifests strings.Builder
	for _, command := range regexp.MustCompile(`(?m)^helm .* --set (\S+)`).FindAllStringSubmatch(string(page), -1) {
		manifests.WriteString(render(t, command[1]))
	}
	if want := `image: "registry.example/skiff:1"`; !strings.Contains(manifests.String(), want) {
		t.Errorf("no command of the page gives %s", want)
	}
}

func TestValuesReachTheirObjects(t *testing.T) {
	manifests := render(t, "podLabels.team=a,broker.podLabels.team=b,broker.priorityClassName=high,quorum.priorityClassName=higher,"+
		"broker.extraEnv[0].name=TZ,quorum.extraVolumes[0].name=disk,quorum.extraVolumeMounts[0].name=mount,quorum.snapshots.existingClaim=nfs,"+
		`external.type=LoadBalancer,external.host=b\{id\},external.loadBalancerSourceRanges[0]=203.0.113.0/24,config.typo=1,`+
		"apply.file.topics[0].name=a,apply.confirm=true,apply.setPasswords=true")
	for object, texts := range map[string][]string{
		"StatefulSet skiff-broker": {"team:b", "priorityClassName:high ", "name:TZ"},
		"StatefulSet skiff-quorum": {
			"team:a", "name:disk", "name:mount", "claimName:nfs", "mountPath:/snapshots ", "snapshot.archive.dir=/snapshots/",
		},
		"Deployment skiff-admin":   {"team:a", "priorityClassName:higher"},
		"Deployment skiff-console": {"team:a", "priorityClassName:higher"},
		"Job skiff-prepare": {
			"team:a", "--broker-config=typo=1", "--quorum-config=typo=1", "--quorum-config=balance.mode=auto",
		},
		"Job skiff-apply":          {"team:a", "priorityClassName:higher", "--yes", "--set-passwords", "skiff-admin-tls"},
		"Service skiff-external-3": {"loadBalancerSourceRanges:[203.0.113.0/24]"},
	} {
		kind, name, _ := strings.Cut(object, " ")
		spec := fmt.Sprint(find(t, manifests, kind, name, "spec"))
		for _, text := range texts {
			if !strings.Contains(spec, text) {
				t.Errorf("%s lacks %q in %s", object, text, spec)
			}
		}
	}
}
