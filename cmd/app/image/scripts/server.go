package scripts

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/skiffmq/skiff/cmd/app/image/env"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/exit"
)

const (
	// readyMessage has the two lines of Kafka's log that Testcontainers and shell scripts wait for.
	readyMessage = "Kafka Server started: Transitioning from RECOVERY to RUNNING"
	// keyPrefix has the highest precedence of the prefixes for which an unknown key is only a warning, as in Kafka.
	keyPrefix = "KAFKA_CFG_"
)

var (
	keyToVariable = strings.NewReplacer(".", "_", "_", "__", "-", "___")
	// escapeValue is needed because the container reads a variable as the text of a properties file.
	escapeValue = strings.NewReplacer(`\`, `\\`, "\n", `\n`, "\r", `\r`)
)

// placeholders are lines of the image's files that apply only if they are edited. They could contradict other settings.
var placeholders = []string{
	"controller.quorum.voters=1@localhost:9093", "controller.quorum.bootstrap.servers=localhost:9093",
	"inter.broker.listener.name=PLAINTEXT", "log.level=info",
}

// generatedFiles are the files that the images of Confluent, Apache and Bitnami write at startup.
var generatedFiles = []string{env.GeneratedFile, "/opt/kafka/config/server.properties", "/opt/bitnami/kafka/config/server.properties"}

// variables is the environment for `skiff container`.
type variables map[string]string

func variableOf(key string) string { return keyToVariable.Replace(strings.ToUpper(key)) }

func (v variables) set(key, value string) { v[keyPrefix+variableOf(key)] = escapeValue.Replace(value) }

func (v variables) has(name string) bool {
	_, ok := v[name]
	return ok
}

func (v variables) get(key string) string {
	return cmp.Or(v["SKIFF_"+variableOf(key)], v[keyPrefix+variableOf(key)], v["KAFKA_"+variableOf(key)])
}

func (v variables) environ() (list []string) {
	for _, name := range sortedKeys(v) {
		list = append(list, name+"="+v[name])
	}
	return list
}

// serverStart is kafka-server-start. The start scripts of all images end here. It becomes `skiff container`.
func (c *call) serverStart(context.Context) error {
	overrides := c.flags.StringArray("override", nil, "a broker config, as `KEY=VALUE` (repeatable)")
	background := c.flags.Bool("daemon", false, "run in the background")
	if err := c.parse(); err != nil {
		return err
	}
	if c.flags.NArg() != 1 {
		return c.unsupported("want one properties file, got %d arguments", c.flags.NArg())
	}
	v, err := c.serverVariables(c.flags.Arg(0), *overrides)
	if err != nil {
		return err
	}
	var dropped []string
	for _, entry := range c.Environ {
		if name, _, _ := strings.Cut(entry, "="); !v.has(name) {
			dropped = append(dropped, name)
		}
	}
	if dropped != nil {
		c.warn("as in Kafka, only " + c.flags.Arg(0) +
			" configures the node, and these variables are ignored: " + strings.Join(dropped, ", "))
	}
	if c.start != nil {
		return c.start(v.environ())
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	args := []string{"skiff", "container", "--ready-message", readyMessage}
	if *background {
		return (&exec.Cmd{Path: self, Args: args, Env: v.environ(), Stdout: c.Stdout, Stderr: c.Stderr}).Start()
	}
	return syscall.Exec(self, args, v.environ())
}

// serverVariables converts a properties file and overrides to variables. Kafka's server reads no variables. So they
// apply only to a file of the image, and not to a file that the user wrote.
func (c *call) serverVariables(path string, overrides []string) (variables, error) {
	name := strings.TrimPrefix(path, c.root)
	content, err := os.ReadFile(path)
	v, settings := variables{env.StartFileVariable: name}, map[string]string{}
	marked := bytes.Contains(content, []byte(env.ImageMark))
	ofImage := marked || name == env.GeneratedFile
	if errors.Is(err, os.ErrNotExist) && slices.Contains(generatedFiles, name) &&
		c.getenv("KAFKA_PROCESS_ROLES")+c.getenv("KAFKA_CFG_PROCESS_ROLES") != "" {
		ofImage = true // a mount hides the image's file, and the other image would have written it there
	} else if settings, err = config.ReadProperties(path); err != nil {
		return nil, exit.Failed("pass the path of a readable properties file", "%w", err)
	}
	for _, entry := range c.Environ {
		name, value, _ := strings.Cut(entry, "=")
		// KAFKA_OPTS can name a JAAS file, and the file can refer to a variable through a config provider.
		if ofImage || !strings.HasPrefix(name, "KAFKA_") ||
			name == "KAFKA_OPTS" || bytes.Contains(content, []byte(":"+name+"}")) {
			v[name] = value
		}
	}
	for key, value := range settings {
		if !ofImage || v.get(key) == "" && !(marked && slices.Contains(placeholders, key+"="+value)) {
			v.set(key, value)
		}
	}
	clear(settings)
	if err := pairs(settings, overrides); err != nil {
		return nil, err
	}
	for key, value := range settings {
		v.set(key, value)
	}
	return v, nil
}
