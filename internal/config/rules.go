package config

import "slices"

// crossCheckAndBuild applies the rules that span several keys, and then builds the [Broker] struct from the settings. It skips that
// step if there are problems, or if complete is false, which means that invalid settings were dropped earlier.
func (l *loader) crossCheckAndBuild(complete bool) {
	c := l.c
	l.checkIdentity()
	l.checkLimits()
	l.checkTiering()
	l.checkCordonedDirs()
	if zeroRetention, ok := c.firstSetSynonymValue(topicSynonyms("retention.ms")); ok && zeroRetention == 0 {
		l.failKey(c.firstSetSynonymName(topicSynonyms("retention.ms")), "log retention must be unlimited (negative) or greater than 0")
	}
	if roll, ok := c.firstSetSynonymValue(topicSynonyms("segment.ms")); ok && roll < 1 {
		l.failKey(c.firstSetSynonymName(topicSynonyms("segment.ms")), "must be at least 1 ms")
	}
	l.checkListeners()
	c.httpListeners(l.failKey)
	c.httpListener(consoleListenerKey, ConsoleListener, l.failKey)
	c.checkOpenID(l.failKey)
	c.trustedProxies(l.failKey)
	c.checkClientIdentity(l.failKey)
	c.checkLoginListener(l.failKey)
	c.checkNodePrincipals(l.failKey)
	c.subjectTopics(l.failKey)
	if _, err := parseClientRacks(c.list(clientRacksKey)); err != nil {
		l.failKey(clientRacksKey, "%v", err)
	}
	if _, err := parseRackConsumers(c.text(rackConsumersKey)); err != nil {
		l.failKey(rackConsumersKey, "%v", err)
	}
	c.httpListener(metricsListenerKey, MetricsListener, l.failKey)
	if size := c.int64Value("barnabas.audit.log.max.bytes"); size != -1 && size < 1<<20 {
		l.failKey("barnabas.audit.log.max.bytes", "must be -1 or at least 1048576")
	}
	if len(c.logDirs()) == 0 {
		l.failKey("log.dirs", "at least one log directory must be defined via log.dirs or log.dir")
	}
	for _, e := range SplitCSV(c.text("max.connections.per.ip.overrides")) {
		if err := checkConnectionOverride(e); err != nil {
			l.failKey("max.connections.per.ip.overrides", "%s", err)
		}
	}
	if len(l.problems) > 0 || !complete {
		return
	}
	c.broker = c.buildTypedSettings(nil)
	c.parseDefaults()
	l.noteRejectedGroupProtocols()
	l.checkFIPS()
	l.checkSecretMode()
	l.enforceStrictProfile()
}

// firstSetSynonymName returns the name of the first synonym that is set. If none is set, it returns the name of the first synonym.
func (c *Config) firstSetSynonymName(synonyms []synonym) string {
	for _, s := range synonyms {
		if c.IsSet(s.name) {
			return s.name
		}
	}
	return synonyms[0].name
}

// hasBrokerRole is false for a node that is only a controller.
func (c *Config) hasBrokerRole() bool {
	roles := c.list("process.roles")
	return len(roles) == 0 || slices.Contains(roles, "broker")
}

func (l *loader) checkIdentity() {
	c := l.c
	node, broker := c.int32("node.id"), c.int32("broker.id")
	if c.IsSet("node.id") && c.IsSet("broker.id") && node != broker {
		l.failKey("node.id", "must be the same as broker.id, which is %d", broker)
	}
	if node < -1 || broker < -1 {
		l.failKey(map[bool]string{true: "node.id", false: "broker.id"}[node < -1], "an id must be 0 or more, or -1 for unset")
	}
	roles := c.list("process.roles")
	if len(roles) == 0 {
		if v, ok := c.Value("zookeeper.connect"); ok && v != "" {
			l.checkZooKeeper()
		}
		l.checkControllersReachable()
		return
	}
	l.checkKRaft(roles)
}

func (l *loader) checkZooKeeper() {
	c := l.c
	if c.text("controller.listener.names") != "" {
		l.failKey("controller.listener.names", "must be empty when not running in KRaft mode")
	}
	id, max := c.nodeID(), c.int32("reserved.broker.max.id")
	switch generate := c.boolValue("broker.id.generation.enable"); {
	case generate && id > max:
		l.failKey("broker.id", "must be less than or equal to reserved.broker.max.id, which is %d", max)
	case !generate && id < 0:
		l.failKey("broker.id", "must be 0 or more when broker.id.generation.enable is false")
	}
}

