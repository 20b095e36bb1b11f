version: "2"

run:
  timeout: 30m # CI runs the linter at the lowest priority, beside the tests
  allow-parallel-runners: true # a test also runs the linter, possibly at the same time
  build-tags: [invariants] # so that the linter shares the compiled packages of the tests

linters:
  default: none
  enable:
    - containedctx
    - copyloopvar
    - depguard # which libraries the pure packages may use; test/rules/layering_test.go checks the imports between our packages
    - errcheck
    - errorlint
    - exhaustive
    - forbidigo # no clock, randomness or I/O in the pure packages
    - funlen
    - godot
    - govet
    - ineffassign
    - nolintlint
    - revive
    - staticcheck
    - unconvert
    - unparam
    - unused
    - usetesting
  # nilerr is disabled, because handlers often put an error into the response and return nil.

  settings:
    depguard:
      rules:
        fsm:
          list-mode: strict
          files: ["**/fsm/*.go", "!$test"]
          allow:
            - $gostd
            - github.com/skiffmq/skiff/proto/metadata
            - github.com/skiffmq/skiff/internal/invariants
            - github.com/skiffmq/skiff/internal/pattern
            - github.com/benbjohnson/immutable
            - github.com/zeebo/xxh3
            - google.golang.org/protobuf
        controller:
          list-mode: strict
          files: ["**/quorum/controller/**", "**/quorum/membership/**", "**/quorum/planner/**", "!$test"]
          allow:
            - $gostd
            - github.com/skiffmq/skiff/proto
            - github.com/skiffmq/skiff/fsm$
            - github.com/skiffmq/skiff/fsm/authorizer
            - github.com/skiffmq/skiff/fsm/topicconfig
            - github.com/skiffmq/skiff/quorum/membership
            - github.com/skiffmq/skiff/quorum/planner
            - google.golang.org/protobuf
        partlog:
          list-mode: strict
          files: ["**/brokerd/partlog/**", "**/brokerd/vfs/**", "!$test"]
          allow:
            - $gostd
            - github.com/skiffmq/skiff/brokerd/partlog
            - github.com/skiffmq/skiff/brokerd/vfs
            - golang.org/x/sys/unix # for syncfs(2), which package syscall lacks
            - github.com/skiffmq/skiff/brokerd/recordbatch
            - github.com/skiffmq/skiff/internal/disk # for the header of small files; I/O goes through vfs.FS
            - github.com/skiffmq/skiff/internal/invariants
        groups:
          list-mode: strict
          files: ["**/brokerd/group/state/**", "**/brokerd/txn/state/**", "**/brokerd/shard/machine/**", "**/internal/pattern/**", "!$test"]
          allow:
            - $gostd
            - github.com/skiffmq/skiff/brokerd/group/state/
            - github.com/skiffmq/skiff/brokerd/shard/machine
            - github.com/skiffmq/skiff/internal/pattern
            - github.com/twmb/franz-go/pkg/kbin
            - github.com/skiffmq/skiff/brokerd/partlog$ # only for values that pass through to an append
            - github.com/skiffmq/skiff/brokerd/recordbatch
            - github.com/skiffmq/skiff/fsm
            - github.com/twmb/franz-go/pkg/kerr
            - github.com/twmb/franz-go/pkg/kmsg
    errcheck:
      exclude-functions: # printing fails if the reader has closed the pipe, which is harmless
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    exhaustive:
      default-signifies-exhaustive: false
      # Switches on these large enums handle only a few values. A test checks that every error code is mapped.
      ignore-enum-types: ^(github\.com/twmb/franz-go/.*|github\.com/skiffmq/skiff/proto/controller/v1\.ErrorCode)$
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.(Now|Since|Until|After|AfterFunc|NewTimer|NewTicker|Tick|Sleep)$
          pkg: ^time$
          msg: "pure package: time is an argument"
        - pattern: ^rand\.(Int|IntN|Int32|Int32N|Int64|Int64N|Uint|Uint32|Uint64|Uint32N|Uint64N|UintN|N|Float32|Float64|NormFloat64|ExpFloat64|Perm|Shuffle|Intn|Int31|Int31n|Int63|Int63n|Seed|Read)$
          pkg: ^(math/rand|math/rand/v2|crypto/rand)$
          msg: "pure package: chance is an argument"
        - pattern: ^os\..*$
          pkg: ^os$
          msg: "pure package: no input or output"
        - pattern: ^sync\.(Mutex|RWMutex|WaitGroup|Cond)$
          pkg: ^sync$
          msg: "pure package: no lock"
        - pattern: ^(fmt\.Print.*|print|println)$
          msg: "write results to the given writer, and events to the logger"
    funlen:
      lines: 60
      statements: -1
      ignore-comments: true
    godot:
      scope: declarations
    nolintlint:
      require-explanation: true
      require-specific: true
      allow-unused: false
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: dot-imports
        - name: error-naming
        - name: errorf
        - name: exported
          arguments: [disableChecksOnConstants]
        - name: indent-error-flow
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: superfluous-else
        - name: unreachable-code
    staticcheck:
      checks: [all, -QF*, -ST1000, -ST1003, -ST1020, -ST1021, -ST1022] # revive checks the comments; Kafka's names keep their spelling
    usetesting:
      os-temp-dir: true

  exclusions:
    generated: strict
    presets: [std-error-handling]
    rules:
      # The clock, randomness and I/O are forbidden only in the pure packages, and only outside their tests.
      - linters: [forbidigo]
        path-except: ^(fsm/[^/]+|fsm/(topicconfig|authorizer)/[^/]+|quorum/(controller|membership|planner|recovery)/[^/]+|brokerd/(group/state(/(assignor|consumer))?|txn/state|shard/machine|pattern|series)/[^/]+|cmd/app/(text/human|manifest/plan|inspect/(past|(groups/)?lag))/[^/]+|brokerd/replica/(role|isr|watermark))\.go$
        text: pure package
      - linters: [forbidigo]
        path: _test\.go$
        text: pure package
      - linters: [exhaustive, funlen, unparam]
        path: _test\.go$
      # Exported methods of test harnesses and option constructors need no doc comment.
      - linters: [revive]
        path: _test\.go$

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false # report all findings on a line, so that a forbidden import is never hidden

formatters:
  enable: [gci, gofmt]
  settings:
    gci:
      sections: [standard, default, prefix(github.com/skiffmq/skiff)]
  exclusions:
    generated: strict
