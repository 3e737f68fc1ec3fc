# Run it with `make lint`. Project rules that golangci-lint cannot express are in test/lint, which also checks
# that each rule below catches a violation.
version: "2"

run:
  build-tags: [nomsgpack, e2e, long, knownfault]

linters:
  default: none
  enable: [depguard, forbidigo, funlen, govet, ineffassign, revive, staticcheck, unused]

  settings:
    depguard:
      rules:
        # Every replica must compute the same state from the same log, so the state machine has no access to
        # I/O, randomness or concurrency.
        state-machine:
          files: ["${config-path}/lease/**", "!$test"]
          list-mode: strict
          allow: [bufio$, bytes$, cmp$, crypto/sha256$, encoding/, errors$, fmt$, hash$, hash/crc32$, io$, iter$, maps$,
            math$, math/bits$, slices$, sort$, strconv$, strings$, time$, unicode, github.com/tidwall/btree$]

    forbidigo:
      analyze-types: true
      forbid:
        - pattern: '^raft\.(Raft\.Restore|RecoverCluster)$'
          msg: it bypasses consensus and can give replicas different histories (see "Forbidden restore" in docs/internals/raft-workarounds.md)
        - pattern: '^gin\.Default$'
          msg: use gin.New; Default logs to stdout and hides panics
        - pattern: '^http\.(DefaultServeMux|Handle|HandleFunc|ListenAndServe|ListenAndServeTLS|Serve|ServeTLS)$'
          msg: use an http.Server with timeouts and its own handler
        - pattern: '^(prometheus\.(MustRegister|Register|Unregister|Default.*)|promhttp\.(Handler|InstrumentMetricHandler)|promauto\.New.*)$'
          msg: use the injected registry; two nodes in one process would collide in the global one
        - pattern: '^testing\.(T|B|F|TB)\.Skip(f|Now)?$'
          msg: use testenv.Require or testenv.Unavailable, so that CI fails instead of skipping
        - pattern: '^http\.(DefaultClient|Get|Head|Post|PostForm)$'
          msg: outside tests, use an http.Client with a timeout
        - pattern: '^slog\.(Default|SetDefault|Debug|Info|Warn|Error|Log)$'
          msg: outside tests, use the injected logger
        - pattern: '^time\.Time\.UnixNano$'
          msg: outside tests, keep a time.Time; UnixNano drops the monotonic clock reading
        - pattern: '^time\.(Now|Since|Until|Sleep|After|AfterFunc|Tick|New.*|Time|Timer|Ticker|Local|LoadLocation|Unix.*|Date)$'
          msg: outside tests, the state machine takes its time from the log entry

    funlen: {lines: 78, statements: -1, ignore-comments: false}

    revive:
      rules:
        - {name: file-length-limit, arguments: [{max: 400}]}

    staticcheck: # the defaults of the standalone staticcheck
      checks: [all, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -ST1023, "-QF*"]

  exclusions:
    rules:
      - {path: _test\.go$, linters: [funlen, revive]}
      - {path: _test\.go$, linters: [forbidigo], text: outside tests}
      - {path-except: ^lease/, linters: [forbidigo], text: the state machine}
      # The client compares the wall clock with the monotonic clock to detect a suspended machine.
      - {path: "^client/[^/]*$", linters: [forbidigo], text: monotonic}
      - {path: ^test/support/testenv/, linters: [forbidigo], text: instead of skipping}

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false
