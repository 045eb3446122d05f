package config

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// SecurityProtocol is what runs on a listener's connections. The numbers are Kafka's.
type SecurityProtocol int16

// The security protocols.
const (
	Plaintext     SecurityProtocol = 0
	SSL           SecurityProtocol = 1
	SaslPlaintext SecurityProtocol = 2
	SaslSSL       SecurityProtocol = 3
)

var protocolNames = [...]string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

// String returns Kafka's name of the protocol.
func (p SecurityProtocol) String() string { return protocolNames[p] }

// TLS reports whether connections are encrypted.
func (p SecurityProtocol) TLS() bool { return p == SSL || p == SaslSSL }

// SASL reports whether clients authenticate by SASL.
func (p SecurityProtocol) SASL() bool { return p == SaslPlaintext || p == SaslSSL }

func parseSecurityProtocol(s string) (SecurityProtocol, bool) {
	for i, name := range protocolNames {
		if strings.EqualFold(name, s) {
			return SecurityProtocol(i), true
		}
	}
	return 0, false
}

// Listener is one socket to bind.
type Listener struct {
	Name     string // upper case
	Host     string // empty: all interfaces; an IPv6 address has no brackets
	Port     int    // 0: any free one
	Protocol SecurityProtocol

	// AdvertisedHost and AdvertisedPort are the address in Metadata responses. An empty host stands for the machine's
	// own name, and port 0 for the port that was bound.
	AdvertisedHost string
	AdvertisedPort int
	Advertised     bool // false: not for clients (a controller listener)

	Controller     bool // in controller.listener.names
	InterBroker    bool // brokers connect to each other on it
	MaxConnections int  // listener.name.<l>.max.connections; -1: only the broker's limit
	MaxCreateRate  int  // listener.name.<l>.max.connection.creation.rate; -1: only the broker's limit
}

// IsLocal reports whether the listener is bound to loopback.
func (l Listener) IsLocal() bool { return isLoopback(l.Host) }

// Listeners is all sockets of a broker in the order written.
type Listeners []Listener

// Find returns the listener of a name, or nil.
func (ls Listeners) Find(name string) *Listener {
	for i := range ls {
		if ls[i].Name == name {
			return &ls[i]
		}
	}
	return nil
}

// InterBroker returns the listener on which brokers connect to each other, or nil.
func (ls Listeners) InterBroker() *Listener {
	for i := range ls {
		if ls[i].InterBroker {
			return &ls[i]
		}
	}
	return nil
}

// endpoint is one parsed entry of listeners or advertised.listeners.
type endpoint struct {
	name string
	host string
	port int
}

// endpointPattern does not match if the host is neither a name nor an IP address.
var endpointPattern = regexp.MustCompile(`^(.*)://\[?([0-9a-zA-Z\-%._:]*)\]?:(-?[0-9]+)$`)

// parseEndpoints reads the value of listeners or advertised.listeners.
func parseEndpoints(value string) ([]endpoint, error) {
	var list []endpoint
	for _, entry := range SplitCSV(value) {
		m := endpointPattern.FindStringSubmatch(entry)
		if m == nil {
			return nil, fmt.Errorf("unable to parse %s to a broker endpoint", entry)
		}
		port, err := strconv.Atoi(m[3])
		if err != nil || port > 65535 {
			return nil, fmt.Errorf("port %s of %s is not between 0 and 65535", m[3], entry)
		}
		if port < 0 {
			return nil, fmt.Errorf("port of %s is negative", entry)
		}
		name := strings.ToUpper(javaTrim(m[1]))
		if name == "" {
			return nil, fmt.Errorf("listener name of %s is empty", entry)
		}
		list = append(list, endpoint{name: name, host: m[2], port: port})
	}
	for i, e := range list {
		for _, other := range list[:i] {
			if e.name == other.name {
				return nil, fmt.Errorf("each listener must have a different name, %s appears twice", e.name)
			}
		}
	}
	return list, nil
}

