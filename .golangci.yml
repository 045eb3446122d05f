# The one configuration of all linters, for all modules. `make lint` runs it.
version: "2"

run:
  build-tags: [peers, long]

linters:
  default: none
  enable: [errcheck, errorlint, funlen, govet, lll, nolintlint, revive, sloglint, staticcheck, unused]
  settings:
    errcheck:
      # Any other error that is ignored on purpose is assigned to _.
      exclude-functions:
        # Text for a terminal, a buffer or an HTTP client.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (net/http.ResponseWriter).Write
        # A failure to close these loses no data.
        - (*github.com/barnabas-broker/barnabas/broker/interbroker.Conn).Close
        - (io.ReadCloser).Close
        - (net.Conn).Close
        - (net.Listener).Close
        # These fail only on a closed connection, which the next read or write reports.
        - (net.Conn).SetDeadline
        - (net.Conn).SetReadDeadline
        - (net.Conn).SetWriteDeadline
        - (*net/http.ResponseController).SetReadDeadline
        - (*net/http.ResponseController).SetWriteDeadline
        # Flush reports the first error.
        - (*bufio.Writer).Write
        - (*bufio.Writer).WriteByte
        - (*bufio.Writer).WriteString
    errorlint:
      # %v hides an error from errors.Is on purpose: the wrapped errors select the error code of a response.
      errorf: false
    funlen:
      lines: 100
      statements: -1
    lll:
      line-length: 160
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: context-as-argument
          arguments: [{allowTypesBefore: "*testing.T,testing.TB,*testing.B"}]
        - name: context-keys-type
        - name: dot-imports
        - name: error-naming
        - name: errorf
        - name: exported
          arguments: [disableStutteringCheck, disableChecksOnConstants]
        - name: increment-decrement
        - name: indent-error-flow
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: unreachable-code
    sloglint:
      static-msg: true
      msg-style: lowercased
    staticcheck:
      # The defaults of staticcheck itself. revive checks the comments.
      checks: [all, -QF*, -SA9003, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -ST1023]
  exclusions:
    rules:
      # Tests ignore the errors of cleanup, and compare errors exactly.
      - path: (_test\.go$|^tests/|^internal/testkit/)
        linters: [errcheck, errorlint]

formatters:
  enable: [gofmt]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
