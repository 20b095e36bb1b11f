package topicconfig

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestEveryDynamicConfigOfKafkaIsAcceptedOrExplained(t *testing.T) {
	list, err := os.ReadFile("testdata/kafka-dynamic.txt")
	lines := strings.Split(strings.TrimSpace(string(list)), "\n")[1:]
	if err != nil || len(lines) < 100 {
		t.Fatalf("%d keys: %v", len(lines), err)
	}
	for _, line := range lines {
		name, value, hasDefault := strings.Cut(line, "=")
		_, known := LookupServer(name)
		switch err := ValidateServer(name, value); {
		case known && hasDefault && err != nil:
			t.Errorf("Kafka's default is refused: %v", err)
		case !known && !strings.Contains(err.Error(), "restart the broker"):
			t.Errorf("no next step: %v", err)
		}
	}
}

func TestTheConfigsOfAListenerAreDescribed(t *testing.T) {
	name := ListenerKey("OUTSIDE", MaxConnections)
	img := image(t, nil, map[string]string{name: "7"})
	if !slices.ContainsFunc(Server(img, nil), func(list []Value) bool { return list[0].Key.Name == name && list[0].Number() == 7 }) {
		t.Errorf("%s is missing", name)
	}
}

func TestUnusableConnectionLimitsAreRefused(t *testing.T) {
	for name, value := range map[string]string{
		MaxConnections: "0", MaxConnectionsOverrides: "db.example:5", ListenerKey("a", MaxConnectionsPerIP): "5",
	} {
		if ValidateServer(name, value) == nil {
			t.Errorf("%s=%s was accepted", name, value)
		}
	}
	for overrides, valid := range map[string]bool{"": false, "10.0.0.1:5": true} {
		err := ValidateTogether(map[string]string{MaxConnectionsPerIP: "0", MaxConnectionsOverrides: overrides})
		if (err == nil) != valid {
			t.Errorf("a limit of 0 with the overrides %q: %v", overrides, err)
		}
	}
}