// findDuplicatePort returns a port other than 0 that several entries bind. Two entries may share a port if one has an IPv4
// address and the other an IPv6 address.
func findDuplicatePort(list []endpoint) (port int, twice bool) {
	byPort := make(map[int][]endpoint)
	for _, e := range list {
		if e.port != 0 {
			byPort[e.port] = append(byPort[e.port], e)
		}
	}
	for _, e := range list {
		same := byPort[e.port]
		if len(same) < 2 {
			continue
		}
		if len(same) == 2 && areIPv4AndIPv6(same[0].host, same[1].host) {
			continue
		}
		return e.port, true
	}
	return 0, false
}

func areIPv4AndIPv6(a, b string) bool {
	x, errX := netip.ParseAddr(a)
	y, errY := netip.ParseAddr(b)
	return errX == nil && errY == nil && x.Is4() != y.Is4()
}

// parseProtocolMap reads listener.security.protocol.map.
func parseProtocolMap(value string) (map[string]SecurityProtocol, error) {
	m := make(map[string]SecurityProtocol)
	for _, e := range SplitCSV(value) {
		name, protocol, ok := cutLast(e, ':')
		name = strings.ToUpper(javaTrim(name))
		if !ok || name == "" {
			return nil, fmt.Errorf("%s is not of the form listenerName:securityProtocol", e)
		}
		p, ok := parseSecurityProtocol(javaTrim(protocol))
		if !ok {
			return nil, fmt.Errorf("%s is not a security protocol", javaTrim(protocol))
		}
		if _, twice := m[name]; twice {
			return nil, fmt.Errorf("listener %s appears twice", name)
		}
		m[name] = p
	}
	return m, nil
}

// listenerRules derives the listeners from the effective values. It reports each of Kafka's rules that they break, with
// the key that is wrong.
type listenerRules struct {
	c    *Config
	fail func(key, format string, args ...any)

	protocols   map[string]SecurityProtocol
	controllers []string // controller.listener.names
}

func (c *Config) listeners(fail func(key, format string, args ...any)) Listeners {
	r := listenerRules{c: c, fail: fail}
	r.controllers = append(r.controllers, SplitCSV(c.text("controller.listener.names"))...)
	bound, err := parseEndpoints(c.listenersValue())
	if err != nil {
		fail("listeners", "%v", err)
		return nil
	}
	if len(bound) == 0 {
		fail("listeners", "there is no listener to bind")
		return nil
	}
	quorum, port := c.implicitControllerListener(bound)
	if port != 0 {
		r.controllers = []string{quorum}
		if !slices.ContainsFunc(bound, func(e endpoint) bool { return e.name == quorum }) {
			bound = append(bound, endpoint{name: quorum, host: bound[0].host, port: port})
		}
	}
	if port, twice := findDuplicatePort(bound); twice {
		fail("listeners",
			"each listener must have a different port unless exactly one listener has an IPv4 address and the other IPv6 address, %d appears twice", port)
	}
	if !r.readProtocols(bound) {
		return nil
	}
	if _, ok := r.protocols[quorum]; port != 0 && !ok {
		r.protocols[quorum] = Plaintext // nodes still use TLS on it, based on the cluster secret
	}
	list := r.build(bound)
	if c.hasBrokerRole() {
		r.setAdvertisedAddresses(list)
		r.pickInterBroker(list)
	} else {
		controllers := r
		controllers.fail = func(string, string, ...any) {} // ignore errors: a pure controller needs no listener for clients
		controllers.setAdvertisedAddresses(list)
	}
	r.checkNames(list)
	return list
}

// controllerListener returns the name and the protocol of the listener on which controllers are reached. It also works
// on a node that is not a controller.
func (c *Config) controllerListener() (name string, protocol SecurityProtocol) {
	r := listenerRules{c: c, fail: func(string, string, ...any) {}, controllers: SplitCSV(c.text("controller.listener.names"))}
	if len(r.controllers) == 0 {
		return "", Plaintext
	}
	bound, err := parseEndpoints(c.listenersValue())
	if err != nil || !r.readProtocols(bound) {
		return "", Plaintext
	}
	return r.controllers[0], r.protocols[r.controllers[0]]
}

