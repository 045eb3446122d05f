# The one configuration of all linters, for all modules. `make lint` runs it.
version: "2"

run:
  build-tags: [peers, long, nodesim]

linters:
  default: none
  enable: [errcheck, errorlint, forbidigo, funlen, govet, lll, nolintlint, revive, sloglint, staticcheck, unused]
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
    forbidigo:
      # A node gets its network and its files from one env.Env, so that a simulation can replace them. The exceptions are below.
      analyze-types: true
      forbid:
        - pattern: ^(net|tls)\.(Dial|Listen)(Timeout|WithDialer|IP|TCP|UDP|MulticastUDP|Unix|Unixgram|Packet)?$
          msg: use Env.Network
        - pattern: ^(net|tls)\.(Dialer\.Dial|ListenConfig\.Listen|Lookup|Resolve|DefaultResolver|Interface)
          msg: use Env.Network
        - pattern: ^(http\.(Get|Head|Post|PostForm|ListenAndServe\w*|Client|Transport|Default(Client|Transport))|raft\.NewTCPTransport\w*)$
          msg: use Env.Network
        - pattern: ^kgo\.NewClient$
          msg: pass the options of a clientconf.Client that has Env.Network, and list the call in .golangci.yml
        - pattern: ^os\.(Open\w*|Create\w*|Read\w+|WriteFile|Mkdir\w*|Remove\w*|Rename|L?[sS]tat|L?[cC]h(mod|own|times|dir)|Link|Symlink|Truncate|DirFS|CopyFS)$
          msg: use Env.FS
        - pattern: ^(filepath\.(Walk|WalkDir|Glob|EvalSymlinks)|ioutil\.\w+|(env|log|vfs)\.OS|privatefile\.(Create|Replace)|raft\.NewFileSnapshotStore\w*)$
          msg: use Env.FS
        - pattern: ^(platform\.(SyncDir|DiskSpace|Inodes|MountID|Writable)|(syscall|unix)\.(Open|Openat|Stat|Statfs))$
          msg: use Env.FS
        - pattern: ^(platform\.(ProcessorTime|MachineTicks)|runtime\.ReadMemStats|metrics\.Read)$
          msg: the load of the real machine must not affect a simulated node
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

      # The rule of one environment is for nodes. It is not for tests, commands and generators.
      - path: (_test\.go$|^(brokertest|cmd|deploy|testbroker|tests|internal/(cli|testkit))/|/(authtest|fixture|logtest|gen|gendoc)/)
        linters: [forbidigo]
      # These packages implement the environment.
      - path: ^internal/base/(env|platform|privatefile)/
        linters: [forbidigo]
      # Aliases for commands and tests.
      - path: ^log/(exports|internal/vfs/fs)\.go$
        source: '^\s*OS = '
        linters: [forbidigo]
      # Only commands run this code, on their own files or on those of a stopped node.
      - path: ^(internal/(base/owner/owner|client/mirrorctl/save|node/restore|schema/serde/proto_file)|metadata/raftstore/recover)\.go$
        text: 'Env\.FS'
        linters: [forbidigo]
      # The operator's configuration, declarations, keys and passwords. Config is loaded before there is a node.
      - path: ^(internal/(config/(load|dormant|mounts)|base/(keys/ring|textfile/textfile)|client/(apply/(folders|read)|clientconf/(client|sasl)))|auth/read_file)\.go$
        text: 'Env\.FS'
        linters: [forbidigo]
      # Checks of the operator's files, and of the paths for the audit log and telemetry.
      - path: ^(internal/node/(encryption|key_files|next_start)|broker/security/scram_users)\.go$
        text: '`(os\.Stat|filepath\.EvalSymlinks|platform\.Writable)`'
        linters: [forbidigo]
      # The audit log and telemetry go to files or pipes that other programs read.
      - path: ^broker/(audit/(chained_file|default_file|end_mark|file|hidden_names|open|read|rotation|scan|unreadable)|telemetry/receiver)\.go$
        text: 'Env\.FS'
        linters: [forbidigo]
      # ZooKeeper, Kerberos and LDAP need servers that no simulation has.
      - path: ^(zkstore/|auth/(kerberos|ldap)/|internal/node/zookeeper(_copy|_lost_logs|_move)?\.go$)
        linters: [forbidigo]
      # The import reads Apache Kafka's files, and checks that its brokers have stopped.
      - path: ^internal/node/kraft\.go$
        source: 'kraftimport\.Read|net\.Dialer'
        linters: [forbidigo]
      # HTTP is not simulated: the listeners, the schema registry and OAuth.
      - path: ^(internal/node/web/|auth/(bearer/|tlsconf/host\.go$))
        text: 'Env\.Network'
        linters: [forbidigo]
      # A simulation passes its own object store in place of these two.
      - path: ^internal/node/objectstore/(s3store/|directory\.go$)
        linters: [forbidigo]
      # Only a process under systemd notifies it.
      - path: ^internal/node/systemd\.go$
        text: 'net\.DialUnix'
        linters: [forbidigo]
      # These clients dial through clientconf.AsNode.
      - path: ^internal/node/(balance/balancer|cruisecontrol/reporter)\.go$
        text: 'kgo\.NewClient'
        source: '\.Kgo\(\)'
        linters: [forbidigo]
      # These measure the real process. A simulated node decides nothing by them; see Env.IsSimulated.
      - path: ^(broker/cpu_meter|internal/base/(stall/(processors|stall|overload/overload)|exposition/prom/runtime))\.go$
        linters: [forbidigo]

formatters:
  enable: [gofmt]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
