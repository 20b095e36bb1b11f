package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/internal/exit"
)

// hookedWriter calls before at its first write.
type hookedWriter struct {
	before func()
	text   []byte
}

func (w *hookedWriter) Write(p []byte) (int, error) {
	if w.text == nil {
		w.before()
	}
	w.text = append(w.text, p...)
	return len(p), nil
}

// recreate replaces a topic of one partition with a new one of the same name.
func (k topicTool) recreate(topic, input string) {
	if _, err := kadm.NewClient(k.Client()).DeleteTopic(k.t.Context(), topic); err != nil {
		k.t.Error(err)
	}
	time.Sleep(time.Second)
	k.CreateTopic(topic, 1, 1, nil)
	k.run(input, "produce "+topic)
}

// Ctrl-C also kills the program that writes the input. The end of the input can arrive before the signal.
func TestProduceDropsTheRecordThatCtrlCCutsOff(t *testing.T) {
	withTopicTool(t, 1, func(t *testing.T, k topicTool) {
		for format, want := range map[string]string{"lines": "whole", "raw": ""} {
			k.CreateTopic(format, 1, 1, nil)
			ctx, interrupt := context.WithCancel(t.Context())
			in, writer := io.Pipe()
			go func() {
				fmt.Fprint(writer, "whole\nhal")
				time.Sleep(time.Second)
				writer.Close()
				time.Sleep(time.Millisecond)
				interrupt()
			}()
			code, stderr := k.stream(ctx, in, io.Discard, "produce", format, "-f", format)
			if code != exit.CodeFailed || !strings.Contains(stderr, "interrupted") {
				t.Errorf("%s: exit code %d: %s", format, code, stderr)
			}
			k.prints("consume "+format, want)
		}
	})
}

func TestConsumeReportsRecordsThatItMisses(t *testing.T) {
	withTopicTool(t, 1, func(t *testing.T, k topicTool) {
		k.CreateTopic("orders", 1, 1, nil)
		k.run(seq(0, 9), "produce orders")
		k.prints("consume orders -g readers -n 2", "0 1")
		k.run("", "trim orders --before 5")
		k.ends("", "consume orders -g readers -n 1",
			exit.CodeOK, "warning: offsets 2 to 4 of orders-0 were deleted before they were read")
		k.run("", "trim orders --before end")
		k.ends("", "consume orders -g readers",
			exit.CodeOK, "warning: offsets 6 to 9 of orders-0 were deleted before they were read")
		code, stderr := k.stream(t.Context(), nil, io.Discard, "consume", "orders", "-g", "readers")
		if code != exit.CodeOK || stderr != "" {
			t.Errorf("with nothing to read: exit code %d: %s", code, stderr)
		}

		k.ends("", "trim __consumer_offsets --before end", exit.CodeFailed, "is internal")

		var beyond kadm.Offsets
		beyond.AddOffset("orders", 0, 99, -1)
		if err := kadm.NewClient(k.Client()).CommitAllOffsets(t.Context(), "readers", beyond); err != nil {
			t.Fatal(err)
		}
		k.run("new", "produce orders")
		k.ends("", "consume orders -g readers",
			exit.CodeFailed, "group readers has committed offset 99, but orders-0 ends at 11")
	})
}

func TestCommandsDoNotContinueInANewTopicOfTheSameName(t *testing.T) {
	withTopicTool(t, 1, func(t *testing.T, k topicTool) {
		k.CreateTopic("orders", 1, 1, nil)
		k.run(seq(0, 4), "produce orders")
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		out := &hookedWriter{before: func() { k.recreate("orders", seq(10, 19)) }}
		if code, stderr := k.stream(ctx, nil, out, "consume", "orders", "--follow"); code != exit.CodeFailed ||
			string(out.text) != seq(0, 4) {
			t.Errorf("consume printed %q, and has exit code %d: %s", out.text, code, stderr)
		}

		k.prints("consume orders -g readers -n 1", "10")
		// The warning about the group precedes the prompt.
		prompt := &hookedWriter{before: func() { k.recreate("orders", seq(20, 39)) }}
		if code := k.streams(ctx, nil, io.Discard, prompt, "trim", "orders", "--before", "end"); code != exit.CodeFailed {
			t.Errorf("trim has exit code %d: %s", code, prompt.text)
		}
		k.prints("consume orders -n 1", "20")
	})
}

func TestEmptyIsNotNull(t *testing.T) {
	withTopicTool(t, 1, func(t *testing.T, k topicTool) {
		k.CreateTopic("orders", 1, 1, nil)
		k.run("null", "produce orders")
		k.run(":empty", "produce orders -K :")
		if got := k.run("", "consume orders -o json"); !strings.Contains(got, `"key":null,"value":"null"`) ||
			!strings.Contains(got, `"key":"","value":"empty"`) {
			t.Errorf("a missing key and an empty one were written as %s", got)
		}
		k.run("k \n", "produce orders -f", `%k %v\n`)
		if got := k.run("", "consume orders -k k -o json"); !strings.Contains(got, `"value":""`) {
			t.Errorf("an empty value was written as %s", got)
		}
		k.ends("", "consume orders --group=", exit.CodeUsage, "--group")
	})
}