// listenersValue returns the value of the key listeners. If that is not set, it uses the keys host.name and port, which
// Kafka 3.0 removed.
func (c *Config) listenersValue() string {
	if c.IsSet("listeners") {
		return c.text("listeners")
	}
	port, portSet := c.static["port"]
	host, hostSet := c.static["host.name"]
	if !portSet && !hostSet {
		return c.text("listeners")
	}
	if !portSet {
		port.Value = "9092"
	}
	return "PLAINTEXT://" + bracketIPv6(host.Value) + ":" + port.Value
}

// advertisedValue returns the value of advertised.listeners, else that of its removed predecessors, else "".
func (c *Config) advertisedValue() string {
	if v, ok := c.Value("advertised.listeners"); ok {
		return v
	}
	host, hostSet := c.static["advertised.host.name"]
	port, portSet := c.static["advertised.port"]
	if c.IsSet("listeners") || (!hostSet && !portSet) {
		return ""
	}
	if !hostSet {
		host.Value = c.static["host.name"].Value
	}
	if !portSet {
		port.Value = "9092"
		if p, ok := c.static["port"]; ok {
			port.Value = p.Value
		}
	}
	return "PLAINTEXT://" + bracketIPv6(host.Value) + ":" + port.Value
}

func bracketIPv6(host string) string {
	if strings.Contains(host, ":") && !strings.HasPrefix(host, "[") {
		return "[" + host + "]"
	}
	return host
}

// readProtocols reads listener.security.protocol.map, and adds Kafka's implicit entries for controller listeners.
func (r *listenerRules) readProtocols(bound []endpoint) bool {
	protocols, err := parseProtocolMap(r.c.text("listener.security.protocol.map"))
	if err != nil {
		r.fail("listener.security.protocol.map", "%v", err)
		return false
	}
	r.protocols = protocols
	if r.c.IsSet("listener.security.protocol.map") {
		return true
	}
	secure := func(name string) bool {
		p, ok := parseSecurityProtocol(name)
		return ok && p != Plaintext
	}
	for _, e := range bound {
		if secure(e.name) {
			return true
		}
	}
	for _, name := range r.controllers {
		if secure(name) {
			return true
		}
	}
	for _, name := range r.controllers {
		if _, ok := protocols[name]; !ok {
			protocols[name] = Plaintext
		}
	}
	return true
}

func (r *listenerRules) build(bound []endpoint) Listeners {
	list := make(Listeners, 0, len(bound))
	for _, e := range bound {
		p, ok := r.protocols[e.name]
		if !ok {
			r.fail("listeners", "no security protocol defined for listener %s in listener.security.protocol.map", e.name)
			continue
		}
		l := Listener{Name: e.name, Host: e.host, Port: e.port, Protocol: p,
			Controller: slices.Contains(r.controllers, e.name)}
		l.MaxConnections = r.numericOverride(e.name, "max.connections")
		l.MaxCreateRate = r.numericOverride(e.name, "max.connection.creation.rate")
		list = append(list, l)
	}
	return list
}

// numericOverride returns a listener's own value of a numeric key, or -1 if it has none.
func (r *listenerRules) numericOverride(listener, key string) int {
	s, _ := r.c.lookup(listenerPrefix + lower(listener) + "." + key)
	if n, err := strconv.Atoi(s.Value); err == nil {
		return n
	}
	return -1
}

func (r *listenerRules) setAdvertisedAddresses(list Listeners) {
	value := r.c.advertisedValue()
	explicit := value != ""
	if !explicit {
		for i := range list {
			if l := &list[i]; !l.Controller {
				l.Advertised, l.AdvertisedHost, l.AdvertisedPort = true, l.Host, l.Port
			}
		}
		r.checkAdvertisedHosts(list, "listeners")
		return
	}
	advertised, err := parseEndpoints(value)
	if err != nil {
		r.fail("advertised.listeners", "%v", err)
		return
	}
	for _, e := range advertised {
		if _, ok := r.protocols[e.name]; !ok {
			r.fail("advertised.listeners", "no security protocol defined for listener %s in listener.security.protocol.map", e.name)
			continue
		}
		l := list.Find(e.name)
		if l == nil {
			if !slices.Contains(r.controllers, e.name) {
				r.fail("advertised.listeners", "advertised listener names must be equal to or a subset of the ones defined in listeners, %s is not among them", e.name)
			}
			continue
		}
		l.AdvertisedHost, l.AdvertisedPort = e.host, e.port
		l.Advertised = !l.Controller
	}
	r.checkAdvertisedHosts(list, "advertised.listeners")
}

