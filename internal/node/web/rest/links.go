package rest

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/node/web"
)

// pathOf joins the segments of a path, and escapes each.
func pathOf(segments ...any) string {
	var path strings.Builder
	for _, s := range segments {
		path.WriteString("/" + url.PathEscape(fmt.Sprint(s)))
	}
	return path.String()
}

// thisBrokerURL returns the URL at which the client reaches this broker. That is the URL that it has used, unless that may be
// a load balancer's, which would send the next request to another broker. A trusted proxy has to keep a client on its broker.
func (c *apiRequest) thisBrokerURL() string {
	base, isForwarded := web.BaseURL(c.Request)
	own := c.h.opts.Address(c.who.Listener)
	local, isTCP := c.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	isOnlyBroker := len(c.who.Context.Image().Brokers()) == 1
	if !isForwarded && !isOnlyBroker && isTCP && own != "" && !strings.EqualFold(base.Hostname(), own) {
		base.Host = net.JoinHostPort(own, strconv.Itoa(local.Port))
	}
	return base.String()
}
