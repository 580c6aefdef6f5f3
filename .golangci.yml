version: "2"

run:
  timeout: 60m # allows for an empty cache on a busy machine
  tests: true
  build-tags: [compatible, manual, network]

linters:
  default: none
  enable:
    - asasalint
    - bodyclose
    - contextcheck
    - copyloopvar
    - depguard
    - durationcheck
    - errcheck
    - errorlint
    - forbidigo
    - gocritic
    - gosec
    - govet
    - ineffassign
    - lll
    - misspell
    - modernize
    - nilerr
    - nolintlint
    - predeclared
    - revive
    - staticcheck
    - thelper
    - unconvert
    - unparam
    - unused
    - usetesting
    - wastedassign
    - whitespace
  settings:
    modernize:
      disable:
        - embedlit # a nested literal shows which fields belong together
    depguard:
      rules:
        everywhere:
          deny:
            - pkg: math/rand$
              desc: use math/rand/v2
            - pkg: github.com/pkg/errors
              desc: use errors and fmt.Errorf with %w
            - pkg: log$
              desc: use hclog
        sdk:
          files: ["**/sdk/**", "!$test"]
          deny:
            - pkg: github.com/gdask/gdask/core
              desc: sdk must not import other gdask packages
            - pkg: github.com/gdask/gdask/plugins
              desc: sdk must not import other gdask packages
            - pkg: github.com/gdask/gdask/builtin
              desc: sdk must not import other gdask packages
            - pkg: github.com/knadh/koanf
              desc: only core/config reads configuration
        core:
          files: ["**/core/**", "!**/core/cluster/**"]
          deny:
            - pkg: github.com/gdask/gdask/plugins
              desc: declare an interface in core and wire it up in core/cluster
            - pkg: github.com/gdask/gdask/builtin
              desc: core refers to implementations only by name
            - pkg: github.com/hashicorp/go-plugin
              desc: only plugins/ manages plugin processes
            - pkg: google.golang.org/grpc
              desc: only plugins/ manages plugin processes
    errcheck:
      check-type-assertions: false
    forbidigo:
      forbid:
        - pattern: ^fmt\.Print.*$
          msg: write to an io.Writer passed in by the caller
        - pattern: ^log\..*$
          msg: use hclog
        - pattern: ^os\.Exit$
          msg: return an error; only commands may exit
        - pattern: ^panic$
          msg: return an error
        - pattern: ^time\.Sleep$
          msg: wait for an event, or use a timer with a context
    gocritic:
      disabled-checks: [ifElseChain, singleCaseSwitch, elseif, assignOp, captLocal]
    gosec:
      excludes:
        - G103 # frames use unsafe views of numeric slices to avoid copies
        - G104 # covered by errcheck
        - G115 # integers from peers are range-checked on input
        - G204 # gdask launches plugins by design
        - G301 # the directories hold user files
        - G302
        - G304 # file paths come from the user
        - G306
        - G404 # jitter does not need cryptographic randomness
        - G401 # used to hash names, not secrets
        - G505
        - G702 # the user configures the interpreter path
        - G703 # directories come from the user's own environment
    thelper: # subtest bodies are not helpers
      test: {first: true, name: true, begin: false}
      tb: {first: true, name: false, begin: true}
    lll:
      line-length: 160
    govet:
      enable: [nilness, unusedwrite]
    misspell:
      ignore-rules: [clas] # deliberate typo in the did-you-mean tests
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: dot-imports
        - name: error-return
        - name: error-naming
        - name: error-strings
        - name: exported
          arguments: [disableStutteringCheck]
        - name: increment-decrement
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: time-naming
        - name: unexported-return
        - name: var-declaration
        - name: unreachable-code
    staticcheck:
      checks: [all, -ST1000, -ST1003, -ST1016, -QF1008, -QF1001]
  exclusions:
    generated: lax
    warn-unused: false
    rules:
      # Stored spill files and released peers use S2, so its successor is not an option.
      - linters: [staticcheck]
        text: 'SA1019: .*compress/s2\.'
      - path: _test\.go$
        linters: [forbidigo, gosec, errcheck, unparam, contextcheck, bodyclose, revive]
      # Struct tags cannot be wrapped.
      - linters: [lll]
        source: '`\w+:".*"`'
      - path: ^cmd/
        linters: [forbidigo]
      # Cleanup and long-lived background work must not be cancelled with the caller's context.
      - linters: [contextcheck]
        text: (Close|close|closeReader|end|endStream|teardown|watch|follow|own|clusterCommand\$1)` should pass the context
      - linters: [contextcheck]
        path: plugins/workerplugin/
      # The suite's query for a plugin's address kind has its own timeout.
      - linters: [contextcheck]
        path: sdk/conformance/suite/connections\.go
      # The field types vary by platform.
      - linters: [unconvert]
        path: _unix\.go$
      - linters: [usetesting] # socket paths must be short
        path: plugins/(launch|workerplugin|graphplugin)/.*_test\.go$
      - path: ^examples/
        linters: [forbidigo, contextcheck]
      - path: ^examples/
        linters: [errcheck] # deferred cleanup, as in typical user code
        text: (Close|RemoveAll). is not checked
      - path: sdk/conformance/
        linters: [thelper]

formatters:
  enable: [gofmt]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
