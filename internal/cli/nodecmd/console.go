package nodecmd

import (
	"net"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/config"
)

// The addresses of the console and the schema registry when the broker starts without a file.
const defaultConsole, defaultRegistry = "localhost:9645", "localhost:8081"

// defaultHTTP is what enableDefaultHTTP has decided.
type defaultHTTP struct {
	listeners []string // the names of those that it has added
	off       []string // a line for the log about each of the others
}

// enableDefaultHTTP enables the web console and the schema registry at the given local addresses if the broker starts with no
// configuration file and no security settings. If a port is in use, the broker runs without that listener.
func enableDefaultHTTP(o *config.Options, console, registry string) (d defaultHTTP) {
	if o.File != "" || o.MapEnvironment {
		return d
	}
	c, err := config.Load(*o)
	if err != nil || c.Broker().Metadata.NoBroker {
		return d // the start reports the error
	}
	for _, l := range []struct{ what, name, key, address string }{
		{"the console", config.ConsoleListener, "barnabas.console.listener", console},
		{"the schema registry", "HTTP", "barnabas.http.listeners", registry},
	} {
		reason := ""
		switch {
		case c.IsSet(l.key):
			continue
		case hasSecurity(c.Broker()):
			reason = "the broker has security settings"
		case c.Broker().Listeners.Find(l.name) != nil:
			reason = "another listener has the name " + l.name
		case !isFree(l.address):
			reason = l.address + " is in use"
		default:
			o.Overrides = append(o.Overrides, l.key+"=HTTP://"+l.address)
			d.listeners = append(d.listeners, l.name)
			continue
		}
		d.off = append(d.off, l.what+" is off, because "+reason+"; "+l.key+" turns it on")
	}
	return d
}

func hasSecurity(b *config.Broker) bool {
	isSecured := func(l config.Listener) bool { return l.Protocol != config.Plaintext }
	hasTLSOrSASL := slices.ContainsFunc(slices.Concat(b.Listeners, b.HTTPListeners), isSecured) || (b.Console != nil && isSecured(*b.Console))
	return hasTLSOrSASL || b.Authorization.ClassName != "" || b.Metadata.Secret != ""
}

func isFree(address string) bool {
	l, err := net.Listen("tcp", address)
	if err == nil {
		l.Close()
	}
	return err == nil
}