func (l *loader) checkKRaft(roles []string) {
	c := l.c
	for i, r := range roles {
		if slices.Contains(roles[:i], r) {
			l.failKey("process.roles", "role %s appears twice", r)
		}
	}
	id := c.nodeID()
	if id < 0 {
		l.failKey("node.id", "missing configuration node.id which is required when process.roles is set (i.e. when running in KRaft mode)")
	}
	if c.IsSet("control.plane.listener.name") {
		l.failKey("control.plane.listener.name", "is not supported in KRaft mode")
	}
	var voters []Voter
	for _, v := range c.list("controller.quorum.voters") {
		voter, _ := parseVoter(v)
		voters = append(voters, voter)
	}
	bootstrap := c.list("controller.quorum.bootstrap.servers")
	if len(voters) == 0 && len(bootstrap) == 0 {
		l.failKey("controller.quorum.voters", "either controller.quorum.voters or controller.quorum.bootstrap.servers must be set when process.roles is")
	}
	isController := slices.Contains(roles, "controller")
	among := slices.ContainsFunc(voters, func(v Voter) bool { return v.ID == id })
	switch {
	case isController && len(voters) > 0 && !among:
		l.failKey("controller.quorum.voters", "node.id %d must be among the voters when process.roles contains controller", id)
	case !isController && among:
		l.failKey("controller.quorum.voters", "node.id %d must not be among the voters when process.roles is broker", id)
	}
}

func (l *loader) checkLimits() {
	c := l.c
	if c.int64Value("max.connections.per.ip") == 0 && c.text("max.connections.per.ip.overrides") == "" {
		l.failKey("max.connections.per.ip", "can be set to zero only if max.connections.per.ip.overrides is set")
	}
	if q, s := c.int64Value("queued.max.request.bytes"), c.int64Value("socket.request.max.bytes"); q > 0 && q < s {
		l.failKey("queued.max.request.bytes", "must be larger or equal to socket.request.max.bytes, which is %d", s)
	}
	if idle, delay := c.int64Value("connections.max.idle.ms"), c.int64Value("connection.failed.authentication.delay.ms"); idle >= 0 && delay >= idle {
		l.failKey("connection.failed.authentication.delay.ms", "must be less than connections.max.idle.ms, which is %d", idle)
	}
	atMost := func(low, high string) {
		if a, b := c.int64Value(low), c.int64Value(high); a > b {
			l.failKey(low, "must be less than or equal to %s, which is %d", high, b)
		}
	}
	atMost("replica.fetch.wait.max.ms", "replica.socket.timeout.ms")
	atMost("replica.fetch.wait.max.ms", "replica.lag.time.max.ms")
	atMost("group.min.session.timeout.ms", "group.max.session.timeout.ms")
	for _, kind := range []string{"consumer", "share", "streams"} {
		for _, what := range []string{"session.timeout.ms", "heartbeat.interval.ms"} {
			atMost("group."+kind+".min."+what, "group."+kind+"."+what)
			atMost("group."+kind+"."+what, "group."+kind+".max."+what)
		}
		heartbeat, session := "group."+kind+".heartbeat.interval.ms", "group."+kind+".session.timeout.ms"
		if timeout := c.int64Value(session); c.int64Value(heartbeat) >= timeout {
			l.failKey(heartbeat, "must be less than %s, which is %d", session, timeout)
		}
	}
	const tags = "group.streams.rack.aware.assignment.tags"
	if reason := assignmentTagsProblem(tags, c.list(tags)); reason != "" {
		l.failKey(tags, "%s", reason)
	}
	if p := c.list(groupProtocolsKey); !slices.Contains(p, "classic") {
		l.failKey(groupProtocolsKey, "the classic rebalance protocol must be enabled")
	}
	if codec := c.int64Value("offsets.topic.compression.codec"); codec < 0 || codec > 4 {
		l.failKey("offsets.topic.compression.codec", "unknown codec: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd")
	}
	if lifetime, threads := c.int64Value("log.cleaner.dedupe.buffer.size"), c.int64Value("log.cleaner.threads"); threads > 0 && lifetime/threads <= 1<<20 {
		l.failKey("log.cleaner.dedupe.buffer.size", "must be more than 1 MiB per cleaner thread")
	}
	if lag := c.int64Value("log.cleaner.min.compaction.lag.ms"); lag > c.int64Value("log.cleaner.max.compaction.lag.ms") {
		l.failKey("log.cleaner.min.compaction.lag.ms", "must not be above log.cleaner.max.compaction.lag.ms")
	}
}

func (l *loader) checkListeners() {
	list := l.c.listeners(l.failKey)
	if l.o.SecureListeners {
		return
	}
	for _, s := range list {
		if s.Protocol != Plaintext {
			l.failKey("listeners", "listener %s uses %s, which this release does not support, so it cannot be opened", s.Name, s.Protocol)
		}
	}
}