func (r *listenerRules) checkAdvertisedHosts(list Listeners, key string) {
	some := false
	for i := range list {
		l := &list[i]
		if !l.Advertised {
			continue
		}
		some = true
		if l.AdvertisedHost != "0.0.0.0" {
			continue
		}
		if key == "listeners" {
			r.fail(key, "%s binds 0.0.0.0, which clients cannot connect to: leave the host empty (%s://:%d) to bind all interfaces, "+
				"or set advertised.listeners to a routable address",
				l.Name, l.Name, l.Port)
		} else {
			r.fail(key, "advertised.listeners cannot use the nonroutable meta-address 0.0.0.0. Use a routable IP address")
		}
	}
	if !some && len(list) > 0 {
		r.fail(key, "there must be at least one broker advertised listener; all of them are named in controller.listener.names or missing from advertised.listeners")
	}
}

func (r *listenerRules) pickInterBroker(list Listeners) {
	name, key := "", "inter.broker.listener.name"
	if v, ok := r.c.Value(key); ok {
		name = strings.ToUpper(v)
		if r.c.IsSet("security.inter.broker.protocol") {
			r.fail(key, "only one of inter.broker.listener.name and security.inter.broker.protocol should be set")
		}
		if _, ok := r.protocols[name]; !ok {
			r.fail(key, "no security protocol defined for listener %s in listener.security.protocol.map", name)
			return
		}
	} else {
		key = "security.inter.broker.protocol"
		name = r.c.text(key)
	}
	l := list.Find(name)
	if l == nil || !l.Advertised {
		// Like Apache Kafka, this rejects the value even if it is only the default, although a broker needs the listener
		// only when there is a second broker.
		r.fail(key, "inter-broker listener %s must be among the advertised listeners", name)
		return
	}
	l.InterBroker = true
	if !l.Protocol.SASL() {
		return
	}
	mechanism := r.c.text("sasl.mechanism.inter.broker.protocol")
	enabled, _ := r.c.ListenerValue(name, "", "sasl.enabled.mechanisms")
	if !slices.Contains(splitList(enabled), mechanism) {
		r.fail("sasl.mechanism.inter.broker.protocol", "%s is not enabled on inter-broker listener %s, whose sasl.enabled.mechanisms is %s", mechanism, name, enabled)
	}
}

// checkNames checks that the listeners in early.start.listeners and controller.listener.names exist.
func (r *listenerRules) checkNames(list Listeners) {
	for _, name := range SplitCSV(r.c.text("early.start.listeners")) {
		if list.Find(strings.ToUpper(name)) == nil && !slices.Contains(r.controllers, strings.ToUpper(name)) {
			r.fail("early.start.listeners", "%s is not among the listeners", name)
		}
	}
	if len(r.c.list("process.roles")) == 0 {
		return
	}
	if slices.Contains(r.c.list("process.roles"), "controller") {
		if len(r.controllers) == 0 {
			r.fail("controller.listener.names", "must contain at least one value when process.roles contains controller")
		}
		for _, name := range r.controllers {
			if list.Find(name) == nil {
				r.fail("controller.listener.names", "%s is not among the listeners, as it must be on a controller (names are compared as written, in upper case)", name)
			}
		}
	}
}

func cutLast(s string, sep byte) (before, after string, ok bool) {
	i := strings.LastIndexByte(s, sep)
	if i < 0 {
		return s, "", false
	}
	return s[:i], s[i+1:], true
}

func lower(s string) string { return strings.ToLower(s) }
