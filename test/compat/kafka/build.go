package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// cheapJVM suits a JVM that mostly loads classes and waits. Without the verifier, the SASL tests also load without
// the libraries of a Kerberos server.
var cheapJVM = []string{
	"-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
	"-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",
	"-XX:+DisplayVMOutputToStderr", "-Xlog:disable", // standard output carries the results
}

// extensions are the classes of the shim that JUnit loads.
const extensions = "shim.Invocations\nshim.Attempt$EndOfMethod\n"

// prepare downloads the jars, builds the shim and lists the tests, unless tools has them already. It returns the
// options of a JVM that can run them.
func prepare(ctx context.Context, tools string) (java []string, tests []test, err error) {
	pom, classes := sourceDir+"/pom.xml", sourceDir+"/classes.txt"
	jars, err := cached(tools, "kafka-jars", []string{pom}, func(dir string) error {
		return command(ctx, "mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies", "-DoutputDirectory="+dir).Run()
	})
	if err != nil {
		return nil, nil, err
	}
	sources, _ := filepath.Glob(sourceDir + "/shim/*.java") // the pattern is valid
	shim, err := cached(tools, "kafka-shim", append(sources, pom), func(dir string) error {
		return buildShim(ctx, sources, jars, dir)
	})
	if err != nil {
		return nil, nil, err
	}
	agents, _ := filepath.Glob(jars + "/byte-buddy-agent-*.jar")
	if len(agents) != 1 {
		return nil, nil, fmt.Errorf("%s has %d jars of Mockito's agent, want 1", jars, len(agents))
	}
	java = slices.Concat(cheapJVM, []string{"-javaagent:" + agents[0], "-cp", shim + ":" + jars + "/*",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=error"})
	inventory, err := cached(tools,
		"kafka-tests", []string{pom, classes, sourceDir + "/shim/Invocations.java"}, func(dir string) error {
			return listInvocations(ctx, java, classes, dir+"/invocations.jsonl")
		})
	if err != nil {
		return nil, nil, err
	}
	invocations, err := readLines[invocation](inventory + "/invocations.jsonl")
	return java, nameTests(invocations), err
}

// cached returns a directory in tools that is named after the content of the inputs. If it does not exist, build fills
// it. It appears only when it is complete.
func cached(tools, name string, inputs []string, build func(dir string) error) (string, error) {
	hash := sha256.New()
	for _, path := range inputs {
		content, err := os.ReadFile(path)
		if err != nil {
			return "", err
		}
		hash.Write(content)
	}
	dir, err := filepath.Abs(fmt.Sprintf("%s/%s-%x", tools, name, hash.Sum(nil)[:6]))
	if _, missing := os.Stat(dir); err != nil || missing == nil {
		return dir, err
	}
	fmt.Fprintln(os.Stdout, "preparing", dir)
	partial := fmt.Sprintf("%s.%d", dir, os.Getpid())
	defer os.RemoveAll(partial)
	if err := os.MkdirAll(partial, 0o755); err != nil {
		return "", err
	}
	if err := build(partial); err != nil {
		return "", fmt.Errorf("prepare %s (this needs mvn and a JDK, 17 or later): %w", name, err)
	}
	if err := os.Rename(partial, dir); err != nil && !errors.Is(err, os.ErrExist) { // another run may have been faster
		return "", err
	}
	return dir, nil
}

func buildShim(ctx context.Context, sources []string, jars, dir string) error {
	compile := []string{"-J-XX:TieredStopAtLevel=1", "-proc:none", "-nowarn", "-XDignore.symbol.file", "-d", dir, "-cp", jars + "/*"}
	if err := command(ctx, "javac", append(compile, sources...)...).Run(); err != nil {
		return err
	}
	// The jars come first, so that the patcher reads the originals.
	if err := command(ctx, "java", "-cp", jars+"/*:"+dir, "shim.Patcher", dir).Run(); err != nil {
		return err
	}
	if err := os.MkdirAll(dir+"/META-INF/services", 0o755); err != nil {
		return err
	}
	return os.WriteFile(dir+"/META-INF/services/org.junit.jupiter.api.extension.Extension", []byte(extensions), 0o644)
}

func listInvocations(ctx context.Context, java []string, classesPath, outPath string) error {
	classes, err := os.ReadFile(classesPath)
	if err != nil {
		return err
	}
	args := append(slices.Clone(java), "shim.Runner")
	for line := range strings.Lines(string(classes)) {
		if !strings.HasPrefix(line, "#") {
			args = append(args, strings.Fields(line)...)
		}
	}
	cmd := command(ctx, "java", args...)
	cmd.Stdout = nil
	out, err := cmd.Output()
	if err != nil {
		return err
	}
	return os.WriteFile(outPath, out, 0o644)
}

func command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	return cmd
}
