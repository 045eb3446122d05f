package web

import (
	"cmp"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

var errBadForwardedFor = &httpError{status: http.StatusBadRequest,
	message: "the header X-Forwarded-For of the proxy is not a list of IP addresses", retry: false}

// setClientAddress sets the address of the client that sends a request on the connection.
func (s *Server) setClientAddress(r *http.Request, c *connection) *httpError {
	address, ok := clientAddress(c.peer, r.Header.Values("X-Forwarded-For"), s.opts.Context.Config().Broker().TrustedProxies)
	if !ok {
		return errBadForwardedFor
	}
	if address != c.address {
		// A proxy uses one connection for many clients. The login of each is checked and recorded with its own address.
		c.address, c.login = address, cachedLogin{}
	}
	return nil
}

// clientAddress returns the address of the client behind the trusted proxies. Each proxy appends the address of its own
// peer to X-Forwarded-For, so the list is read from its end, up to the first address that is not a trusted proxy. The client
// may have written everything before that. clientAddress reports false if an entry that it needs is not an address.
func clientAddress(peer netip.Addr, forwardedFor []string, proxies []netip.Prefix) (_ netip.Addr, ok bool) {
	isProxy := func(network netip.Prefix) bool { return network.Contains(peer.WithZone("")) }
	rest := strings.Join(forwardedFor, ",")
	for rest != "" && slices.ContainsFunc(proxies, isProxy) {
		comma := strings.LastIndexByte(rest, ',')
		if peer, ok = parseForwarded(strings.TrimSpace(rest[comma+1:])); !ok {
			return netip.Addr{}, false
		}
		rest = rest[:max(comma, 0)]
	}
	return peer, true
}

// parseForwarded reads one entry of X-Forwarded-For. Some proxies add the client's port.
func parseForwarded(text string) (netip.Addr, bool) {
	address, err := netip.ParseAddr(text)
	if err != nil {
		withPort, _ := netip.ParseAddrPort(text)
		address = withPort.Addr()
	}
	return address.Unmap().WithZone(""), address.IsValid()
}

// BaseURL returns the URL at which the client of a request has reached the listener, and reports whether a trusted proxy has
// named its host. Such a proxy sets X-Forwarded-Proto, X-Forwarded-Host, X-Forwarded-Port and X-Forwarded-Prefix. The client
// may have written these too, so the URL is good only for links in the response to that client.
func BaseURL(r *http.Request) (base url.URL, isForwarded bool) {
	base = url.URL{Scheme: "http", Host: r.Host}
	if r.TLS != nil {
		base.Scheme = "https"
	}
	peer := r.Context().Value(connectionKey{}).(*connection).peer.WithZone("")
	if !slices.ContainsFunc(CallerOf(r).Context.Config().Broker().TrustedProxies, func(network netip.Prefix) bool { return network.Contains(peer) }) {
		return base, false
	}
	forwarded := func(name string) string {
		first, _, _ := strings.Cut(r.Header.Get("X-Forwarded-"+name), ",") // from the proxy that is next to the client
		return strings.TrimSpace(first)
	}
	if scheme := forwarded("Proto"); scheme == "http" || scheme == "https" {
		base.Scheme = scheme
	}
	base.Host = cmp.Or(forwarded("Host"), base.Host)
	defaultPort := map[string]string{"http": "80", "https": "443"}[base.Scheme]
	if port := forwarded("Port"); port != "" && port != defaultPort && base.Port() == "" {
		base.Host += ":" + port
	}
	base.Path = strings.TrimSuffix(forwarded("Prefix"), "/")
	return base, forwarded("Host") != ""
}
